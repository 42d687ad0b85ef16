# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent, synodd(8): an asyncio loop that feeds events to engine.node.Node and executes its effects.

Start reading at daemon.py. api/ handles the requests of local clients, member/ has the log, the streams and
gossip, and local/ deals with PID 1 and the rest of this machine.

history/ keeps past events, recovery/ has backups and ``synodctl recover``, and sites/ the links to other
clusters.
"""
