# SPDX-License-Identifier: LGPL-2.1-or-later
"""The data types that enter and leave the engine.

- events, effects: what the host (the agent or the simulator) passes to the engine, and what it executes.
  Start reading here.
- messages, codec: the messages between agents, and their wire format.
- requests: the requests of local clients.
"""
