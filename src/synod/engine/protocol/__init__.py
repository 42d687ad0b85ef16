# SPDX-License-Identifier: LGPL-2.1-or-later
"""The data types that enter and leave the engine.

The host (the agent or the simulator) passes events to the engine and executes its effects. Start reading at
events.py and effects.py. messages.py has the messages between agents, and codec.py their wire format.
requests.py has the requests of local clients.
"""
