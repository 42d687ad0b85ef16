# SPDX-License-Identifier: LGPL-2.1-or-later
"""One simulated machine.

- machine: the power, /run/synod, and the starts and stops of the agent. Start reading here.
- agent, bus, gossip: one run of the agent, its connection to PID 1, and its gossip.
- pid1, pid1_jobs, pid1_state: the model of PID 1, its transactions, and its state of a unit.
- unit_files: the output of the generator, and the template units.
- disk, network, watchdog: the disk under the log, streams and datagrams, and synod-watchdog.service.
- storage: shared disks and their reservations.
- locks: the programs that use locks.
"""
