# SPDX-License-Identifier: LGPL-2.1-or-later
"""The embedded log backend: Raft as a state machine without I/O.

It implements elections with pre-vote, replication, single-server membership changes, leadership transfer,
read barriers and snapshots from Ongaro's dissertation. Start reading at machine.py, then state.py.
"""
