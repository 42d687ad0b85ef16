# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tests the engine and the log in the simulator (``synod.sim``). No package contains this code.

- world: a simulated cluster with all checkers, and the commands that tests run on it. Start reading here.
- checks/: the invariants, which are checked after every step.
- fuzz: draws units, faults and operations from a seed, and plays them.
- calm: the same with running services, one or two ordinary events at a time, and no operator.
- faults: the faults and operations. obstacles: those that keep a single service from running.
- history: what the administrator has asked for. judge/: whether the wanted units run, seen from outside.
- convergence: what must hold once the faults have ended.
- outages: faults that hit the node of a running unit, and outlast its lease.
- overlaps: jobs of two ordered units that run at the same time.
- maintenance: orderly departures, and faults of the network under a pause, which must cause no outage.
- partitions: floating units, and the splits of the cluster that they must outlast.
- placement: the checks of nodes for exclusive units, and ``synodctl rebalance``.
- instances: a template instance, and the reports that let the cluster forget it.
- shapes: chains, layers and fans of any size, as unit files. soak/growth.py counts the work for them.
- core/: schedules of faults and their shrinking, histories and their linearizability, the command line.
- log/: fuzz runs of the log alone.
- sites/: fuzz runs of several clusters that share tickets.
- scale/: hundreds of nodes.

``python3 -m simtest SEED`` replays a fuzz run, and so do ``simtest.log`` and ``simtest.sites``.
"""
