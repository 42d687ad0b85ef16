# SPDX-License-Identifier: LGPL-2.1-or-later
"""The planner that the leader runs: it makes and revokes the grants of annotated units.

plan.py decides which instances to place or move, placer.py chooses their nodes, and constraints.py scores
the nodes. Start reading at plan.py.
"""
