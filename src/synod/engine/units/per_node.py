# SPDX-License-Identifier: LGPL-2.1-or-later
"""The permit of per-node units (Instances=all): the node itself. It needs neither a commit nor a quorum.

Each start or stop request in the log is carried out once, and is identified by its revision. If an
administrator then starts or stops the local instance, that is not undone. So the gate stays open while the
unit is down, and a start may pass it without a call to the agent.

The saved state records the progress for the next agent, because a request may be committed, or a provider
may come up again, while no agent runs.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.stops import Stops
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.conflicts import has_claim, is_contested
from synod.engine.dependencies.graph import starts_after_follower
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.protocol.events import JobDone
from synod.engine.units import endings
from synod.engine.units.gates import Gates
from synod.engine.units.instance import Instance
from synod.engine.units.life_cycle import Goal, LifeCycle
from synod.engine.units.oneshots import OneshotResults
from synod.engine.units.retries import Retries
from synod.model import adoption
from synod.model.commands import Desired, Release
from synod.model.node_checks import failed_check
from synod.model.rows import Grant, Row, barred
from synod.model.saved_state import SavedPerNodeRun
from synod.model.unit_state import LocalUnit, hold_of


@dataclass(slots=True)
class _Progress:
    """How far this node has carried out the requests for a unit. ``SavedPerNodeRun`` has some of it."""

    handled: int | None = None
    """The revision of the last request that was carried out; None until this agent has looked."""
    started_by_hand: int | None = None
    """The revision of a stop request after which an administrator has started the instance."""
    stopped_revision: int = 0
    is_held: bool = False
    is_recovering: bool = False
    is_suspended: bool = False
    """The pending start waits for resume()."""
    is_stopped_by_hand: bool = False
    """The instance has an administrator's stop job, which began before any stop by the cluster."""
    was_closed: bool = False
    """The gate was closed, and the unit was not read again yet. A start job may be reported late."""
    is_start_late: bool = False
    """The gate was closed again before a start job reached it."""


