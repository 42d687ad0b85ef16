# SPDX-License-Identifier: LGPL-2.1-or-later
"""The data types that enter and leave the engine.

- events, effects: what the host (the agent or the simulator) passes to the engine, and what it executes.
  Start reading here.
- messages, codec: the messages between agents, and their wire format.
- claims: the state machine of a claim to a floating group, which a message carries.
- requests: the requests of local clients.
"""
