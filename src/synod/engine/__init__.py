# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine: all decisions of one node, as a state machine without I/O.

The *host*, which is the agent or the simulator, passes each event to ``Node.step()`` and executes the
effects that it returns. Start reading at node.py. docs/glossary.md defines the terms, and ARCHITECTURE.md
follows a start, a stop and the loss of a node through the modules.

- protocol/: the events, effects, peer messages and local requests.
- context/: the state and the services that all components share.
- jobs/, units/, dependencies/: start and stop requests, local units, and dependencies across nodes.
- cluster/, fencing/: membership and leadership; leases, the watchdog and fence devices.
"""
