# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts and stops this node's instances of per-node units (Instances=all), which need no grant.

``PerNodeController`` carries out each start or stop request in the log once, and identifies the
request by its revision. If an administrator then starts or stops the local instance, the controller does not
undo that. The saved state records the progress for the next agent, because a request may be committed, or a
provider may come up again, while no agent runs.

The controller has two helpers. ``InstanceRecovery`` (instance_recovery.py) decides when an instance that has
ended is started again. ``OneshotResults`` detects successful starts of oneshots, which leave no active unit.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.conflicts import has_claim, is_contested
from synod.engine.dependencies.graph import starts_after_follower
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.protocol.events import JobDone
from synod.engine.units.fail_counts import FailCounts
from synod.engine.units.gates import Gates
from synod.engine.units.instance_recovery import InstanceRecovery
from synod.engine.units.unfinished_restarts import UnfinishedRestarts
from synod.model import adoption
from synod.model.commands import Desired, OneshotResult
from synod.model.node_checks import failed_check
from synod.model.rows import Grant, barred
from synod.model.saved_state import SavedPerNodeRun
from synod.model.unit_state import UP_STATES, LocalUnit, hold_of


class OneshotResults:
    """Detects successful starts that leave no active unit: Type=oneshot, or skipped by a condition.

    Units that require such a unit wait for its start. The unit's state does not show the success, and there
    is no grant whose release would report it. So the reporter sends these results to the log.
    """

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._begun: dict[UnitName, bool] = {}
        """Unfinished starts, and whether PID 1 has reported success for each."""
        self._done: dict[UnitName, OneshotResult] = {}

    def job_done(self, unit: UnitName, result: str) -> None:
        """Record the result of a start job that this agent requested."""
        if result == "done":
            self._begun[unit] = True
        else:
            self._begun.pop(unit, None)

    def reconcile(self, unit: UnitName, *, is_handled: bool) -> None:
        """Track a unit's state. ``is_handled`` means that the last request needs no further start."""
        view, seen = self._view, self._view.observed(unit)
        if seen.active in UP_STATES:
            self._begun.pop(unit, None)
            self._done.pop(unit, None)
        elif seen.job == "start" or view.jobs.is_being_started(unit):
            self._begun[unit] = False
        elif seen.is_gone:
            has_succeeded = self._begun.pop(unit, None)
            was_skipped = bool(has_succeeded) and seen.was_skipped  # else it may be from an earlier start
            if seen.has_failed and not seen.was_skipped:
                self._done.pop(unit, None)
            elif has_succeeded is not None and is_handled and (seen.has_worked or was_skipped):
                self._done[unit] = OneshotResult(revision=view.row(unit).revision, was_skipped=was_skipped)

    def unreported(self, unit: UnitName) -> OneshotResult | None:
        """Return the result of the last request for a unit, unless the log has it already."""
        oneshot_result, row = self._done.get(unit), self._view.row(unit)
        is_current = (
            oneshot_result is not None
            and oneshot_result.revision == row.revision
            and self._view.observed(unit).is_gone
        )
        return oneshot_result if is_current and not row.is_done_on(self._view.me) else None


