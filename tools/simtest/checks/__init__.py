# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants that the simulator checks after every step. Start reading at base.py.

A violation's message begins with the name of its invariant. The numbered invariants are:

- I1: an exclusive unit has no more instances or grants than Instances= allows, and no unit starts while a
  conflicting unit runs.
- I2: an exclusive unit runs only under a grant, and the lease and the watchdog protect that grant.
- I3: starts and stops keep their order across nodes.
- I5: every node's state equals a replay of the committed entries (checked in convergence.py), and no
  node ever finds that its checksum differs from that of the others (engine/cluster/replica.py).
- I6: a committed entry is never lost or replaced.
- I7: an entry is committed only when it is durable on a majority of the voters.
- I8: no unit starts without its earlier providers, or outlives a BindsTo= provider for long.
- I9: no unit stays on a node that a unit of its ColocateWith= has left.
- I10: no healthy machine is fenced or reset.
- I11: a floating unit gets a second instance only after a fault.
- I12: no service starts without the data that it has written to a node's own disk.

L1 to L3, the rules of liveness and of the health, are in simtest/judge.
"""
