# SPDX-License-Identifier: LGPL-2.1-or-later
"""The permit of exclusive units: a grant from the log.

When the log grants a unit to this node, its start waits for the start check (dependencies/start_check.py).
When the grant is revoked or the desired state becomes stopped, the unit stops, and ``Release`` is proposed.

Invariants:

1. The gate of an exclusive unit is open only while this node holds its grant and the unit may start now.
2. A grant is released only after its gate is closed and the instance has ended (life_cycle.py). The gate
   then stays closed, also if the proposal times out: the log may have it, and this node may be behind.
3. A unit that has failed or finished by itself, or that an administrator has stopped, is not started again
   here. The release reports the reason to the log, which recovers the unit (model/unit_recovery.py).

The exception to the last is one of two machines whose partner is lost (docs/safety.md, 3.19). A unit whose
release is proposed must stay down until the outcome is known, because the partner may have committed it. So
the holder first commits an empty entry, which shows that the partner has outlived the failure. If the quorum
ends instead, the holder keeps the grant, and starts the unit again after the pauses of retries.py.

After a failed teardown the grant cannot be released. Each start request then starts the unit once more on
this node, because the stop of that run is the only way to repeat the stop commands of a oneshot.
"""

from collections.abc import Container, Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import Prepare
from synod.engine.units import endings
from synod.engine.units.fail_counts import FailCounts
from synod.engine.units.gates import Gates, StartLocks
from synod.engine.units.instance import Instance, RunState
from synod.engine.units.job_runs import JobRuns
from synod.engine.units.life_cycle import Goal, LifeCycle
from synod.engine.units.per_node import NodePermit
from synod.engine.units.retries import Retries
from synod.engine.units.rogue import RogueInstances
from synod.model import adoption, disk_rules
from synod.model.commands import Desired, NoOp, Release, StopReason
from synod.model.rows import LAG_LEVEL, Grant
from synod.model.saved_state import SavedExclusiveRun
from synod.model.tickets import declining
from synod.model.unit_recovery import is_loss
from synod.model.unit_state import AUTO_RESTART, LocalUnit, hold_of
from synod.planner.units.constraints import required_partners
from synod.planner.units.retries import could_leave

ANSWER_USEC: Final = Usec(100 * USEC_PER_MSEC)
"""For how long the partner's answer counts. The release usually follows in the same step."""

_NO_RUN: Final = SavedExclusiveRun()
_ENDING: Final = (RunState.STARTING, RunState.RUNNING, RunState.EXITED, RunState.FAILED_STOPPING)


