# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the planner on a copy of the state, for ``synodctl why`` and ``synodctl plan``.

counterfactual.py finds the changes that would let a unit run on a node, and rollout.py predicts the effect
of new annotations. operations.py predicts the effect of a start, stop, move or drain, for org.synod1(5).
Start reading at dry_run.py, which all of them use.
"""
