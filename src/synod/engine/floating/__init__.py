# SPDX-License-Identifier: LGPL-2.1-or-later
"""Floating units (AllowOverlap=yes): one instance, but two for a while rather than none.

A floating unit has no grant, and needs no lease, watchdog or quorum. The log, the planner and fencing treat
it as a per-node unit. The nodes that can reach each other elect the one on which its gate opens, by the last
state that they have from the log. Floating units that are colocated form a *group*, with a single election.

Each node sends an *offer* for each group to the other nodes: whether it could run the group, its score, and
its *claim*. Start reading at election.py.

- election: the rules by which a node changes its claim.
- contacts: exchanges the offers, and decides how long a node that has fallen silent is awaited.
- members: starts and stops the local units of a group.
- controller: builds this node's offers, and connects the other modules.

docs/safety.md, section 11, has the rules.
"""
