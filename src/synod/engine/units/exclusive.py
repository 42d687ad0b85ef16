# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts and stops this node's exclusive units, and releases their grants.

When the log grants a unit to this node, the controller waits until the start check passes
(dependencies/start_check.py). It then opens the unit's gate, which writes the grant file that is a start
condition of the unit, and requests a start job. When the grant is revoked or the desired state becomes
stopped, it closes the gate, requests a stop job, and proposes ``Release`` once the unit is down.
exclusive_state.py records the progress under each grant, which is called a *run*.

The controller keeps three invariants:

- The gate of an exclusive unit is open only while this node holds its grant and the unit may start now.
- A grant is released only after its gate is closed and no process of the unit is left (docs/safety.md, 2.2).
  A part of the unit that is not down counts as such a process (docs/safety.md, 2.6), and so does a resource
  that is not proved to be free (fencing/stop_proof.py).
- If a unit has failed or finished by itself, or an administrator has stopped it, the controller does not
  start it again on its own. It releases the grant and reports the reason to the log. The exception is one
  of two machines whose partner does not answer (in_place.py).

After a failed teardown the grant cannot be released. Each start request then starts the unit once more on
this node, because the stop of that run is the only way to repeat the stop commands of a oneshot.
"""

from collections.abc import Container, Iterator
from dataclasses import replace
from typing import Final

from synod.base.ids import Epoch, UnitName
from synod.base.messages import PRIORITY_NOTICE, PRIORITY_WARNING, MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import Prepare
from synod.engine.protocol.events import JobDone
from synod.engine.units import losses
from synod.engine.units.exclusive_state import ExclusiveRun, RunState, restore_runs
from synod.engine.units.fail_counts import FailCounts
from synod.engine.units.gates import Gates, StartLocks
from synod.engine.units.in_place import InPlaceRecovery
from synod.engine.units.per_node import PerNodeController
from synod.engine.units.rogue import RogueInstances
from synod.model import adoption, disk_rules
from synod.model.commands import FINISHED_NORMALLY, SKIPPED, AlarmKind, Desired, Release, StopReason
from synod.model.rows import Grant
from synod.model.saved_state import SavedExclusiveRun
from synod.model.tickets import declining
from synod.model.unit_state import (
    AUTO_RESTART,
    DOWN_JOBS,
    RESTART_JOBS,
    UP_STATES,
    LocalUnit,
    hold_of,
    is_mount,
    mount_users_of,
)
from synod.planner.units.retries import could_leave

_NO_RUN: Final = SavedExclusiveRun()


class ExclusiveController:
    """Keeps an ExclusiveRun for each grant of this node, and supplies the inputs of its state machine."""

    def __init__(
        self,
        view: NodeView,
        gates: Gates,
        per_node: PerNodeController,
        barriers: StopBarriers,
        start_check: StartCheck,
        proposals: Proposals,
        rogues: RogueInstances,
        start_locks: StartLocks,
        tried: dict[UnitName, Epoch],
        saved: SavedStates,
        fail_counts: FailCounts,
    ) -> None:
        self._view = view
        self._gates = gates
        self._per_node = per_node
        self._barriers = barriers
        self._start_check = start_check
        self._proposals = proposals
        self._rogues = rogues
        self._start_locks = start_locks
        self._saved = saved
        self._fail_counts = fail_counts
        self.in_place: Final = InPlaceRecovery(view, proposals)
        self._runs = restore_runs(view.me, tried, saved.runs)
        self._replaced: Container[UnitName] = ()
        self._deferred: Final[list[Container[UnitName]]] = []

    def share_replaced_stops(self, units: Container[UnitName]) -> None:
        """Keep a reference to the units for which a user's stop job was replaced by another job."""
        self._replaced = units

    def defer_starts_of(self, units: Container[UnitName]) -> None:
        """Do not start a unit while it is in ``units``, because an administrator may have stopped it.

        The caller owns the table, and must queue each unit that it removes for reconciling.
        """
        self._deferred.append(units)

    def reconcile(self, unit: UnitName) -> None:
        """Take the next step for a unit that is exclusive, or no longer annotated on this node."""
        if self._view.spec(unit) is None or unit not in self._view.specs:
            self._reconcile_unannotated(unit)
        else:
            self._reconcile_annotated(unit)
            self._fail_counts.follow_role(unit)
            self._save(unit)
        if unit in self._runs and not self.is_open(unit):
            self._stop_parts(self._view.observed(unit))

    def stop_for_lease(self, unit: UnitName) -> None:
        """Stop a unit whose lease is expiring while the log is not current, so that no grant is known."""
        run, seen = self._runs.get(unit), self._view.observed(unit)
        if run is None or run.state is RunState.RELEASING or not self._view.must_stop_for_lease(unit):
            return
        self._save(unit)  # before the gate closes
        self._stop(unit, run, seen)
        self._save(unit)
        self._stop_parts(seen)

    def _stop_parts(self, seen: LocalUnit) -> None:
        """Stop the parts of a unit that is down behind a closed gate.

        PID 1 stops them with the unit's stop job, but not when the unit fails, finishes or is skipped.
        """
        view = self._view
        for part in seen.parts if seen.is_down else ():
            # A part that is deactivating may already have the start job of the unit's next start.
            is_stopping = part.job in DOWN_JOBS or part.active == "deactivating"
            is_handled = view.jobs.is_being_stopped(part.unit) or part.unit in view.stop_failed
            if not (part.is_down or is_stopping or is_handled):
                view.jobs.stop(part.unit)

    def is_pending(self, unit: UnitName) -> bool:
        """Whether the unit should run, its grant here is not revoked, and the lease does not stop it."""
        view, grant = self._view, self._view.grant(unit)
        is_granted = grant is not None and not grant.is_revoked
        return is_granted and view.row(unit).is_wanted and not view.must_stop_for_lease(unit)

    def forget(self, unit: UnitName) -> None:
        """Drop the run of a unit that has become a per-node unit."""
        self._runs.pop(unit, None)

    def _save(self, unit: UnitName) -> None:
        """Update the saved state of an exclusive unit."""
        run, known = self._runs.get(unit), self._saved.run(unit)
        stopped_by = self._barriers.stopped_by.get(unit)
        is_pending = run.attempt.is_unsure if run is not None else unit in self._per_node.pending
        begun = run.epoch if run is not None and run.attempt.has_begun else EPOCH_NONE
        release = run.exit_report if run is not None else None
        own = self._view.specs.get(unit)
        unannotated = EPOCH_NONE if run is None or (own is not None and own.is_exclusive) else run.epoch
        last = known if isinstance(known, SavedExclusiveRun) else _NO_RUN
        saved = known.stopped_by, known.is_start_pending, last.begun_epoch, last.release
        served = max(run.served_request, last.served_request) if run is not None else 0
        is_marked = run is not None and self._view.has_partner and self._may_be_released(unit, run)
        released = run.epoch if run is not None and is_marked else EPOCH_NONE
        is_same = (unannotated, served, released) == (
            last.unannotated_epoch,
            last.served_request,
            last.released_epoch,
        )
        if (stopped_by, is_pending, begun, release) != saved or not is_same:
            record = SavedExclusiveRun(
                handled_revision=known.handled_revision,
                stopped_by=stopped_by,
                is_start_pending=is_pending,
                begun_epoch=begun,
                release=release,
                unannotated_epoch=unannotated,
                served_request=served,
                released_epoch=released,
                anchored_epoch=last.anchored_epoch,
            )
            self._saved.save(unit, record)

    def _may_be_released(self, unit: UnitName, run: ExclusiveRun) -> bool:
        """Whether this agent or an earlier one has proposed to release the grant of a run."""
        saved = self._saved.run(unit)
        return run.may_be_released or (
            isinstance(saved, SavedExclusiveRun) and saved.released_epoch == run.epoch
        )

    def _set_gate(self, unit: UnitName, grant: Grant, run: ExclusiveRun, *, is_open: bool) -> None:
        self.in_place.forget(unit)
        self._gates.set(unit, grant, is_open=is_open, may_be_released=self._may_be_released(unit, run))

    def _reconcile_unannotated(self, unit: UnitName) -> None:
        """Release the grant of a unit that is masked or no longer annotated here, once it is down.

        Until then the unit runs under its grant, and the watchdog stays armed.
        """
        view = self._view
        if not view.are_units_read:
            return
        grant = view.grant(unit)
        if grant is None:
            self._gates.close(unit)
            if self._runs.pop(unit, None) is not None:
                self._save(unit)
            self._rogues.reconcile(unit, view.observed(unit))
            return
        run = self._run(unit, grant.epoch)
        self._save(unit)  # without its grant file, only this record shows that the unit needs the watchdog
        self._gates.close(unit)
        if run.state is RunState.RELEASING or unit not in view.observed_units:
            return
        if view.must_stop_exclusive and unit not in view.anchored:
            self._stop(unit, run, view.observed(unit))
        if view.observed(unit).is_gone and not run.has_job:
            self._release(unit, run, StopReason.STOPPED, "it is no longer annotated on the node")

    # Units that are annotated here

    def _reconcile_annotated(self, unit: UnitName) -> None:  # noqa: C901 (a table, one case per state)
        grant, seen = self._view.grant(unit), self._view.observed(unit)
        restarts, reason = self._fail_counts.take_restarts(unit)
        if grant is None:
            self._gates.close(unit)
            self._runs.pop(unit, None)
            self._rogues.reconcile(unit, seen)
            return
        self._rogues.forget(unit)
        run = self._run(unit, grant.epoch)
        if run.state is RunState.RELEASING:
            return
        self._release_start_lock(unit, grant, seen)
        run.note_job(seen, is_open=self.is_open(unit))
        if restarts and not (run.attempt.loss or self._is_unwanted(unit, grant, run)):
            self._count_restarts(unit, run, restarts, reason)
        if self._serve_request(unit, grant, run, seen):
            pass
        elif self._is_unwanted(unit, grant, run):
            self._stop_and_release(unit, run, seen)
        elif self._view.must_stop_for_lease(unit) or self._start_check.has_propagated_stop(unit):
            # Keep the grant: the lease may be renewed before another node can take over, and the provider
            # that stopped this unit may return.
            self._stop(unit, run, seen)
        elif run.attempt.loss or self._note_unrequested_end(unit, run):
            self._stop_lost(unit, run, seen)
        elif not seen.is_gone or run.has_job:
            self._supervise(unit, grant, run, seen)
        elif seen.load == "masked":
            self._gates.close(unit)  # the next reload drops its annotation, and then the grant is released
        elif run.state is not RunState.WAITING or run.attempt.failure:
            self._handle_down(unit, run, seen)
        elif problem := self._why_unusable(unit):
            self._release(unit, run, StopReason.STOPPED, problem)
        elif self._start_check.may_start(unit) and self._start_locks.try_acquire(unit, grant):
            self._start(unit, grant, run)
        else:
            self._gates.close(unit)
            self._prepare(unit, run)

    def _serve_request(self, unit: UnitName, grant: Grant, run: ExclusiveRun, seen: LocalUnit) -> bool:
        """Start a unit whose stop is not proved, if the log has a new request. Return whether it did so."""
        view, saved = self._view, self._saved.run(unit)
        served = saved.served_request if isinstance(saved, SavedExclusiveRun) else 0
        if grant.requested <= max(served, run.served_request):
            return False
        if run.is_starting or seen.is_up or (seen.job == "start" and self.is_open(unit)):
            run.serve(grant.requested)  # as in PID 1, the request joins the start
            return False
        is_idle = not (run.has_job or seen.has_busy_part or seen.awaits_check) and seen.job in ("", "start")
        is_due = is_idle and bool(seen.unproved) and view.row(unit).is_wanted and not run.attempt.loss
        if not is_due or self._start_check.is_kept_down(unit):
            return False
        if seen.job == "start":  # the request's own job waits at the gate, which _supervise() opens
            run.serve(grant.requested, defers_revocation=grant.is_revoked)
            return False
        if self._is_start_deferred(unit):
            return False
        if self._why_unusable(unit) or not self._start_locks.try_acquire(unit, grant):
            return False
        run.reset()
        self._start(unit, grant, run)
        if run.has_job:
            run.serve(grant.requested, defers_revocation=grant.is_revoked)
        return run.has_job

    def _release_start_lock(self, unit: UnitName, grant: Grant, seen: LocalUnit) -> None:
        """Release the Serialize= lock when the start has ended, or cannot happen at present."""
        # A unit that is down behind a closed gate cannot start, so it is idle even if it has a start job.
        is_idle = seen.is_still and not (self.is_open(unit) or self._view.jobs.is_stale(unit))
        is_over = seen.is_up or (seen.sub == AUTO_RESTART and self.is_open(unit))
        if self._start_locks.is_held(unit, grant) and (
            is_over or (is_idle and self._start_check.is_kept_down(unit))
        ):
            self._start_locks.release(unit, grant)

    def _why_unusable(self, unit: UnitName) -> str:
        """Return the reason to release a grant without starting the unit; empty if the grant is usable.

        The unit's files, or the device of a mount, may have an error.
        The instance limit may have been lowered while the grant was
        being committed. Or the cluster lacks a ticket that the unit needs (model/tickets.py). The unit may
        have been allowed to keep running without the ticket, but once it is down, it waits without a grant.
        """
        view, row = self._view, self._view.row(unit)
        if error := row.errors.get(view.me):
            return error
        if obstacle := disk_rules.obstacle(row, view.state.nodes, view.me):
            return obstacle
        is_unprotected = view.is_watchdog_running is False and view.me in declining(row, view.state.tickets)
        if is_unprotected and not row.is_left_alone:
            return "its ticket expires, and synod-watchdog.service does not run"
        if self._is_in_conflict(unit):
            return "more instances were granted than Instances= allows"
        return "it lacks a ticket" if row.lacks else ""

    def _is_in_conflict(self, unit: UnitName) -> bool:
        state = self._view.state
        return bool(adoption.surplus(self._view.row(unit), state.nodes, state.specs))

    def _run(self, unit: UnitName, epoch: Epoch) -> ExclusiveRun:
        self._per_node.forget(unit)
        run = self._runs.get(unit)
        if run is None or run.epoch != epoch:
            run = self._runs[unit] = ExclusiveRun(epoch, handled_revision=self._view.row(unit).revision)
        return run

    def _is_unwanted(self, unit: UnitName, grant: Grant, run: ExclusiveRun) -> bool:
        return (grant.is_revoked and not run.defers_revocation) or self._is_stop_requested(unit)

    def _is_stop_requested(self, unit: UnitName) -> bool:
        """Whether a unit must stop whatever its grant says, because it is stopped or this node departs."""
        view = self._view
        return view.row(unit).desired is not Desired.STARTED or view.is_leaving or view.is_shutting_down

    def _is_start_deferred(self, unit: UnitName) -> bool:
        """Whether an administrator may have stopped the unit here, and the log does not record that yet."""
        return any(unit in units for units in self._deferred)

    def _start(self, unit: UnitName, grant: Grant, run: ExclusiveRun) -> None:
        has_old_traces = self._view.observed(hold_of(unit)).is_up or self._view.observed(unit).has_failed
        run.attempt.note_unsure(is_unsure=has_old_traces)
        self._save(unit)  # before the gate opens
        self._set_gate(unit, grant, run, is_open=True)
        if unit not in self._view.open_gates:
            return
        self._barriers.forget_stopped_by(unit)
        if self._is_start_deferred(unit):
            return
        run.start(self._view.jobs.run("start", unit, self._job_done))
        self._view.outbox.report(
            MessageId.UNIT_STARTED, PRIORITY_NOTICE, f"Starting '{unit}', granted by the cluster.", unit
        )

    def _prepare(self, unit: UnitName, run: ExclusiveRun) -> None:
        if not run.is_prepared:
            run.note_prepared()
            self._view.outbox.put(Prepare(unit=unit))

    def _supervise(self, unit: UnitName, grant: Grant, run: ExclusiveRun, seen: LocalUnit) -> None:
        """Open or close the gate of a unit that still has a process or a job.

        The job may be a job of this agent that PID 1 has not reported yet. If too many instances run, the
        gate is closed, so that an instance that exits stays down.
        """
        if seen.is_unclear:
            return  # it may be stopping: leave the gate as it is until PID 1 replies
        if seen.awaits_check and not run.has_job:
            return  # the gate is closed, and the run continues where it was when the stop is proved
        failure = f"its part {seen.failed_part} has failed" if seen.failed_part else run.attempt.failed_check
        if failure and seen.is_up and not run.has_job and not self._view.row(unit).is_left_alone:
            self._stop(unit, run, seen)
            run.attempt.note_up()
            run.attempt.note_failure(failure)
            if not run.has_job and not seen.failed_part:
                # _stop() has reset the attempt, but requests no job before the barrier has ended. Record the
                # failed check again, so that the next call continues the stop. A failed part is in `seen`.
                run.attempt.note_failed_check(failure)
            return
        run.note_activity(seen)
        is_going_down = seen.job == "stop" or (seen.is_down and not seen.job and not run.has_job)
        # During the boot no job waits at the gate, so PID 1 may have skipped the parts of this start.
        is_incomplete = seen.parts and self._view.is_booting and seen.is_down and not self.is_open(unit)
        # The second half of a restart must wait for the proof of the stop and for the check of the device.
        is_remounting = is_mount(unit) and seen.job in RESTART_JOBS
        if is_going_down or run.is_stopping or is_incomplete or is_remounting:
            # The next start waits at the gate until this run has no process left.
            self._gates.close(unit)
        else:
            is_running = unit in self._view.open_gates
            is_open = self._start_check.may_start(unit, is_running=is_running) and not self._is_in_conflict(
                unit
            )
            is_open = is_open and (is_running or seen.is_up or self._start_locks.try_acquire(unit, grant))
            self._set_gate(unit, grant, run, is_open=is_open)
            is_open = unit in self._view.open_gates  # Gates may have refused
            run.attempt.note_gate(seen, was_open=is_running, is_open=is_open)
            if seen.is_up or is_open:
                run.found_started()
        run.note_progress(seen)

    def _note_unrequested_end(self, unit: UnitName, run: ExclusiveRun) -> bool:
        if reason := losses.unrequested_end(self._view, unit, run):
            run.attempt.note_up()
            self._lose(unit, run, reason)
        return bool(reason)

    def _count_restarts(self, unit: UnitName, run: ExclusiveRun, restarts: int, reason: str) -> None:
        """Count systemd's restarts as failures. At FailureLimit= the unit leaves, if it has another node.

        Without one, systemd's restarts serve the unit better than the cluster's pauses would.
        """
        view, row = self._view, self._view.row(unit)
        limit = row.spec.failure_limit if row.spec is not None and row.is_recovered else 0
        is_due = 0 < limit <= self._fail_counts.count(unit) + restarts
        is_due = is_due and not (row.is_left_alone or row.is_frozen or view.must_stop_for_lease(unit))
        if is_due and could_leave(view.state, row, view.me, is_retry=not run.attempt.was_up):
            self._lose(unit, run, reason, rules_out_node=True)
            restarts -= 1  # the release counts the last one
        if restarts:
            self._fail_counts.add(unit, restarts, reason)

    def _lose(self, unit: UnitName, run: ExclusiveRun, reason: str, *, rules_out_node: bool = False) -> None:
        if not run.attempt.loss:
            run.attempt.note_loss(reason, rules_out_node=rules_out_node)
            text, kind = f"'{unit}' has failed on {self._view.me}: {reason}.", AlarmKind.UNHEALTHY
            message_id = MessageId.UNIT_UNHEALTHY
            alarm(self._view, self._proposals, message_id, text, unit, kind=kind, priority=PRIORITY_WARNING)

    def _stop_lost(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> None:
        """Stop a lost instance and its dependents, and then release its grant as failed."""
        has_just_ended = run.state is RunState.RUNNING and seen.is_down and not seen.job
        self._stop(unit, run, seen)
        has_hold = self._view.observed(hold_of(unit)).is_up
        if has_just_ended and has_hold and losses.stops_dependents(self._view, unit):
            self._request_stop_job(unit, run)
        elif seen.is_still and seen.job in ("", "start") and not run.has_job:  # a start waits at the gate
            self._release(unit, run, StopReason.FAILED, run.attempt.loss)

    def _stop_and_release(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> None:
        """Stop a unit and release its grant. A revocation does not undo a failure that began the stop."""
        reported = self._view.row(unit).observed.get(self._view.me)  # possibly by an earlier agent
        if seen.is_up or reported in UP_STATES:
            run.attempt.note_up()
        run.keep_failure()  # _stop() resets the attempt
        failure = "" if self._is_stop_requested(unit) else run.attempt.loss or run.kept_failure
        self._stop(unit, run, seen)
        if run.is_restart_superseded(self._view.row(unit), seen) and not self._view.is_shutting_down:
            self._request_stop_job(unit, run)
        # If the unit moves to another node, a start job that waits at the closed gate does not delay the
        # release. That job waits until the unit is up elsewhere, as it would on any node without the grant.
        is_parked = seen.is_still and seen.job == "start" and self._view.row(unit).is_wanted
        if (seen.is_gone or is_parked) and not run.has_job:
            ending = StopReason.FAILED if failure else StopReason.STOPPED
            self._release(unit, run, ending, failure or "it was stopped")

    def _stop(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> None:
        self._gates.close(unit)
        run.reset()
        if seen.is_gone or seen.is_unclear or seen.job in DOWN_JOBS:
            return
        is_left_to_pid1 = self._view.is_shutting_down and not self._view.is_rescuing
        is_new = unit in self._replaced and not (
            self._view.row(unit).is_wanted or self._view.must_stop_for_lease(unit)
        )
        cancels = self._may_cancel_start(unit, run, seen)
        is_new_start = seen.job == "start" and (seen.active == "deactivating" or is_new)
        if (seen.is_down and not cancels) or is_new_start:
            # Request no stop job. It would cancel a start job that has yet to make its request at the gate,
            # and it would not end the leftover processes of a unit that is already down.
            pass
        elif (run.has_job and not cancels) or is_left_to_pid1 or unit in self._view.stop_failed:
            pass
        elif self._barriers.is_clear(unit) and not self._view.skips_stop_job(unit):
            # The previous branch excludes a shutdown. PID 1 then has its own stop jobs, which wait for
            # synod-shutdown.service, and a job of the agent would wait for that service too.
            self._request_stop_job(unit, run)

    def _may_cancel_start(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> bool:
        """Whether a stop job may replace a start job that makes no request, and might never end.

        The start of a oneshot without RemainAfterExit= is its work. If that unit is still wanted, it may
        finish, so that no work is left half done. So may a start that is merely unneeded, as in systemd.
        """
        view, row = self._view, self._view.row(unit)
        is_unrequested_stop = row.desired is Desired.STOPPED and row.may_be_pulled_in
        is_unneeded = is_unrequested_stop and row.spec is not None and row.spec.stops_when_unneeded
        is_working = not seen.is_down and (is_unneeded or (seen.is_batch and row.is_due))
        has_start_job = (
            seen.job == "start" if run.is_starting else run.is_start_admitted and not row.is_wanted
        )
        return has_start_job and not (is_working or view.jobs.is_being_stopped(unit))

    def _request_stop_job(self, unit: UnitName, run: ExclusiveRun) -> None:
        run.stop(self._view.jobs.stop(unit, self._job_done))
        if is_mount(unit):  # PID 1 loads the unit for the proof while umount(8) runs
            self._view.outbox.put(Prepare(unit=mount_users_of(unit)))

    def _handle_down(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> None:
        """Handle a wanted unit that is down after an attempt: start it again, or release its grant."""
        if not self._is_start_deferred(unit):
            self._classify_down(unit, run, seen)
            # Save the exit before the gate closes. A new agent that found neither an open gate nor a saved
            # exit would start the unit again.
            self._save(unit)
        self._gates.close(unit)
        if self._is_start_deferred(unit) or run.exit_report is None:
            return
        has_failed = run.exit_report.ending is StopReason.FAILED
        if has_failed and self._view.row(unit).ends_when_failed and self._view.observed(hold_of(unit)).is_up:
            # OnUnitFailure=stop: the hold is still active. The stop job propagates to it, and its ExecStop=
            # makes the agent stop the dependents.
            self._request_stop_job(unit, run)
        else:
            self._propose_release(run, run.exit_report)

    def _classify_down(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> None:
        """Record that the unit failed or finished, or reset the run so that it is started again."""
        attempt = run.attempt
        is_lost = attempt.is_inherited and not attempt.has_begun and self._has_left_no_trace(unit, seen)
        if unit in self._barriers.stopped_by or attempt.is_unsure or is_lost:
            # This includes a start that failed while its provider stopped. That start is repeated when the
            # provider is up again.
            run.reset()
            attempt.note_unsure(is_unsure=False)
            self._view.outbox.enqueue([unit])
        elif run.state is RunState.EXITED:
            pass
        elif self._was_skipped(unit, run, seen):
            run.reset()
            attempt.forget_skips()
            self._view.outbox.enqueue([unit])
        elif attempt.has_failed(seen):
            reason = attempt.failure or seen.failure_text
            run.exited(self._release_command(unit, run, StopReason.FAILED, reason))
        else:
            run.exited(self._clean_end(unit, run, seen))
        attempt.note_evaluated()

    def _clean_end(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> Release:
        """Return the release of a unit that is down without a failure in PID 1."""
        view, has_run = self._view, run.attempt.was_up or self._has_worked(unit, run, seen)
        reason = FINISHED_NORMALLY if has_run else "its start was skipped or canceled"
        release = self._release_command(unit, run, StopReason.FINISHED, reason)
        if release.is_batch or not view.row(unit).is_recovered:
            return release
        if release.was_skipped:
            return replace(release, reason=SKIPPED, rules_out_node=True)
        if run.attempt.was_canceled:
            return replace(release, reason="its start was canceled", had_stop_job=True)
        hold = view.observed(hold_of(unit))  # it outlives a unit that ends by itself
        if hold.has_failed or (run.attempt.is_inherited and hold.is_gone):
            return replace(release, reason="it was stopped while no agent ran", had_stop_job=True)
        return replace(release, reason=losses.EXITED)

    def _has_left_no_trace(self, unit: UnitName, seen: LocalUnit) -> bool:
        """Whether the agent that opened the gate may have died before PID 1 received its start job.

        The state of the hold shows whether the unit was started. The hold is active if the unit exited by
        itself, and failed after a stop job that no agent observed.
        """
        hold = self._view.observed(hold_of(unit))
        return seen.active == hold.active == "inactive" and not hold.job

    def _has_worked(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> bool:
        """Whether a oneshot has succeeded although it was never observed to be up.

        PID 1 signals the success only once. If no agent was running at that time, the active hold proves it.
        """
        view = self._view
        is_over = run.attempt.is_inherited and seen.active == "inactive" and not seen.was_skipped
        is_over = is_over and view.observed(hold_of(unit)).is_up and not view.row(unit).has_been_up
        # After a refused job, PID 1 still shows the outcome of the job before it.
        return (seen.has_worked or is_over) and not (run.attempt.was_up or run.attempt.refusal)

    def _was_skipped(self, unit: UnitName, run: ExclusiveRun, seen: LocalUnit) -> bool:
        """Whether PID 1 may have skipped the start because the gate was closed.

        The grant, provider or lease that was missing then may be present now.
        """
        has_finished = run.attempt.was_up and not seen.was_skipped and losses.is_batch(self._view, unit)
        is_clean = not (run.attempt.has_failed(seen) or has_finished or self._has_worked(unit, run, seen))
        was_without_lease = run.attempt.is_inherited and seen.was_skipped  # a new agent has no lease yet
        was_closed = run.attempt.was_gate_closed or run.attempt.was_gate_late or was_without_lease
        return is_clean and (was_closed or not self._start_check.may_start(unit, is_running=True))

    def _release(self, unit: UnitName, run: ExclusiveRun, stop_reason: StopReason, reason: str) -> None:
        self._propose_release(run, self._release_command(unit, run, stop_reason, reason))

    def _release_command(
        self, unit: UnitName, run: ExclusiveRun, stop_reason: StopReason, reason: str
    ) -> Release:
        seen = self._view.observed(unit)
        has_worked = self._has_worked(unit, run, seen)
        was_up = run.attempt.was_up or has_worked
        was_skipped = seen.was_skipped and not (was_up or run.attempt.was_canceled)
        is_batch = losses.is_batch(self._view, unit)
        if not is_batch and self._view.row(unit).is_recovered:
            has_worked = False  # a daemon that exits at once looks like a oneshot in PID 1's signals
        return Release(
            unit=unit,
            node=self._view.me,
            epoch=run.epoch,
            ending=stop_reason,
            reason=reason,
            was_up=was_up,
            was_skipped=was_skipped,
            has_worked=has_worked,
            is_unclean=run.attempt.is_unclean(stop_reason, seen),
            is_failed_oneshot=seen.is_failed_oneshot
            or (run.attempt.is_failed_oneshot and stop_reason is StopReason.FAILED),
            is_batch=is_batch,
            rules_out_node=run.attempt.rules_out_node,
        )

    def _propose_release(self, run: ExclusiveRun, release: Release) -> None:
        unit, is_departing = release.unit, self._view.is_leaving or self._view.is_shutting_down
        if is_departing and not self._view.is_departure_committed:
            return  # if it were released now, the leader would grant it to this node again
        if self._view.jobs.is_stale(unit):
            return  # the unit is reconciled again when PID 1 has replied
        if self._stays_granted(run, release):
            return
        run.release()
        self._save(unit)  # before the proposal is sent
        self._barriers.forget_stopped_by(unit)
        reason = "systemd has refused its start" if release.reason == run.attempt.refusal else release.reason
        text = f"Releasing the grant of '{unit}' ({release.ending}): {reason}."
        self._view.outbox.report(MessageId.UNIT_STOPPED, PRIORITY_NOTICE, text, unit)

        def settled(change: object) -> None:
            if change is None:
                run.release_unknown()
                self._view.outbox.enqueue([unit])

        self._proposals.put(release, settled)

    def _stays_granted(self, run: ExclusiveRun, release: Release) -> bool:
        """Whether to put off a release that might not be committed. If it is time, begin a new attempt."""
        view, unit = self._view, release.unit
        grant = view.grant(unit) if view.keeps_grants else None
        if grant is None or self._is_unwanted(unit, grant, run) or self._may_be_released(unit, run):
            return False
        if not view.is_alone:
            return not self.in_place.has_partner_answered(unit)
        if self.in_place.is_restart_due(release):
            self._runs[unit] = ExclusiveRun(run.epoch, handled_revision=run.handled_revision)
            self._barriers.forget_stopped_by(unit)
            view.outbox.enqueue([unit])
        return True

    # Queries and notifications from other components

    def run_state(self, unit: UnitName) -> RunState | None:
        """Return the state of an exclusive unit under this node's current grant; None if there is none."""
        run, grant = self._runs.get(unit), self._view.grant(unit)
        return run.state if run is not None and grant is not None and run.epoch == grant.epoch else None

    def granted(self) -> Iterator[UnitName]:
        """Yield the units whose gates may have to open at any moment."""
        return (unit for unit, run in self._runs.items() if run.state is not RunState.RELEASING)

    @property
    def may_run_any(self) -> bool:
        """Whether an exclusive unit may be running here, however it was started.

        A unit is treated as exclusive if it has a grant, or if either this node's annotation or the
        annotation that the cluster has adopted makes it exclusive.
        """
        return self._may_run_other_than(())

    @property
    def may_run_leased(self) -> bool:
        """Like ``may_run_any``, without the anchored and the inert units."""
        view = self._view
        return self._may_run_other_than({*view.anchored, *view.inert} if view.inert else view.anchored)

    def _may_run_other_than(self, ignored: Container[UnitName]) -> bool:
        if any(epoch != EPOCH_NONE and unit not in ignored for unit, epoch in self._view.open_gates.items()):
            return True
        runs = (unit for unit in self._runs if unit not in ignored)
        return self._view.may_run_exclusive(ignored) or any(map(self._may_be_running, runs))

    def _may_be_running(self, unit: UnitName) -> bool:
        view = self._view
        is_unread = unit not in view.specs and unit not in view.observed_units
        has_ended = view.observed(unit).is_still or view.is_released(unit)
        return is_unread or not has_ended or view.jobs.is_stale(unit)

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed a gate without being observed yet."""
        for unit, epoch in list(self._view.open_gates.items()):
            if epoch == EPOCH_NONE:
                self._per_node.note_closing(unit)
            self._gates.close(unit)
        return bool(self._view.jobs.stale)

    def is_open(self, unit: UnitName) -> bool:
        """Whether the gate of a unit is open."""
        return unit in self._view.open_gates

    def gate_passed(self, unit: UnitName) -> None:
        """Record that a start has waited at the gate until it was open."""
        if unit in self._runs:
            self._runs[unit].attempt.note_gate_passed()

    def is_starting(self, unit: UnitName) -> bool:
        """Whether this controller's own start job for the unit is unfinished."""
        run = self._runs.get(unit)
        if run is not None and run.is_stopping:  # the gate of a replaced start job may still call
            return self._view.jobs.is_started_automatically(unit)
        return run is not None and run.is_starting

    def fail(self, unit: UnitName, reason: str) -> None:
        """Have a unit stopped and reported as failed, if it is running here."""
        if self.run_state(unit) is not RunState.RUNNING:
            return
        if is_mount(unit):
            self._lose(unit, self._runs[unit], reason)
        else:
            self._runs[unit].attempt.note_failed_check(reason)
            text = f"Stopping '{unit}': {reason}."
            self._view.outbox.report(MessageId.UNIT_UNHEALTHY, PRIORITY_WARNING, text, unit)
        self._view.outbox.enqueue([unit])

    def lose(self, unit: UnitName, reason: str, *, rules_out_node: bool = False) -> None:
        """Have a unit stopped with its dependents, and its grant released as failed.

        With ``rules_out_node`` the failure counts as if the unit had reached FailureLimit= here.
        """
        if self.run_state(unit) not in (None, RunState.RELEASING):
            self._lose(unit, self._runs[unit], reason, rules_out_node=rules_out_node)
            self._view.outbox.enqueue([unit])

    def fail_start(self, unit: UnitName, reason: str) -> None:
        """Have the grant of a unit that is down released as failed, because the unit cannot start here."""
        run = self._runs.get(unit)
        if run is not None and self.run_state(unit) is not None and not run.attempt.loss:
            run.attempt.note_loss(reason)
            if run.is_starting:
                self._gates.close(unit)
                self._view.jobs.stop(unit)
            self._view.outbox.enqueue([unit])

    def is_lost(self, unit: UnitName) -> bool:
        """Whether this node still holds the grant of a lost instance (losses.py)."""
        return self.run_state(unit) is not None and bool(self._runs[unit].attempt.loss)

    def reset_run(self, unit: UnitName) -> None:
        """Reset the run after an administrator's stop, so that the stop is not taken for an exit.

        A later start request may supersede the stop, and the unit must then start again.
        """
        run = self._runs.get(unit)
        if run is not None:
            run.reset()
        self._view.outbox.enqueue([unit])

    def _job_done(self, done: JobDone) -> None:
        """Record the result of a start or stop job, unless the job belongs to an earlier grant."""
        unit = done.unit.unit
        run = self._runs.get(unit)
        if run is not None and run.job == done.job:
            run.job_done(done, self._view.observed(unit))
