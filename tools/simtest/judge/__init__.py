# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides whether the wanted units run, and whether the health says so. Start reading at demands.py.

The judge reads the annotations, the administrator's commands with their results, and the simulated machines.
It reads neither the log nor an engine, and gets the health as a client does. Its rules come from
synod-unit(5). Where they allow two outcomes, as after a command whose result is unknown, it accepts both.

- L1: a wanted unit that could run does run, at the latest 70 s after its last obstacle has gone.
- L2: a unit that a request has stopped, or that none has started, does not run. Nor does a unit run on a
  node whose NodeCheck= rules it out.
- L3: the health is critical on every node while a wanted unit is down, and not critical while all is well.

What the administrator has asked for is in simtest/history.py. The modules:

- scene: whether a unit could run on the machines as they are now.
- demands: L1 to L3, and their time limits.
"""
