# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconciles this node's units with the grants and the desired state, and reports them to the log.

To *reconcile* a unit is to compare its state in PID 1 with the replicated state, and to take the next step:
open or close its gate, request a job, or propose a log entry. Start reading at life_cycle.py.

- life_cycle, instance, endings: the state machine of an instance, its record, and why it is down.
- exclusive, per_node: the permits of units that need a grant, and of units with Instances=all.
- controllers: passes each unit to the permit of its kind.
- set_aside: takes the place of the permit after a defect in the handling of a unit.
- retries, fail_counts: when this node starts an instance again by itself; its failures in the log.
- unfinished_restarts, oneshots: restarts in progress; per-node units that end with their start.
- elections: stops the instance of a drained node that keeps a role from moving.
- gates: the files in /run/synod/grant that let PID 1 start a unit, and start locks.
- reporter, registration, annotations, observations: report this node, its annotations and its units.
- on_exit: reports exits for OnFailure= and OnSuccess=.
- health: an instance is up when it has passed its check, and fails with it.
- node_checks: the results of NodeCheck=.
- outages, job_notes: whether a unit is down past its time to start; slow and refused jobs.
- timers, job_runs: make up for the missed run of a timer; keep a job from running twice.
- data: has services watched for data on this node's own disk, and reports it.
- disks, reservations: the devices of mounts and their I/O checks; the orders for the disks below them.
- reset: resets failed units in PID 1 for ``synodctl reset-failed``.
- late: tells instances that began after a unit's first annotation from pre-existing instances.
- rogue, spec_drift: instances without a grant; annotations that differ between nodes.

docs/safety.md, sections 2 and 7, has the rules, and docs/glossary.md the terms.
"""