class PerNodeController:
    """Reconciles this node's instances of per-node units with the requests in the log."""

    def __init__(
        self,
        view: NodeView,
        gates: Gates,
        barriers: StopBarriers,
        causes: StopCauses,
        start_check: StartCheck,
        saved: SavedStates,
        fail_counts: FailCounts,
    ) -> None:
        self._view = view
        self._gates = gates
        self._barriers = barriers
        self._causes = causes
        self._start_check = start_check
        self._saved = saved
        self.restarts: Final = UnfinishedRestarts(view, saved)
        self.recovery: Final = InstanceRecovery(view, fail_counts, self.restarts)
        self.oneshot_results: Final = OneshotResults(view)
        self._handled: dict[UnitName, int] = {}
        """For each unit, the revision of the last request that was carried out."""
        self.pending: Final = {unit: None for unit, run in saved.runs.items() if run.is_start_pending}
        """Instances that the agent must start when it can.

        Either PID 1 skipped their start at a closed gate, as it does at boot, or they are being recovered.
        """
        runs = [(unit, run) for unit, run in saved.runs.items() if isinstance(run, SavedPerNodeRun)]
        self._recovering = {unit: None for unit, run in runs if run.is_recovering}
        """The instances in ``pending`` that are there because they have ended."""
        self._suspended: dict[UnitName, None] = {}
        """Instances whose pending start waits for resume()."""
        self._stopped_by_hand: dict[UnitName, None] = {}
        """Instances with an administrator's stop job that began before any stop by the cluster."""
        self._late_starts: dict[UnitName, None] = {}
        """Instances whose gate was closed again before their start job reached it."""
        self._closed: dict[UnitName, None] = {}
        """Units whose gate was closed and that were not read again yet. A start job may be reported late."""
        self._held = {unit: run.is_held for unit, run in runs}
        """For each unit, whether a stop propagated in the log applied to it when it was last reconciled."""
        self._started_by_hand = {unit: run.handled_revision for unit, run in runs if run.is_started_by_hand}
        """Instances that an administrator started after a stop request, with that request's revision."""
        self._stopped_revisions = {unit: run.stopped_revision for unit, run in runs}
        """``SavedPerNodeRun.stopped_revision`` of each instance. Only the health depends on it."""
        self._overridden = {unit: list(run.overridden) for unit, run in runs if run.overridden}
        view.share_overridden(self._overridden)
        self._pending_claims: Final[dict[UnitName, None]] = {}
        self.pending_claims: Final[Mapping[UnitName, None]] = self._pending_claims
        """Instances with Conflicts= whose start only waits for the log to record them as activating."""
        self._requested_stops: Final[dict[UnitName, None]] = {}
        self.requested_stops: Final[Mapping[UnitName, None]] = self._requested_stops
        """Instances that stop because of a stop request in the log, until their stop job has ended."""

    def reconcile(self, unit: UnitName) -> None:
        """Open or close a unit's gate, and carry out its last request unless that was done already."""
        row, seen = self._view.row(unit), self._view.observed(unit)
        may_be_here = self._may_be_here(unit)
        is_running = unit in self._view.open_gates and not seen.is_gone and not seen.is_called
        is_lacking = any(row.lacks.values()) and not row.is_left_alone
        is_stopped = row.desired is Desired.STOPPED or is_lacking
        # Do not repeat an earlier agent's work, except a stop for which a conflicting unit still waits.
        must_redo = is_lacking or (is_stopped and not seen.is_still and self._start_check.has_conflict(unit))
        inherited = 0 if must_redo else min(row.revision, self._saved.run(unit).handled_revision)
        handled = self._handled.get(unit, inherited)
        if unit not in self._handled and handled == row.revision and self._has_lost_result(unit):
            handled -= 1
        must_stop = is_stopped and row.revision > handled
        is_open = may_be_here and not must_stop and self._start_check.may_start(unit, is_running=is_running)
        own = self._view.specs[unit]
        if own.is_placed or (seen.is_down and self._is_limited_elsewhere(unit)):
            # If this node's own annotation limits the instances, even an automatic restart waits for a
            # grant.
            is_open = False
        if self._view.is_booting and row.desired is Desired.STOPPED and seen.is_down:
            is_open = False  # PID 1 may have yet to start the enabled units
        self._set_gate(unit, seen, is_open=is_open, is_running=is_running)
        if self._view.may_act_on(unit) and not seen.is_unclear:
            self._update_stopped_by(unit, seen)
            self._recover(unit, handled)
            is_held = unit in self._suspended or unit in self._view.errors  # a restart would leave it down
            may_start = is_open and not is_held and self._start_check.may_start(unit)
            if is_stopped and not must_stop and seen.is_up and not self._view.jobs.is_own_stop(unit):
                self._started_by_hand[unit] = row.revision
            is_intended = is_lacking or (is_stopped and self._started_by_hand.get(unit) != row.revision)
            self._carry_out(unit, handled, is_stopped=is_intended or must_stop, may_start=may_start)
            self._propagate_stop(unit, seen)
            if not (is_stopped or row.is_left_alone) and self._fails_node_check(unit):
                self.stop_until_allowed(unit)
            is_pending = unit in self.pending or unit in self._late_starts  # then it was skipped at its gate
            is_undone = (seen.was_skipped and is_pending) or (seen.is_gone and self.recovery.covers(unit))
            self.oneshot_results.reconcile(unit, is_handled=self.is_handled(unit) and not is_undone)
        self._save(unit)

    def _has_lost_result(self, unit: UnitName) -> bool:
        """Whether a dependent waits for a oneshot whose end the previous agent has not reported.

        The unit has to run again, because its state does not prove a success. A stop ends the hold.
        """
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        if not (seen.is_batch and seen.is_gone and row.is_wanted and view.observed(hold_of(unit)).is_up):
            return False
        if seen.has_failed or row.is_done_on(view.me) or row.is_left_alone or not row.is_recovered:
            return False
        users = view.state.edges.needed_by.get(unit, ())
        return any(view.state.providers.is_waiting(view.row(name)) for name in users)

    def _update_stopped_by(self, unit: UnitName, seen: LocalUnit) -> None:
        """Let an instance restart with its provider only if the provider's stop has ended its run."""
        if (cause := self._barriers.mirror_stops.take_stop_cause(unit)) is not None:
            self._barriers.note_stopped_by(unit, cause)
        if self._causes.is_followed(unit):  # the origin of a stop is known only after its job
            self._stopped_by_hand.pop(unit, None)
        elif seen.job == "stop" and self._causes.of(unit, Phase.RUNNING) is StopCause.USER:
            self._stopped_by_hand[unit] = None
        if unit in self._stopped_by_hand and (seen.job == "stop" or (seen.is_down and not seen.job)):
            self._barriers.forget_stopped_by(unit)
        if seen.job != "stop":
            self._stopped_by_hand.pop(unit, None)

    def _may_be_here(self, unit: UnitName) -> bool:
        spec, here = self._view.spec(unit), self._view.state.nodes.get(self._view.me)
        is_allowed = spec is not None and here is not None and not (spec.is_floating or barred(spec, here))
        return is_allowed and not self._view.row(unit).is_masked and self._view.may_act_on(unit)

    def _fails_node_check(self, unit: UnitName) -> bool:
        view, spec = self._view, self._view.spec(unit)
        checked = view.state.edges.checked_by
        return bool(
            checked and spec and view.is_current and failed_check(spec, view.state.nodes[view.me], checked)
        )

    def _set_gate(self, unit: UnitName, seen: LocalUnit, *, is_open: bool, is_running: bool) -> None:
        """Open or close a gate. The gate of a unit with Conflicts= opens for one run at a time."""
        view, is_over = self._view, False
        self._pending_claims.pop(unit, None)
        if is_open and not is_running and is_contested(view, unit):
            is_open = not seen.is_gone and has_claim(view, unit)
            is_over = seen.is_gone and unit in view.open_gates
            if seen.is_called and not is_open:
                self._pending_claims[unit] = None
        self._follow_start(unit, seen, is_closing=unit in view.open_gates and not is_open)
        self._gates.set(unit, Grant(instance=0, node=view.me, epoch=EPOCH_NONE), is_open=is_open)
        if is_over and not seen.was_skipped:
            self._late_starts[unit] = None  # the next start job may exist and not be observed yet

    def note_closing(self, unit: UnitName) -> None:
        """Record that another component closes an instance's gate, which a start job may have asked for."""
        self._follow_start(unit, self._view.observed(unit), is_closing=True)

    def _follow_start(self, unit: UnitName, seen: LocalUnit, *, is_closing: bool) -> None:
        """Make a start pending if PID 1 skipped it because its gate closed again.

        The caller of that start has seen it succeed, so the agent must start the instance later.
        """
        has_job = seen.job == "start" or self._view.jobs.is_being_started(unit)
        if is_closing:
            self._closed[unit] = None
        is_new = unit in self._closed
        if is_new and not is_closing and not self._view.jobs.is_stale(unit):
            del self._closed[unit]
        if is_new and seen.is_down and has_job:
            self._late_starts[unit] = None
        elif unit in self._late_starts and not has_job and not seen.is_unclear:
            if self._view.jobs.is_stale(unit):
                return
            del self._late_starts[unit]
            if seen.is_gone and seen.was_skipped:
                self.pending[unit] = None

    def _recover(self, unit: UnitName, handled: int) -> None:
        """Make a start pending after an end, unless a request or the return of a provider will start it."""
        row, seen = self._view.row(unit), self._view.observed(unit)
        is_stopped = row.desired is Desired.STOPPED and self._started_by_hand.get(unit) != row.revision
        is_requested = row.is_wanted and row.revision > handled
        is_held = unit in self._barriers.stopped_by or self._start_check.has_propagated_stop(unit)
        is_managed = row.spec is not None and row.spec.is_managed
        is_wanted = is_managed and not (is_stopped or is_requested or is_held or any(row.lacks.values()))
        if self.recovery.reconcile(unit, is_wanted=is_wanted):
            self.pending[unit] = self._recovering[unit] = None
        elif unit in self._recovering and (is_requested or not seen.is_down):
            self.forget(unit)  # that start replaces the retry

    def lose(self, unit: UnitName, reason: str, *, rules_out_node: bool = True) -> None:
        """Have an instance recovered when it is down, although a stop job ends it.

        With ``rules_out_node`` the next start follows a pause, even if this is the first failure.
        """
        self.recovery.lose(unit, reason, rules_out_node=rules_out_node)
        self.note_stop(unit, is_by_hand=False)

    def note_stop(self, unit: UnitName, *, is_by_hand: bool) -> None:
        """Record whether the latest stop of an instance is an administrator's."""
        self._stopped_revisions[unit] = self._view.row(unit).revision if is_by_hand else 0
        if is_by_hand:
            self.restarts.forget(unit)  # the stop job may end before it is observed
        self._view.outbox.enqueue([unit])

    def stopped_revision(self, unit: UnitName) -> int:
        """Return ``JobNote.stopped_revision``. An active hold shows that the instance has run since."""
        view, row = self._view, self._view.row(unit)
        if not row.is_wanted or self._stopped_revisions.get(unit) != row.revision:
            return 0
        is_down = view.observed(unit).is_gone and not view.observed(hold_of(unit)).is_up
        return row.revision if is_down and not self.is_pending(unit) else 0

    def _carry_out(self, unit: UnitName, handled: int, *, is_stopped: bool, may_start: bool) -> None:
        """Carry out a request that is newer than the revision ``handled``.

        Also carry out a pending start, and start an instance again that was stopped with its provider.
        """
        row, seen = self._view.row(unit), self._view.observed(unit)
        is_waiting = unit in self._recovering and (self.recovery.is_pausing(unit) or row.is_left_alone)
        if unit in self.pending and may_start and not is_waiting:
            del self.pending[unit]
            self._recovering.pop(unit, None)
            self._start(unit)
            return
        must_resume = unit in self._barriers.stopped_by and not self._start_check.has_propagated_stop(unit)
        self._handled.setdefault(unit, handled)
        if (row.revision <= handled and not must_resume) or unit in self._view.stop_failed:
            return
        if is_stopped and seen.is_gone and self._view.may_be_starting(unit):
            self._gates.close(unit)  # a start may have passed the gate and not be observed yet
        elif is_stopped:
            self._handled[unit] = row.revision
            if row.revision > handled:  # otherwise a missing provider would queue the unit for ever
                self._view.outbox.enqueue([unit])
            self._barriers.forget_stopped_by(unit)
            self.forget(unit)
            self._closed.pop(unit, None)  # a start job that this stop cancels would look skipped
            # Request a stop job even if the unit has one: the agent receives only its own jobs' results.
            if not seen.is_gone and not (seen.job == "stop" and self._view.is_shutting_down):
                self._stop(unit, is_requested=row.desired is Desired.STOPPED and row.revision > handled)
        elif may_start and seen.is_gone and not self._start_check.has_propagated_stop(unit):
            self._handled[unit] = row.revision
            self._barriers.forget_stopped_by(unit)
            self._start(unit)
        elif self._view.jobs.is_own_stop(unit):
            return  # the stop job may not be observed yet
        elif seen.is_up or (seen.active == "activating" and seen.job == "start"):
            self._handled[unit] = row.revision

    def _start(self, unit: UnitName) -> None:
        self._view.jobs.run("start", unit, self._start_done)
        self.recovery.note_start(unit)
        self._stopped_revisions.pop(unit, None)

    def _stop(self, unit: UnitName, *, is_requested: bool) -> None:
        self._view.jobs.stop(unit, self._stop_done)
        if is_requested:
            self._requested_stops[unit] = None

    def stop_until_allowed(self, unit: UnitName) -> None:
        """Stop an instance that has no grant, for a ticket or a check. A per-node one starts again later."""
        view, seen = self._view, self._view.observed(unit)
        self._gates.close(unit)
        is_stopping = seen.job == "stop" or view.jobs.is_being_stopped(unit) or view.is_shutting_down
        is_due = not (seen.is_down or seen.is_unclear or is_stopping or unit in view.stop_failed)
        if is_due and self._barriers.is_clear(unit):
            if not view.is_exclusive(unit):
                self.wanted_at_boot(unit)
            view.jobs.stop(unit)

    def suspend(self, unit: UnitName) -> None:
        """Stop an instance, and start it again after resume()."""
        self._suspended[unit] = None
        self.wanted_at_boot(unit)
        self._view.jobs.stop(unit)

    def resume(self, unit: UnitName) -> None:
        """End the effect of suspend()."""
        self._suspended.pop(unit, None)
        self._view.outbox.enqueue([unit])

    def _propagate_stop(self, unit: UnitName, seen: LocalUnit) -> None:
        """Stop an instance when the log begins to record that it stopped with another unit.

        The other unit's stop barrier does not stop the instance if the other unit is ordered after it.
        """
        view, held, overridden = self._view, self._view.row(unit).stopped_with.items(), self._overridden
        if lasting := [item for item in overridden.pop(unit, ()) if item in held]:
            overridden[unit] = lasting
        cause = view.stopped_with(unit)
        if cause is not None and seen.is_gone and view.jobs.is_being_started(unit):
            return  # decide when that start is observed
        is_newly_held, self._held[unit] = not self._held.get(unit), cause is not None
        if cause is None or seen.is_gone or seen.job == "stop":
            return
        if is_newly_held:
            self._barriers.note_stopped_by(unit, cause)
            view.jobs.stop(unit, self._stop_done)
        elif self._is_started_despite(unit, seen, cause):
            overridden[unit], self._held[unit] = list(held), False
            self._barriers.forget_stopped_by(unit)

    def _is_started_despite(self, unit: UnitName, seen: LocalUnit, cause: UnitName) -> bool:
        """Whether an administrator has started a unit that the log keeps down with ``cause``.

        Until ``cause`` is down, a running instance may still be the old run.
        """
        view = self._view
        is_new = seen.is_down or (seen.is_up and unit not in self._barriers.stopped_by)
        is_ours = view.jobs.is_own_stop(unit) or view.jobs.is_being_started(unit)
        is_over = not view.row(cause).grants and not view.row(cause).is_seen_alive
        return is_new and (seen.is_up or seen.is_called) and is_over and not is_ours

    def _save(self, unit: UnitName) -> None:
        """Update the saved state.

        The effect of a job is not saved until PID 1 shows the job, because a request that PID 1 has not
        received is lost if the agent dies.
        """
        view, known = self._view, self._saved.run(unit)
        job = view.observed(unit).job
        is_starting = view.jobs.is_being_started(unit) and job != "start"
        is_unsure = is_starting or (view.jobs.is_being_stopped(unit) and job != "stop")
        handled = known.handled_revision
        was_held = isinstance(known, SavedPerNodeRun) and known.is_held
        record = SavedPerNodeRun(
            handled_revision=handled if is_unsure else max(self._handled.get(unit, handled), 0),
            stopped_by=self._barriers.stopped_by.get(unit) or (known.stopped_by if is_starting else None),
            is_start_pending=unit in self.pending
            or self.recovery.is_lost(unit)
            or (known.is_start_pending and is_starting),
            is_started_by_hand=self._started_by_hand.get(unit) == view.row(unit).revision,
            overridden=tuple(self._overridden.get(unit, ())),
            is_held=was_held if is_unsure else self._held.get(unit, False),
            stopped_revision=self._stopped_revisions.get(unit, 0),
            is_recovering=unit in self._recovering,
        )
        self._saved.save(unit, record)

    def claims_reported(self) -> None:
        """Forget the pending claims, which the reporter has queued for the log."""
        self._pending_claims.clear()

    def is_handled(self, unit: UnitName) -> bool:
        """Whether this node has carried out the last request for a per-node unit."""
        return unit in self._handled and self._handled[unit] >= self._view.row(unit).revision

    def is_pending(self, unit: UnitName) -> bool:
        """Whether this node's instance will be started as soon as possible, without another request."""
        row = self._view.row(unit)
        handled = self._handled.get(unit, self._saved.run(unit).handled_revision)
        is_unhandled = row.is_wanted and handled < row.revision
        is_intended = is_unhandled or unit in self.pending or unit in self._barriers.stopped_by
        return is_intended and self._may_be_here(unit)

    def is_waiting(self, unit: UnitName) -> bool:
        """Return ``Observation.is_waiting``: whether a follower may be placed here before the unit is up.

        The result does not depend on whether the follower is up, or the two would stop each other in turn.
        """
        view, seen = self._view, self._view.observed(unit)
        if seen.is_up or not starts_after_follower(view, unit):
            return False
        if self.recovery.is_pausing(unit) or self._causes.awaited_provider(unit) is not None:
            return False
        is_starting = seen.is_called or view.jobs.is_being_started(unit)
        return self.is_pending(unit) or (is_starting and self._may_be_here(unit))

    def cancel(self, unit: UnitName) -> None:
        """Cancel the pending start of an instance, and count the last start request as carried out."""
        self._barriers.forget_stopped_by(unit)
        self.forget(unit)
        self.recovery.lose(unit, "", rules_out_node=False)
        self.note_stop(unit, is_by_hand=True)
        if self._view.row(unit).is_wanted:
            self._handled[unit] = self._view.row(unit).revision

    def _is_limited_elsewhere(self, unit: UnitName) -> bool:
        """Whether another node's new annotation limits the number of instances (docs/safety.md, 7.1)."""
        state = self._view.state
        return adoption.limit(self._view.row(unit), state.nodes, state.specs) is not None

    def wanted_at_boot(self, unit: UnitName) -> None:
        """Record that PID 1 tried to start a unit during the boot, before the cluster could decide."""
        self.pending[unit] = None
        self._recovering.pop(unit, None)
        self._saved.save(unit, replace(self._saved.run(unit), is_start_pending=True))

    def forget(self, unit: UnitName) -> None:
        """Drop the pending start, because the unit has received a grant or a stop request."""
        self.pending.pop(unit, None)
        self._recovering.pop(unit, None)
        self._late_starts.pop(unit, None)

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        for table in (self._handled, self._held, self._stopped_revisions, self._started_by_hand):
            table.pop(unit, None)
        self.recovery.discard(unit)

    def job_dropped(self, unit: UnitName) -> None:
        """Record that PID 1 dropped a start job, which therefore will never reach the gate."""
        self._late_starts.pop(unit, None)

    def reopen_request(self, unit: UnitName) -> None:
        """Reopen the last request, because a job may have had no effect on the unit."""
        self._started_by_hand.pop(unit, None)
        if unit in self._handled:
            self._handled[unit] = self._view.row(unit).revision - 1

    def _start_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        self.oneshot_results.job_done(unit, done.result)
        cause = self._causes.of(unit, Phase.QUEUED) if done.result == "canceled" else None
        if cause is StopCause.DEPENDENCY or self._must_repeat(unit, done.result):
            self.reopen_request(unit)
        elif (done.refusal or done.result in ("error", "dependency")) and self.recovery.covers(unit):
            # The unit has not run, so neither its state nor its hold shows this failure.
            self.lose(unit, done.refusal or f"its start job ended with result '{done.result}'")

    def _stop_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        self._requested_stops.pop(unit, None)
        if self._must_repeat(unit, done.result):
            self.reopen_request(unit)

    def _must_repeat(self, unit: UnitName, result: str) -> bool:
        """Whether a job with this result may have had no effect, so that the request is still open."""
        has_failed = result in ("failed", "timeout", "error") and self._view.observed(unit).is_up
        # If a start job replaced the stop job, it would normally be a later request. But the unit must stop
        # anyway while it lacks its ticket.
        lacks_ticket = result == "canceled" and any(self._view.row(unit).lacks.values())
        return result == "unknown" or has_failed or lacks_ticket
