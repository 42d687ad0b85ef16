# SPDX-License-Identifier: LGPL-2.1-or-later
"""I/O for the log backends.

- writer: the thread that writes the write-ahead log.
- etcd_gateway: sends the requests of the etcd backend to the members of etcd.
- http: one HTTP connection to such a member.
"""
