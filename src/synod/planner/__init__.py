# SPDX-License-Identifier: LGPL-2.1-or-later
"""Placement: pure functions that decide on which nodes units run.

``units`` computes the leader's plans from the replicated state. ``whatif`` runs that planner on a copy of
the state for ``synodctl why`` and ``synodctl plan``. ``core`` chooses the nodes, also for
importers/cib/scheduler/. Start reading at units/plan.py.
"""
