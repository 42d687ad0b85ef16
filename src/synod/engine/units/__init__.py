# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconciles this node's units with the grants and the desired state, and reports them to the log.

To *reconcile* a unit is to compare its state in PID 1 with the replicated state, and to take the next step:
open or close its gate, request a job, or propose a log entry. Start reading at exclusive.py.

- controllers.py passes each unit to exclusive.py (units that need a grant; exclusive_state.py has their
  state machine) or to per_node.py (Instances=all). Both use gates.py to allow a start.
- reporter.py reports this node, its annotations and its units' states. on_exit.py reports exits for
  OnFailure= and OnSuccess=.
- rogue.py handles instances that run without a grant. spec_drift.py reports annotations that differ between
  nodes.

docs/safety.md, sections 2 and 7, has the rules, and docs/glossary.md the terms.
"""