class NodePermit:
    """Carries out the requests in the log for this node's instances."""

    def __init__(
        self,
        view: NodeView,
        life: LifeCycle,
        gates: Gates,
        stops: Stops,
        barriers: StopBarriers,
        causes: StopCauses,
        start_check: StartCheck,
        saved: SavedStates,
        retries: Retries,
    ) -> None:
        self._view = view
        self._life = life
        self._gates = gates
        self._stops = stops
        self._barriers = barriers
        self._causes = causes
        self._start_check = start_check
        self._saved = saved
        self._retries = retries
        self.oneshot_results: Final = OneshotResults(view)
        self.pending: Final = {unit: None for unit, run in saved.runs.items() if run.is_start_pending}
        """Instances that the agent must start when it can.

        Either PID 1 skipped their start at a closed gate, as it does at boot, or they are being recovered.
        """
        self._progress: Final[dict[UnitName, _Progress]] = view.unit_table()
        runs = [(unit, run) for unit, run in saved.runs.items() if isinstance(run, SavedPerNodeRun)]
        for unit, run in runs:
            self._progress[unit] = _Progress(
                started_by_hand=run.handled_revision if run.is_started_by_hand else None,
                stopped_revision=run.stopped_revision,
                is_held=run.is_held,
                is_recovering=run.is_recovering,
            )
        self._overridden = {unit: list(run.overridden) for unit, run in runs if run.overridden}
        view.share_overridden(self._overridden)
        self._pending_claims: Final[dict[UnitName, None]] = {}
        self.pending_claims: Final[Mapping[UnitName, None]] = self._pending_claims
        """Instances with Conflicts= whose start only waits for the log to record them as activating."""
        self._requested_stops: Final[dict[UnitName, None]] = {}
        self.requested_stops: Final[Mapping[UnitName, None]] = self._requested_stops
        """Instances that stop because of a stop request in the log, until their stop job has ended."""

    def _of(self, unit: UnitName) -> _Progress:
        return self._progress.get(unit) or self._progress.setdefault(unit, _Progress())

    def reconcile(self, unit: UnitName) -> None:
        """Open or close a unit's gate, and carry out its last request unless that was done already."""
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        instance, progress = self._life.instance(unit), self._of(unit)
        is_lacking = any(row.lacks.values()) and not row.is_left_alone
        is_stopped = row.desired is Desired.STOPPED or is_lacking
        handled = progress.handled
        if handled is None:
            handled = self._handled_earlier(row, seen, is_lacking=is_lacking)
        must_stop = is_stopped and row.revision > handled
        is_allowed = self._set_gate(instance, seen, is_closed=must_stop or instance.fault is not None)
        if view.may_act_on(unit) and not seen.is_unclear:
            progress.handled = handled
            self._update_stopped_by(unit, seen)
            self._retries.follow(unit)
            is_idle = self._life.advance(instance, self, Goal.LEAVE)
            if is_stopped and not must_stop and seen.is_up and not view.jobs.is_own_stop(unit):
                progress.started_by_hand = row.revision
            is_down = must_stop or is_lacking or (is_stopped and progress.started_by_hand != row.revision)
            is_held = progress.is_suspended or unit in view.errors  # a restart would leave it down
            may_start = is_allowed and not is_held and self._start_check.may_start(unit)
            if not self._start_pending(instance, seen, is_idle=is_idle, may_start=may_start):
                self._carry_out(instance, handled, is_stopped=is_down, may_start=may_start and is_idle)
            self._propagate_stop(unit, seen)
            if not (is_stopped or row.is_left_alone) and self._fails_node_check(unit):
                self.stop_until_allowed(unit)
            is_skipped = seen.was_skipped and (unit in self.pending or progress.is_start_late)
            is_undone = is_skipped or (
                seen.is_gone and row.is_recovered and not endings.is_batch(view, unit)
            )
            self.oneshot_results.reconcile(unit, is_handled=self.is_handled(unit) and not is_undone)
        self._save(unit)

    def _handled_earlier(self, row: Row, seen: LocalUnit, *, is_lacking: bool) -> int:
        """Return the revision up to which an earlier agent's work needs no repetition.

        A stop does, if a conflicting unit still waits for it.
        """
        is_running = row.desired is Desired.STOPPED and not seen.is_still
        if is_lacking or (is_running and self._start_check.has_conflict(row.unit)):
            return 0
        handled = min(row.revision, self._saved.run(row.unit).handled_revision)
        return handled - 1 if handled == row.revision and self._has_lost_result(row, seen) else handled

    def _has_lost_result(self, row: Row, seen: LocalUnit) -> bool:
        """Whether a dependent waits for a oneshot whose end the previous agent has not reported.

        The unit has to run again, because its state does not prove a success. A stop ends the hold.
        """
        view = self._view
        if not (seen.is_batch and seen.is_gone and row.is_wanted and view.observed(hold_of(row.unit)).is_up):
            return False
        if seen.has_failed or row.is_done_on(view.me) or row.is_left_alone or not row.is_recovered:
            return False
        users = view.state.edges.needed_by.get(row.unit, ())
        return any(view.state.providers.is_waiting(view.row(name)) for name in users)

    def _update_stopped_by(self, unit: UnitName, seen: LocalUnit) -> None:
        """Let an instance restart with its provider only if the provider's stop has ended its run."""
        progress = self._of(unit)
        if (cause := self._barriers.mirror_stops.take_stop_cause(unit)) is not None:
            self._barriers.note_stopped_by(unit, cause)
        if self._causes.is_followed(unit):  # the origin of a stop is known only after its job
            progress.is_stopped_by_hand = False
        elif seen.job == "stop" and self._causes.of(unit, Phase.RUNNING) is StopCause.USER:
            progress.is_stopped_by_hand = True
        if progress.is_stopped_by_hand and (seen.job == "stop" or (seen.is_down and not seen.job)):
            self._barriers.forget_stopped_by(unit)
        progress.is_stopped_by_hand = progress.is_stopped_by_hand and seen.job == "stop"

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

    # The gate

    def keep_gate(self, instance: Instance) -> None:
        """Do nothing: reconcile() sets the gate in every state."""

    def _set_gate(self, instance: Instance, seen: LocalUnit, *, is_closed: bool) -> bool:
        """Return whether the unit may run. The gate of one with Conflicts= opens for one run at a time."""
        view, unit, row = self._view, instance.unit, self._view.row(instance.unit)
        was_open = unit in view.open_gates
        is_running = was_open and not seen.is_gone and not seen.is_called
        # If an annotation limits the instances, even an automatic restart waits for a grant (rule 7.1).
        is_limited = view.specs[unit].is_placed or (
            seen.is_down and adoption.limit(row, view.state.nodes, view.state.specs) is not None
        )
        # PID 1 may have yet to start the enabled units.
        is_stopped_at_boot = view.is_booting and row.desired is Desired.STOPPED and seen.is_down
        is_open = is_allowed = (
            not (is_closed or is_limited or is_stopped_at_boot)
            and self._may_be_here(unit)
            and self._start_check.may_start(unit, is_running=is_running)
        )
        self._pending_claims.pop(unit, None)
        needs_claim = is_allowed and not is_running and is_contested(view, unit)
        if needs_claim:
            is_open = not seen.is_gone and has_claim(view, unit)
            if seen.is_called and not is_open:
                self._pending_claims[unit] = None
        self._follow_start(unit, seen, is_closing=was_open and not is_open)
        self._gates.set(unit, Grant(instance=0, node=view.me, epoch=EPOCH_NONE), is_open=is_open)
        if needs_claim and was_open and seen.is_gone and not seen.was_skipped:
            self._of(unit).is_start_late = True  # the next start job may exist and not be observed yet
        return is_allowed

    def note_closing(self, unit: UnitName) -> None:
        """Record that another component closes an instance's gate, which a start job may have asked for."""
        self._follow_start(unit, self._view.observed(unit), is_closing=True)

    def _follow_start(self, unit: UnitName, seen: LocalUnit, *, is_closing: bool) -> None:
        """Make a start pending if PID 1 skipped it because its gate closed again.

        The caller of that start has seen it succeed, so the agent must start the instance later.
        """
        progress, is_stale = self._of(unit), self._view.jobs.is_stale(unit)
        has_job = seen.job == "start" or self._view.jobs.is_being_started(unit)
        is_new = is_closing or progress.was_closed
        progress.was_closed = is_closing or (is_new and is_stale)
        if is_new and seen.is_down and has_job:
            progress.is_start_late = True
        elif progress.is_start_late and not (has_job or seen.is_unclear or is_stale):
            progress.is_start_late = False
            if seen.is_gone and seen.was_skipped:
                self.pending[unit] = None

    # Starts and stops

    def ended(self, instance: Instance, end: Release) -> None:
        """Make a start pending, unless a request or the return of a provider decides about the instance."""
        unit, row, progress = instance.unit, self._view.row(instance.unit), self._of(instance.unit)
        is_stopped = row.desired is Desired.STOPPED and progress.started_by_hand != row.revision
        is_requested = row.is_wanted and not self.is_handled(unit)
        is_held = unit in self._barriers.stopped_by or self._start_check.has_propagated_stop(unit)
        is_managed = row.spec is not None and row.spec.is_managed
        is_wanted = is_managed and not (is_stopped or is_requested or is_held or any(row.lacks.values()))
        # If it is recovering already, an earlier agent has counted this end.
        if is_wanted and not progress.is_recovering and self._retries.recovers(instance, end):
            self.pending[unit], progress.is_recovering = None, True
        self._life.renew(instance)

    def _start_pending(self, instance: Instance, seen: LocalUnit, *, is_idle: bool, may_start: bool) -> bool:
        """Carry out a pending start, and return whether that was done."""
        unit, row, progress = instance.unit, self._view.row(instance.unit), self._of(instance.unit)
        if unit not in self.pending:
            return False
        is_started = may_start and (seen.is_up or (seen.active == "activating" and seen.job == "start"))
        is_started = is_started and not self._view.jobs.is_own_stop(unit)
        is_requested = row.is_wanted and not self.is_handled(unit)
        if is_started or (progress.is_recovering and (is_requested or not seen.is_down)):
            self.forget(unit)  # that start replaces the pending one
            return False
        is_waiting = progress.is_recovering and (self._retries.is_pausing(unit) or row.is_left_alone)
        joins = (
            seen.is_down and seen.job == "start" and not instance.has_job
        )  # PID 1 may be about to skip it
        if is_waiting or not (may_start and (is_idle or joins)):
            return False
        instance.reset()
        if self._start(instance):
            del self.pending[unit]
            progress.is_recovering = False
        return instance.has_job

    def _carry_out(self, instance: Instance, handled: int, *, is_stopped: bool, may_start: bool) -> None:
        """Carry out a request that is newer than ``handled``, or follow a provider that has returned."""
        view, unit = self._view, instance.unit
        row, seen, progress = view.row(unit), view.observed(unit), self._of(unit)
        is_held = self._start_check.has_propagated_stop(unit)
        must_resume = unit in self._barriers.stopped_by and not is_held
        if (row.revision <= handled and not must_resume) or unit in view.stop_failed:
            return
        if is_stopped:
            self._stop(instance, seen, is_new=row.revision > handled)
        elif may_start and not is_held:
            if self._start(instance):
                progress.handled = row.revision
        elif view.jobs.is_own_stop(unit):
            return  # the stop job may not be observed yet
        elif seen.is_up or (seen.active == "activating" and seen.job == "start"):
            progress.handled = row.revision

    def _start(self, instance: Instance) -> bool:
        if self._life.start(instance, self._start_done):
            self._retries.begin(instance.unit)
            self._of(instance.unit).stopped_revision = 0
        return instance.has_job

    def _stop(self, instance: Instance, seen: LocalUnit, *, is_new: bool) -> None:
        view, unit = self._view, instance.unit
        row, progress = view.row(unit), self._of(unit)
        if seen.is_gone and view.may_be_starting(unit):
            self._gates.close(unit)  # a start may have passed the gate and not be observed yet
            return
        # Request a stop job even if the unit has one: the agent receives only its own jobs' results.
        if not seen.is_gone and not (seen.job == "stop" and view.is_shutting_down):
            instance.reset()
            if not self._life.stop_now(instance, self._stop_done):
                return
            if is_new and row.desired is Desired.STOPPED:
                self._requested_stops[unit] = None
        progress.handled = row.revision
        progress.was_closed = False  # a start job that this stop cancels would look skipped
        if is_new:  # otherwise a missing provider would queue the unit for ever
            view.outbox.enqueue([unit])
        self._barriers.forget_stopped_by(unit)
        self._life.clear_fault(instance)
        self.forget(unit)

    def _start_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        self.oneshot_results.job_done(unit, done.result)
        cause = self._causes.of(unit, Phase.QUEUED) if done.result == "canceled" else None
        if cause is not StopCause.DEPENDENCY and not self._must_repeat(unit, done.result):
            return
        if self._of(unit).started_by_hand == self._view.row(unit).revision:
            self.start_later(unit)  # the last request is a stop, which this start has followed
        else:
            self.reopen_request(unit)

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

    def stop_until_allowed(self, unit: UnitName) -> None:
        """Stop an instance that has no grant, for a ticket or a check. A per-node one starts again later."""
        self._gates.close(unit)
        if self._stops.is_due(unit) and not self._view.is_exclusive(unit):
            self.start_later(unit)
        self._stops.demand(unit)

    def suspend(self, unit: UnitName) -> None:
        """Stop an instance, and start it again after resume()."""
        self._of(unit).is_suspended = True
        self.start_later(unit)
        self._stops.demand(unit, is_ordered=False)

    def resume(self, unit: UnitName) -> None:
        """End the effect of suspend()."""
        self._of(unit).is_suspended = False
        self._view.outbox.enqueue([unit])

    def _propagate_stop(self, unit: UnitName, seen: LocalUnit) -> None:
        """Stop an instance when the log begins to record that it stopped with another unit.

        The other unit's stop barrier does not stop the instance if the other unit is ordered after it.
        """
        view, held, overridden = self._view, self._view.row(unit).stopped_with.items(), self._overridden
        if lasting := [item for item in overridden.pop(unit, ()) if item in held]:
            overridden[unit] = lasting
        cause, progress = view.stopped_with(unit), self._of(unit)
        if cause is not None and seen.is_gone and view.jobs.is_being_started(unit):
            return  # decide when that start is observed
        if cause is None or seen.is_gone or seen.job == "stop":
            progress.is_held = cause is not None
        elif not progress.is_held:
            progress.is_held = self._barriers.stop_with(unit, cause, self._stop_done) is not None
        elif self._is_started_despite(unit, seen, cause):
            overridden[unit], progress.is_held = list(held), False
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
        view, known, progress = self._view, self._saved.run(unit), self._of(unit)
        job = view.observed(unit).job
        is_starting = view.jobs.is_being_started(unit) and job != "start"
        is_unsure = is_starting or (view.jobs.is_being_stopped(unit) and job != "stop")
        handled = known.handled_revision if is_unsure or progress.handled is None else progress.handled
        was_held = isinstance(known, SavedPerNodeRun) and known.is_held
        record = SavedPerNodeRun(
            handled_revision=max(handled, 0),
            stopped_by=self._barriers.stopped_by.get(unit) or (known.stopped_by if is_starting else None),
            is_start_pending=unit in self.pending or (known.is_start_pending and is_starting),
            is_started_by_hand=progress.started_by_hand == view.row(unit).revision,
            overridden=tuple(self._overridden.get(unit, ())),
            is_held=was_held if is_unsure else progress.is_held,
            stopped_revision=progress.stopped_revision,
            is_recovering=progress.is_recovering,
        )
        self._saved.save(unit, record)

    def save_stopped_by(self, unit: UnitName) -> None:
        """Save why an instance is down, without reconcile(). A barrier needs no current state to stop it."""
        view, cause = self._view, self._barriers.stopped_by.get(unit)
        if cause and unit in view.specs and not (view.is_exclusive(unit) or view.is_floating(unit)):
            self._saved.save(unit, replace(self._saved.run(unit), stopped_by=cause))

    # Queries and notifications from other components

    def note_stop(self, unit: UnitName, *, is_by_hand: bool) -> None:
        """Record whether the latest stop of an instance is an administrator's."""
        self._of(unit).stopped_revision = self._view.row(unit).revision if is_by_hand else 0
        if is_by_hand:
            self._life.restarts.forget(unit)  # the stop job may end before it is observed
            # The hold's verdict stands even if a provider's barrier adds its own request to the job.
            self._of(unit).is_stopped_by_hand |= self._view.observed(hold_of(unit)).active == "deactivating"
        self._view.outbox.enqueue([unit])

    def stopped_revision(self, unit: UnitName) -> int:
        """Return ``JobNote.stopped_revision``. An active hold shows that the instance has run since."""
        view, row, progress = self._view, self._view.row(unit), self._progress.get(unit)
        if not row.is_wanted or progress is None or progress.stopped_revision != row.revision:
            return 0
        is_down = view.observed(unit).is_gone and not view.observed(hold_of(unit)).is_up
        return row.revision if is_down and not self.is_pending(unit) else 0

    def claims_reported(self) -> None:
        """Forget the pending claims, which the reporter has queued for the log."""
        self._pending_claims.clear()

    def _handled(self, unit: UnitName) -> int | None:
        return self._progress[unit].handled if unit in self._progress else None

    def has_fault(self, unit: UnitName) -> bool:
        """Whether an instance is being stopped as failed."""
        return self._life.has_fault(unit)

    def is_handled(self, unit: UnitName) -> bool:
        """Whether this node has carried out the last request for a per-node unit."""
        return (handled := self._handled(unit)) is not None and handled >= self._view.row(unit).revision

    def is_pending(self, unit: UnitName) -> bool:
        """Whether this node's instance will be started as soon as possible, without another request."""
        row, handled = self._view.row(unit), self._handled(unit)
        handled = self._saved.run(unit).handled_revision if handled is None else handled
        is_unhandled = row.is_wanted and handled < row.revision
        is_intended = is_unhandled or unit in self.pending or unit in self._barriers.stopped_by
        return is_intended and self._may_be_here(unit)

    def is_waiting(self, unit: UnitName) -> bool:
        """Return ``Observation.is_waiting``: whether a follower may be placed here before the unit is up.

        The result does not depend on whether the follower is up, or the two would stop each other in turn.
        """
        view, seen = self._view, self._view.observed(unit)
        if view.is_ready(unit) or not starts_after_follower(view, unit):
            return False
        if self._retries.is_pausing(unit) or self._causes.awaited_provider(unit) is not None:
            return False
        is_starting = seen.is_called or view.jobs.is_being_started(unit) or unit in view.unproven
        return self.is_pending(unit) or (is_starting and self._may_be_here(unit))

    def cancel(self, unit: UnitName) -> None:
        """Cancel the pending start of an instance, and count the last start request as carried out."""
        self._barriers.forget_stopped_by(unit)
        self.forget(unit)
        if (instance := self._life.find(unit)) is not None:
            self._life.clear_fault(instance)
        self.note_stop(unit, is_by_hand=True)
        if self._view.row(unit).is_wanted:
            self._of(unit).handled = self._view.row(unit).revision

    def start_later(self, unit: UnitName) -> None:
        """Have a unit started as soon as it may. PID 1 may have skipped it during the boot."""
        self.pending[unit], self._of(unit).is_recovering = None, False
        self._saved.save(unit, replace(self._saved.run(unit), is_start_pending=True))

    def forget(self, unit: UnitName) -> None:
        """Drop the pending start, because the unit has received a grant or a stop request."""
        self.pending.pop(unit, None)
        if (progress := self._progress.get(unit)) is not None:
            progress.is_recovering = progress.is_start_late = False

    def job_dropped(self, unit: UnitName) -> None:
        """Record that PID 1 dropped a start job, which therefore will never reach the gate."""
        if (progress := self._progress.get(unit)) is not None:
            progress.is_start_late = False

    def reopen_request(self, unit: UnitName) -> None:
        """Reopen the last request, because a job may have had no effect on the unit."""
        if (progress := self._progress.get(unit)) is not None:
            progress.started_by_hand = None
            progress.handled = None if progress.handled is None else self._view.row(unit).revision - 1
