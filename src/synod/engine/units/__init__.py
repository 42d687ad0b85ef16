# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconciles this node's units with the grants and the desired state, and reports them to the log.

To *reconcile* a unit is to compare its state in PID 1 with the replicated state, and to take the next step:
open or close its gate, request a job, or propose a log entry. Start reading at exclusive.py.

- controllers: passes each unit to the controller of its kind.
- exclusive, exclusive_state: the controller of units that need a grant, and their state machine.
- losses: the end of a unit that must stay active, which nobody has requested.
- in_place: recovers the exclusive units of one of two machines while the other is lost.
- per_node: the controller of units with Instances=all.
- instance_recovery, unfinished_restarts: when an instance is started again; restarts in progress.
- elections: stops the instance of a drained node that keeps a role from moving.
- gates: the files in /run/synod/grant that let PID 1 start a unit, and start locks.
- reporter: reports this node, its annotations and the states of its units.
- on_exit: reports exits for OnFailure= and OnSuccess=.
- health: turns a failed health check into a failure of its unit.
- outages, job_notes: whether a unit is down past its time to start; slow and refused jobs.
- timers: makes up for the missed run of a timer.
- data: has services watched for data on this node's own disk, and reports it.
- disks, reservations: the devices of mounts and their I/O checks; the orders for the disks below them.
- reset: resets failed units in PID 1 for ``synodctl reset-failed``.
- late: tells instances that began after a unit's first annotation from pre-existing instances.
- rogue, spec_drift: instances without a grant; annotations that differ between nodes.

docs/safety.md, sections 2 and 7, has the rules, and docs/glossary.md the terms.
"""
