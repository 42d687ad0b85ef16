# SPDX-License-Identifier: LGPL-2.1-or-later
"""A deterministic simulator that runs the real ``engine.Node`` on simulated machines.

The clock, network, disks and service managers are driven by a seed, so a seed reproduces a run exactly.
Start reading at world.py, then fuzz.py. ``checks`` has the invariants, and ``log`` simulates the log alone.
"""
