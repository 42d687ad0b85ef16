# SPDX-License-Identifier: LGPL-2.1-or-later
"""A deterministic simulator that runs the real ``engine.Node`` on simulated machines.

The clock, network, disks and service managers are driven by a seed, so a seed reproduces a run exactly.
This package has what ``synodctl simulate`` needs. The checkers and the fuzzers are in tools/simtest.

- world: the machines of a cluster, and the hooks for observers. Start reading here.
- clock: simulated time and seeded random numbers.
- trace: the digest of a run.
- machine/: one machine, with its agent, PID 1, disk, network and watchdog.
- predict/: the effect of a failure on a given cluster.
"""
