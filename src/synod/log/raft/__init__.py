# SPDX-License-Identifier: LGPL-2.1-or-later
"""The embedded log backend: Raft without I/O. Start reading at machine.py."""
