# SPDX-License-Identifier: LGPL-2.1-or-later
"""The log backend that lets an existing etcd order the entries (pure).

Nodes write batches of entries as keys, and read them in the order of etcd's revisions. The leader is the
node that holds the leader key. Start reading at machine.py; keys.py has the layout of the keys.
"""
