# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ordered log, which delivers the same sequence of entries to every node.

There are two backends, both state machines without I/O: raft/ is the built-in Raft, and etcd/ lets an
external etcd order the entries. protocol/ has the types that they share, wal/ the files on disk, and
runtime/ the asyncio code. Start reading at protocol/interface.py, then raft/machine.py.

"The dissertation" is Diego Ongaro, "Consensus: Bridging Theory and Practice" (Stanford, 2014). Section
numbers without another source refer to it.
"""
