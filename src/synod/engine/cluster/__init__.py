# SPDX-License-Identifier: LGPL-2.1-or-later
"""The node as a member of the cluster. Start reading at log_adapter.py.

log_adapter.py, peers.py and suspicion.py connect the engine to the log, to the streams and to gossip.
leader.py has the tasks of the leader. departure.py handles a shutdown, a stop of the agent and ``synodctl
leave``.
"""
