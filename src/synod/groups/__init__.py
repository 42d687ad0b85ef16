# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-groups.service: process groups with totally ordered messages (synod-groups(7)).

core/ makes the decisions; start reading at core/machine.py. session.py connects it to the other daemons
(streams.py) and to the local processes (member_socket.py). daemon.py accepts joins and talks to the agent.
"""
