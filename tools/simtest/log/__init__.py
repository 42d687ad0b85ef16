# SPDX-License-Identifier: LGPL-2.1-or-later
"""Simulates the Raft log without the engine: nodes, disks, a network, clients and a safety checker.

Start reading at world.py, then seeded.py and fuzz.py.
"""