class GrantPermit:
    """Gives the life cycle its goals from this node's grants, and releases them."""

    def __init__(
        self,
        view: NodeView,
        life: LifeCycle,
        gates: Gates,
        per_node: NodePermit,
        barriers: StopBarriers,
        start_check: StartCheck,
        proposals: Proposals,
        rogues: RogueInstances,
        saved: SavedStates,
        fail_counts: FailCounts,
        retries: Retries,
    ) -> None:
        self._view = view
        self._life = life
        self._gates = gates
        self._per_node = per_node
        self._barriers = barriers
        self._start_check = start_check
        self._proposals = proposals
        self._rogues = rogues
        self._start_locks = StartLocks(view, proposals)
        self._job_runs = JobRuns(view, proposals, saved)
        self._saved = saved
        self._fail_counts = fail_counts
        self._retries = retries
        self._answered_at: dict[UnitName, Usec] = {}

    def reconcile(self, unit: UnitName) -> None:
        """Take the next step for a unit that is exclusive, or no longer annotated on this node."""
        view, grant = self._view, self._view.grant(unit)
        is_annotated = view.spec(unit) is not None and unit in view.specs
        if not (is_annotated or view.are_units_read):
            return
        restarts, reason = self._fail_counts.take_restarts(unit)
        had_grant = unit in self._life.granted
        if grant is None:
            self._gates.close(unit)
            self._life.drop(unit)
            self._rogues.reconcile(unit, view.observed(unit))
            self._job_runs.forget_interruption(unit)
        else:
            self._rogues.forget(unit)
            self._per_node.forget(unit)
            instance = self._life.instance(unit, grant.epoch)
            if not is_annotated:
                self._reconcile_unannotated(instance)
            elif instance.state is not RunState.RELEASING:
                if restarts and instance.fault is None and not self._is_unwanted(instance, grant):
                    self._count_restarts(instance, restarts, reason)
                self._advance(instance, grant)
        if is_annotated:
            self._fail_counts.follow_role(unit)
        if is_annotated or (had_grant and grant is None):
            self._save(unit)

    def stop_for_lease(self, unit: UnitName) -> None:
        """Stop a unit whose lease is expiring while the log is not current, so that no grant is known."""
        instance = self._life.granted.get(unit)
        if instance and instance.state is not RunState.RELEASING and self._view.must_stop_for_lease(unit):
            self._save(unit)  # before the gate closes
            self._life.advance(instance, self, Goal.SUSPEND)
            self._save(unit)

    def _reconcile_unannotated(self, instance: Instance) -> None:
        """Release the grant of a unit that is masked or no longer annotated here, once it is down.

        Until then the unit runs under its grant, and the watchdog stays armed.
        """
        view, unit = self._view, instance.unit
        self._save(unit)  # without its grant file, only this record shows that the unit needs the watchdog
        self._gates.close(unit)
        if instance.state is RunState.RELEASING or unit not in view.observed_units:
            return
        if view.observed(unit).is_down or (view.must_stop_exclusive and unit not in view.anchored):
            self._life.advance(instance, self, Goal.SUSPEND)
        if view.observed(unit).is_gone and not instance.has_job:
            self._give_back(instance, "it is no longer annotated on the node")

    # Goals and starts

    def _advance(self, instance: Instance, grant: Grant) -> None:
        view, unit, seen = self._view, instance.unit, self._view.observed(instance.unit)
        self._release_start_lock(unit, grant, seen)
        instance.note_job(seen, is_open=unit in view.open_gates)
        instance.note_work(max(instance.job_begun, self._last_saved(unit).job_begun))
        self._job_runs.follow(instance, grant)
        if self._serve_request(instance, grant, seen):
            return
        is_unjudged = seen.is_gone and instance.state is RunState.RUNNING
        if is_unjudged and not self._start_check.may_start(unit, is_running=True):
            instance.attempt.note_gate_closed()  # PID 1 checks the lease file before the gate is set again
        if not self._life.advance(instance, self, self._goal(instance, grant, seen)):
            return
        if (end := self._job_runs.cut_short(instance, grant)) is not None:
            self._gates.close(unit)
            if not view.may_be_stopped(unit):
                self._release(instance, end)
        elif problem := self._why_unusable(unit) or self._why_given_up(instance, grant):
            self._give_back(instance, problem)
        elif self._start_check.may_start(unit) and self._start_locks.try_acquire(unit, grant):
            self._start(instance, grant)
        else:
            self._gates.close(unit)
            if not instance.is_prepared:
                instance.note_prepared()
                view.outbox.put(Prepare(unit=unit))

    def _goal(self, instance: Instance, grant: Grant, seen: LocalUnit) -> Goal:
        view, unit = self._view, instance.unit
        if self._ends_by_itself(instance, seen):
            return Goal.RUN
        if self._is_unwanted(instance, grant):
            return Goal.STOP
        # The lease may be renewed before another node can take over, and a stopped provider may return.
        is_suspended = view.must_stop_for_lease(unit) or self._start_check.has_propagated_stop(unit)
        return Goal.SUSPEND if is_suspended else Goal.RUN

    def _ends_by_itself(self, instance: Instance, seen: LocalUnit) -> bool:
        """Whether the log must hear how a wanted unit has ended or will end, although it has to stop now.

        Otherwise a failure would not count, and a job that has finished would run again.
        """
        view, row = self._view, self._view.row(instance.unit)
        if instance.fault is not None or row.desired is not Desired.STARTED:
            return False
        if seen.is_batch and seen.job == "start" and not seen.is_down:
            return instance.state in (RunState.STARTING, RunState.RUNNING) and row.is_due
        if not seen.is_down or seen.job == "start":
            return False
        if seen.is_batch:
            return instance.state in _ENDING and not self._job_runs.is_repeated(seen)
        is_explained = view.must_stop_for_lease(seen.unit) or self._is_stop_requested(seen.unit)
        has_failed = instance.attempt.has_failed(seen) and not instance.attempt.had_stop_job
        is_failing = has_failed and instance.state is RunState.RUNNING
        if instance.exit_report is not None:
            is_failing = instance.exit_report.ending is StopReason.FAILED
        return is_failing and not (is_explained or self._start_check.has_propagated_stop(seen.unit))

    def _is_unwanted(self, instance: Instance, grant: Grant) -> bool:
        return (grant.is_revoked and not instance.defers_revocation) or self._is_stop_requested(
            instance.unit
        )

    def _is_stop_requested(self, unit: UnitName) -> bool:
        """Whether a unit must stop whatever its grant says, because it is stopped or this node departs."""
        view = self._view
        return view.row(unit).desired is not Desired.STARTED or view.is_leaving or view.is_shutting_down

    def _serve_request(self, instance: Instance, grant: Grant, seen: LocalUnit) -> bool:
        """Start a unit whose stop is not proved, if the log has a new request. Return whether it did so."""
        view, unit = self._view, instance.unit
        if grant.requested <= max(self._last_saved(unit).served_request, instance.served_request):
            return False
        if instance.is_starting or seen.is_up or (seen.job == "start" and unit in view.open_gates):
            self._job_runs.join(instance, grant)  # as in PID 1
            return False
        is_busy = (
            instance.has_job or seen.has_busy_part or seen.awaits_check or seen.job not in ("", "start")
        )
        is_due = not is_busy and bool(seen.unproved) and view.row(unit).is_wanted
        if not is_due or self._start_check.is_kept_down(unit):
            return False
        if seen.job == "start":  # the request's own job waits at the gate, which keep_gate() opens
            self._life.clear_fault(instance)
            instance.serve(grant.requested, defers_revocation=grant.is_revoked)
            return False
        if view.may_be_stopped(unit) or self._why_unusable(unit):
            return False
        if not self._start_locks.try_acquire(unit, grant):
            return False
        instance.reset()
        self._start(instance, grant)
        if instance.has_job:
            self._life.clear_fault(instance)
            instance.serve(grant.requested, defers_revocation=grant.is_revoked)
        return instance.has_job

    def _release_start_lock(self, unit: UnitName, grant: Grant, seen: LocalUnit) -> None:
        """Release the Serialize= lock when the start has ended, or cannot happen at present."""
        is_open = unit in self._view.open_gates
        # A unit that is down behind a closed gate cannot start, so it is idle even if it has a start job.
        is_idle = seen.is_still and not (is_open or self._view.jobs.is_stale(unit))
        is_over = seen.is_up or (seen.sub == AUTO_RESTART and is_open)
        if self._start_locks.is_held(unit, grant) and (
            is_over or (is_idle and self._start_check.is_kept_down(unit))
        ):
            self._start_locks.release(unit, grant)

    def _why_unusable(self, unit: UnitName) -> str:
        """Return the reason to release a grant without starting the unit; empty if the grant is usable.

        The instance limit may have been lowered while the grant was being committed. A unit may have been
        allowed to keep running without its ticket, but once it is down, it waits without a grant.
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

    def _why_given_up(self, instance: Instance, grant: Grant) -> str:
        """Return why this node does not keep a usable grant of a unit that is down, or ""."""
        if self._may_be_released(instance):
            return "the outcome of its last release is unknown"
        is_leaving = self._view.is_lagging and self._should_go_elsewhere(instance.unit, grant)
        return "its node does not keep up with the log" if is_leaving else ""

    def _should_go_elsewhere(self, unit: UnitName, grant: Grant) -> bool:
        """Whether a grant predates this node's lag, and another node is free without a further move."""
        view, row = self._view, self._view.row(unit)
        is_last_choice = 0 < view.state.nodes[view.me].lagging_since < grant.epoch
        if row.spec is None or row.is_left_alone or is_last_choice or view.state.level < LAG_LEVEL:
            return False
        partners = required_partners(view.state, row.spec)
        is_tied = any(name in view.live_units and view.grant(name) is not None for name in partners)
        return not is_tied and could_leave(view.state, row, view.me, is_retry=False)

    def _is_in_conflict(self, unit: UnitName) -> bool:
        state = self._view.state
        return bool(adoption.surplus(self._view.row(unit), state.nodes, state.specs))

    def _start(self, instance: Instance, grant: Grant) -> None:
        view, unit = self._view, instance.unit
        has_old_traces = view.observed(hold_of(unit)).is_up or view.observed(unit).has_failed
        instance.attempt.note_unsure(is_unsure=has_old_traces)
        self._save(unit)  # before the gate opens
        self._set_gate(instance, grant, is_open=True)
        if unit in view.open_gates and self._life.start(instance):
            text = f"Starting '{unit}', granted by the cluster."
            view.outbox.report(MessageId.UNIT_STARTED, PRIORITY_NOTICE, text, unit)

    def keep_gate(self, instance: Instance) -> None:
        """Set the gate. With too many instances it is closed, so that one that exits stays down."""
        view, unit, grant = self._view, instance.unit, self._view.grant(instance.unit)
        assert grant is not None
        is_running = unit in view.open_gates
        is_open = self._start_check.may_start(unit, is_running=is_running) and not self._is_in_conflict(unit)
        has_turn = is_running or view.observed(unit).is_up
        is_open = is_open and (has_turn or self._start_locks.try_acquire(unit, grant))
        self._set_gate(instance, grant, is_open=is_open)

    def _set_gate(self, instance: Instance, grant: Grant, *, is_open: bool) -> None:
        self._retries.begin(instance.unit)
        is_open = is_open and not self._may_be_released(instance)
        is_open = is_open and (
            instance.unit in self._view.open_gates or self._job_runs.admit(instance.unit, grant)
        )
        self._gates.set(instance.unit, grant, is_open=is_open)

    def _count_restarts(self, instance: Instance, restarts: int, reason: str) -> None:
        """Count systemd's restarts as failures. At FailureLimit= the unit leaves, if it has another node.

        Without one, systemd's restarts serve the unit better than the cluster's pauses would.
        """
        view, unit, row = self._view, instance.unit, self._view.row(instance.unit)
        limit = row.spec.failure_limit if row.spec is not None and row.is_recovered else 0
        is_due = 0 < limit <= self._fail_counts.count(unit) + restarts
        is_due = is_due and not (row.is_left_alone or row.is_frozen or view.must_stop_for_lease(unit))
        if is_due and could_leave(view.state, row, view.me, is_retry=not instance.attempt.was_up):
            self._life.lose(unit, reason, rules_out_node=True)
            restarts -= 1  # the release counts the last one
        if restarts:
            self._fail_counts.add(unit, restarts, reason)

    # Releases

    def ended(self, instance: Instance, end: Release) -> None:
        """Release the grant."""
        view, unit = self._view, instance.unit
        # A new agent that found neither an open gate nor a saved exit would start the unit again.
        self._save(unit)
        self._gates.close(unit)
        is_final = instance.exit_report is not None and view.row(unit).ends_when_failed
        grant = view.grant(unit)
        if grant and instance.exit_report is None and (job := self._job_runs.cut_short(instance, grant)):
            self._release(instance, end if instance.fault else job)
        elif instance.fault is not None and self._is_stop_requested(unit):
            self._give_back(instance, "it was stopped")
        elif is_final and end.ending is StopReason.FAILED and view.observed(hold_of(unit)).is_up:
            self._life.stop_now(instance)  # OnUnitFailure=stop: the hold has the dependents stopped
        else:
            self._release(instance, end)

    def _give_back(self, instance: Instance, reason: str) -> None:
        self._release(instance, endings.report(self._view, instance, StopReason.STOPPED, reason))

    def _release(self, instance: Instance, end: Release) -> None:
        view, unit = self._view, instance.unit
        if (view.is_leaving or view.is_shutting_down) and not view.is_departure_committed:
            return  # if it were released now, the leader would grant it to this node again
        if view.jobs.is_stale(unit) or self._stays_granted(instance, end):
            return  # the unit is reconciled again when PID 1 or the partner has replied
        instance.release()
        self._save(unit)  # before the proposal is sent
        self._barriers.forget_stopped_by(unit)
        reason = "systemd has refused its start" if end.reason == instance.attempt.refusal else end.reason
        text = f"Releasing the grant of '{unit}' ({end.ending}): {reason}."
        view.outbox.report(MessageId.UNIT_STOPPED, PRIORITY_NOTICE, text, unit)

        def settled(change: object) -> None:
            if change is None:
                instance.release_unknown()
                view.outbox.enqueue([unit])

        served_request = max(instance.served_request, self._last_saved(unit).served_request)
        self._proposals.put(self._job_runs.complete(end, served_request), settled)

    def _stays_granted(self, instance: Instance, end: Release) -> bool:
        """Whether to put off a release that might not be committed. If it is time, begin a new attempt."""
        view, unit, row = self._view, instance.unit, self._view.row(instance.unit)
        grant = view.grant(unit) if view.keeps_grants else None
        if grant is None or self._is_unwanted(instance, grant) or self._may_be_released(instance):
            return False
        if not view.is_alone:
            return not self._has_partner_answered(unit)
        if row.is_recovered and is_loss(end) and not row.is_left_alone:
            self._retries.count(end)
            if not self._retries.is_pausing(unit):
                self._barriers.forget_stopped_by(unit)
                self._life.renew(instance)
        return True

    def _has_partner_answered(self, unit: UnitName) -> bool:
        """Return whether an entry was committed just now. If not, propose one, and queue the unit later."""
        view = self._view
        self._retries.begin(unit)
        if view.now < self._answered_at.pop(unit, -ANSWER_USEC) + ANSWER_USEC:
            return True

        def settled(change: object) -> None:
            if change is not None:
                self._answered_at[unit] = view.now
            view.outbox.enqueue([unit])

        self._proposals.ensure((self, unit), NoOp(), settled)
        return False

    def _may_be_released(self, instance: Instance) -> bool:
        """Whether this agent or an earlier one has proposed to release the grant of an instance."""
        return instance.may_be_released or self._last_saved(instance.unit).released_epoch == instance.epoch

    # The saved state

    def _last_saved(self, unit: UnitName) -> SavedExclusiveRun:
        known = self._saved.run(unit)
        return known if isinstance(known, SavedExclusiveRun) else _NO_RUN

    def _save(self, unit: UnitName) -> None:
        view, instance, known = self._view, self._life.granted.get(unit), self._saved.run(unit)
        last, own = self._last_saved(unit), view.specs.get(unit)
        epoch = EPOCH_NONE if instance is None else instance.epoch
        is_released = instance is not None and view.has_partner and self._may_be_released(instance)
        record = SavedExclusiveRun(
            handled_revision=known.handled_revision,
            stopped_by=self._barriers.stopped_by.get(unit),
            is_start_pending=instance.attempt.is_unsure if instance else unit in self._per_node.pending,
            begun_epoch=epoch if instance and instance.attempt.has_begun else EPOCH_NONE,
            release=instance.exit_report if instance else None,
            unannotated_epoch=EPOCH_NONE if own is not None and own.is_exclusive else epoch,
            served_request=max(instance.served_request, last.served_request) if instance else 0,
            released_epoch=epoch if is_released else EPOCH_NONE,
            anchored_epoch=last.anchored_epoch,
            job_begun=instance.job_begun if instance else 0,
        )
        self._saved.save(unit, record)

    # Queries from other components

    def is_pending(self, unit: UnitName) -> bool:
        """Whether the unit should run, its grant here is not revoked, and the lease does not stop it."""
        view, grant = self._view, self._view.grant(unit)
        is_granted = grant is not None and not grant.is_revoked
        return is_granted and view.row(unit).is_wanted and not view.must_stop_for_lease(unit)

    def run_state(self, unit: UnitName) -> RunState | None:
        """Return the state of an exclusive unit under this node's current grant; None if there is none."""
        instance, grant = self._life.granted.get(unit), self._view.grant(unit)
        return instance.state if instance and grant and instance.epoch == grant.epoch else None

    def is_starting(self, unit: UnitName) -> bool:
        """Whether the start job for a grant is unfinished."""
        instance = self._life.granted.get(unit)
        if instance is not None and instance.is_stopping:  # the gate of a replaced start job may still call
            return self._view.jobs.is_started_automatically(unit)
        return instance is not None and instance.is_starting

    def granted(self) -> Iterator[UnitName]:
        """Yield the units whose gates may have to open at any moment."""
        return (unit for unit, one in self._life.granted.items() if one.state is not RunState.RELEASING)

    @property
    def may_run_any(self) -> bool:
        """Whether an exclusive unit may be running here, however it was started.

        A unit is treated as exclusive if it has a grant, or if either this node's annotation or the
        annotation that the cluster has adopted makes it exclusive.
        """
        return self._may_run_other_than(())

    @property
    def may_run_leased(self) -> bool:
        """Like ``may_run_any``, without the anchored units, the inert ones and those that have ended."""
        view = self._view
        harmless = {*view.anchored, *view.inert, *view.ended} if view.inert or view.ended else view.anchored
        return self._may_run_other_than(harmless)

    def _may_run_other_than(self, ignored: Container[UnitName]) -> bool:
        if any(epoch != EPOCH_NONE and unit not in ignored for unit, epoch in self._view.open_gates.items()):
            return True
        granted = (unit for unit in self._life.granted if unit not in ignored)
        return self._view.may_run_exclusive(ignored) or any(map(self._may_be_running, granted))

    def _may_be_running(self, unit: UnitName) -> bool:
        view = self._view
        is_unread = unit not in view.specs and unit not in view.observed_units
        return is_unread or not view.observed(unit).is_still or view.jobs.is_stale(unit)

    def close_all(self) -> bool:
        """Close every gate; return whether a start may have passed a gate without being observed yet."""
        for unit, epoch in list(self._view.open_gates.items()):
            if epoch == EPOCH_NONE:
                self._per_node.note_closing(unit)
            self._gates.close(unit)
        return bool(self._view.jobs.stale)
