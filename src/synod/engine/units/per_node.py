# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's instances of what runs everywhere (Instances=all), for which no grant is needed.

Each word of the log is carried out once. What an administrator does to one instance after that stands.
A memo tells the next agent how far that has got: a word may come, or a provider return, while there is none.

Upholds= of what runs everywhere: each node starts its own instance again, however that has ended.

The log does so for a unit with grants (model.recovery), by the same limits. An end that no agent sees
starts nothing: a new agent could not tell it from one after which the last agent has given up.

Starts of this node's instances (Instances=all) that went well and have left nothing active.

Those of a command (Type=oneshot), and those that a condition skips. No state shows that, and no grant is
given back with the news; but what requires the unit waits for it. An end that no agent sees is no deed.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.conflicts import has_claim, is_contested
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.events import JobDone
from synod.engine.units.gates import Gates
from synod.model import adoption
from synod.model.commands import Desired, OneshotResult
from synod.model.rows import Grant, barred
from synod.model.saved_state import SavedPerNodeRun
from synod.model.spec import Reaction, UnitSpec
from synod.model.transaction import Transaction
from synod.model.unit_state import UP_STATES, LocalUnit


@dataclass(slots=True)
class _Record:
    """What has become of an instance since the last word on its unit."""

    revision: int
    has_run: bool = False
    is_stopped: bool = False
    """Whether that run has had a stop job, so that its end is no setback."""
    fail_counts: int = 0
    """How often it has failed or finished."""
    forget_at: int = 0
    """When those are forgotten (FailureExpireSec=)."""


class UpheldInstances:
    """Follows the instances that another unit may uphold."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._records: dict[UnitName, _Record] = {}

    def reconcile(self, unit: UnitName) -> bool:
        """Follow an instance; return True, once, when it has ended and is to be started again."""
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        if row.spec is None or unit not in view.state.edges.upheld_by:
            self._records.pop(unit, None)
            return False
        record = self._records.setdefault(unit, _Record(row.revision))
        if record.revision != row.revision:
            record.revision, record.fail_counts = row.revision, 0
        if not seen.is_gone or view.jobs.is_being_started(unit):
            record.has_run = record.has_run or not seen.is_down or view.jobs.is_being_started(unit)
            record.is_stopped = seen.job == "stop" or (record.is_stopped and not seen.job and not seen.is_up)
            return False
        has_ended, is_stopped = record.has_run and not seen.was_skipped, record.is_stopped
        record.has_run = record.is_stopped = False
        if not has_ended or not self._is_upheld(unit):
            return False
        return is_stopped or self._may_try_again(record, row.spec, has_failed=seen.has_failed)

    def _is_upheld(self, unit: UnitName) -> bool:
        state = self._view.state
        is_stopped = self._view.row(unit).desired is Desired.STOPPED
        return not is_stopped and Transaction(state.rows, state.edges, state.applied).is_upheld(unit)

    def _may_try_again(self, record: _Record, spec: UnitSpec, *, has_failed: bool) -> bool:
        """Count a setback; return whether FailureLimit= and OnUnitFailure= allow another start."""
        record.fail_counts = record.fail_counts + 1 if self._view.now < record.forget_at else 1
        record.forget_at = self._view.now + spec.failure_expire_usec
        is_a_case = not has_failed or spec.when_failed is Reaction.RECOVER
        return is_a_case and record.fail_counts < spec.failure_limit


class OneshotResults:
    """Follows each start to its end."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._begun: dict[UnitName, bool] = {}
        """Starts under way, and whether PID 1 has said of each that it went well."""
        self._done: dict[UnitName, OneshotResult] = {}

    def job_done(self, unit: UnitName, result: str) -> None:
        """Note the end of a start that this node has asked for."""
        if result == "done":
            self._begun[unit] = True
        else:
            self._begun.pop(unit, None)

    def reconcile(self, unit: UnitName, *, is_heeded: bool) -> None:
        """Take news of a unit; ``is_heeded``: no start is left to make for the last word on it."""
        view, seen = self._view, self._view.observed(unit)
        if seen.active in UP_STATES:
            self._begun.pop(unit, None)
            self._done.pop(unit, None)
        elif seen.job == "start" or view.jobs.is_being_started(unit):
            self._begun[unit] = False
        elif seen.is_gone:
            went_well = self._begun.pop(unit, None)
            was_skipped = bool(went_well) and seen.was_skipped  # else it may be of an earlier start
            if seen.has_failed and not seen.was_skipped:
                self._done.pop(unit, None)
            elif went_well is not None and is_heeded and (seen.has_worked or was_skipped):
                self._done[unit] = OneshotResult(revision=view.row(unit).revision, was_skipped=was_skipped)

    def untold(self, unit: UnitName) -> OneshotResult | None:
        """Return what was done for the last word on a unit, unless the log knows it."""
        oneshot_result, row = self._done.get(unit), self._view.row(unit)
        is_news = (
            oneshot_result is not None
            and oneshot_result.revision == row.revision
            and self._view.observed(unit).is_gone
        )
        return oneshot_result if is_news and not row.is_done_on(self._view.me) else None


class PerNodeController:
    """The keeper's part for units without grants."""

    def __init__(
        self,
        view: NodeView,
        gates: Gates,
        barriers: StopBarriers,
        start_check: StartCheck,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._gates = gates
        self._barriers = barriers
        self._start_check = start_check
        self._saved = saved
        self._upheld = UpheldInstances(view)
        self.oneshot_results: Final = OneshotResults(view)
        self._desired: dict[UnitName, int] = {}
        """Revision of the last wish carried out."""
        self.owed: Final = {unit: None for unit, run in saved.runs.items() if run.is_start_pending}
        """Starts that PID 1 has skipped at a closed gate: in the boot, or when it closed before them. And
        those that Upholds= asks for.
        """
        self._dismissed: dict[UnitName, None] = {}
        """Instances that are going down by somebody's stop, which came before any of the cluster's."""
        self._shut_out: dict[UnitName, None] = {}
        """Starts before which the gate was closed again, and that have not got to it yet."""
        self._closed: dict[UnitName, None] = {}
        """Units whose gate was closed, until they have been read: news of a start are put off."""
        runs = [(unit, run) for unit, run in saved.runs.items() if isinstance(run, SavedPerNodeRun)]
        self._held = {unit: run.is_held for unit, run in runs}
        """Whether the log held each at the last look."""
        self._by_hand = {unit: run.handled_revision for unit, run in runs if run.is_started_by_hand}
        """Instances that somebody has started since a word that they are to stop, with its revision."""
        self._overridden = {unit: list(run.overridden) for unit, run in runs if run.overridden}
        view.share_overridden(self._overridden)
        self._pending_claims: Final[dict[UnitName, None]] = {}
        self.pending_claims: Final[Mapping[UnitName, None]] = self._pending_claims
        """Instances with Conflicts= whose start only waits for the log to record them as activating."""
        self._requested_stops: Final[dict[UnitName, None]] = {}
        self.requested_stops: Final[Mapping[UnitName, None]] = self._requested_stops
        """Instances that stop because of a stop request in the log, until their stop job has ended."""

    def reconcile(self, unit: UnitName) -> None:
        """Set the gate of a unit, and carry out the last word on it if that is still to do."""
        row, seen = self._view.row(unit), self._view.observed(unit)
        may_be_here = self._may_be_here(unit)
        is_running = unit in self._view.open_gates and not seen.is_gone and not seen.is_called
        is_lacking = any(row.lacks.values()) and not row.is_left_alone
        is_stopped = row.desired is Desired.STOPPED or is_lacking
        # What an earlier agent of this boot has seen to is not done twice; a rival waits for the rest.
        is_news = is_lacking or (is_stopped and not seen.is_still and self._start_check.has_conflict(unit))
        inherited = 0 if is_news else min(row.revision, self._saved.run(unit).handled_revision)
        handled = self._desired.get(unit, inherited)
        is_going = is_stopped and row.revision > handled
        is_open = may_be_here and not is_going and self._start_check.may_start(unit, is_running=is_running)
        own = self._view.specs[unit]
        if own.is_exclusive or (seen.is_down and self._is_limited_elsewhere(unit)):
            # With a number in this node's own annotation even an automatic restart waits for a grant.
            is_open = False
        self._set_gate(unit, seen, is_open=is_open, is_running=is_running)
        if self._view.is_current and not seen.is_unclear:
            self._mend_pause(unit, seen)
            self._uphold(unit)
            may_start = is_open and self._start_check.may_start(unit)
            if is_stopped and not is_going and seen.is_up and not self._view.jobs.is_own_stop(unit):
                self._by_hand[unit] = row.revision
            is_meant = is_lacking or (is_stopped and self._by_hand.get(unit) != row.revision)
            self._carry_out(unit, handled, is_stopped=is_meant or is_going, may_start=may_start)
            self._go_along(unit, seen)
            is_owed = unit in self.owed or unit in self._shut_out  # then it was skipped at its gate
            self.oneshot_results.reconcile(
                unit, is_heeded=self.has_seen_to(unit) and not (is_owed and seen.was_skipped)
            )
        self._remember(unit)

    def _mend_pause(self, unit: UnitName, seen: LocalUnit) -> None:
        """Have an instance come back with a provider if that has ended its run, and only then."""
        if (cause := self._barriers.mirror_stops.take_stop_cause(unit)) is not None:
            self._barriers.note_stopped_by(unit, cause)
        is_ours = self._view.jobs.is_own_stop(unit)
        if seen.job == "stop" and not is_ours and not self._start_check.is_stopped_by_a_dependency(unit):
            self._dismissed[unit] = None
        if unit in self._dismissed and (seen.job == "stop" or (seen.is_down and not seen.job)):
            self._barriers.forget_stopped_by(unit)
        if seen.job != "stop":
            self._dismissed.pop(unit, None)

    def _may_be_here(self, unit: UnitName) -> bool:
        spec, here = self._view.spec(unit), self._view.state.nodes.get(self._view.me)
        return bool(spec and here and not barred(spec, here) and self._view.is_current)

    def _set_gate(self, unit: UnitName, seen: LocalUnit, *, is_open: bool, is_running: bool) -> None:
        """Open or close a gate; that of a unit with rivals opens for one run at a time."""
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
            self._shut_out[unit] = None  # the next start may be there, and not have shown yet

    def _follow_start(self, unit: UnitName, seen: LocalUnit, *, is_closing: bool) -> None:
        """Owe a start that was let through and then skipped: who asked for it was told that it went well."""
        has_job = seen.job == "start" or self._view.jobs.is_being_started(unit)
        if is_closing:
            self._closed[unit] = None
        is_new = unit in self._closed
        if is_new and not is_closing and not self._view.jobs.is_stale(unit):
            del self._closed[unit]
        if is_new and seen.is_down and has_job:
            self._shut_out[unit] = None
        elif unit in self._shut_out and not has_job and not seen.is_unclear:
            if self._view.jobs.is_stale(unit):
                return
            del self._shut_out[unit]
            if seen.is_gone and seen.was_skipped:
                self.owed[unit] = None

    def _uphold(self, unit: UnitName) -> None:
        """Owe a start for Upholds=, unless the unit has gone down with another one: it returns with that."""
        if (
            self._upheld.reconcile(unit)
            and unit not in self._barriers.stopped_by
            and not self._start_check.has_propagated_stop(unit)
        ):
            self.owed[unit] = None

    def _carry_out(self, unit: UnitName, handled: int, *, is_stopped: bool, may_start: bool) -> None:
        """Do what was said after the revision ``handled``, or is left from the boot or a barrier."""
        row, seen = self._view.row(unit), self._view.observed(unit)
        if unit in self.owed and may_start:
            del self.owed[unit]
            self._view.jobs.run("start", unit, self._start_done)
            return
        is_paused = unit in self._barriers.stopped_by and not self._start_check.has_propagated_stop(unit)
        self._desired.setdefault(unit, handled)
        if (row.revision <= handled and not is_paused) or unit in self._view.stop_failed:
            return
        if is_stopped and seen.is_gone and self._view.may_be_starting(unit):
            self._gates.close(unit)  # a start may have passed that has not shown yet
        elif is_stopped:
            self._desired[unit] = row.revision
            self._view.outbox.enqueue([unit])
            self._barriers.forget_stopped_by(unit)
            self.forget(unit)
            # Also beside somebody's stop job: only of its own does this node hear whether it fails.
            if not seen.is_gone and not (seen.job == "stop" and self._view.is_shutting_down):
                self._stop(unit, is_said=row.desired is Desired.STOPPED and row.revision > handled)
        elif may_start and seen.is_gone and not self._start_check.has_propagated_stop(unit):
            self._desired[unit] = row.revision
            self._barriers.forget_stopped_by(unit)
            self._view.jobs.run("start", unit, self._start_done)
        elif self._view.jobs.is_own_stop(unit):
            return  # its job may not have shown yet
        elif seen.is_up or (seen.active == "activating" and seen.job == "start"):
            self._desired[unit] = row.revision

    def _stop(self, unit: UnitName, *, is_said: bool) -> None:
        self._view.jobs.stop(unit, self._stop_done)
        if is_said:
            self._requested_stops[unit] = None

    def _go_along(self, unit: UnitName, seen: LocalUnit) -> None:
        """Stop a unit when the log begins to hold it: no barrier does, if the other one comes after it."""
        view, held, overruled = self._view, self._view.row(unit).stopped_with.items(), self._overridden
        if lasting := [item for item in overruled.pop(unit, ()) if item in held]:
            overruled[unit] = lasting
        cause = view.stopped_with(unit)
        if cause is not None and seen.is_gone and view.jobs.is_being_started(unit):
            return  # it is news when that start has shown
        is_news, self._held[unit] = not self._held.get(unit), cause is not None
        if cause is None or seen.is_gone or seen.job == "stop":
            return
        if is_news:
            self._barriers.note_stopped_by(unit, cause)
            view.jobs.stop(unit, self._stop_done)
        elif self._is_started_without(unit, seen, cause):
            overruled[unit], self._held[unit] = list(held), False
            self._barriers.forget_stopped_by(unit)

    def _is_started_without(self, unit: UnitName, seen: LocalUnit, cause: UnitName) -> bool:
        """Whether somebody has started what is held; until the cause is down it may be an old run."""
        view = self._view
        is_new = seen.is_down or (seen.is_up and unit not in self._barriers.stopped_by)
        is_ours = view.jobs.is_own_stop(unit) or view.jobs.is_being_started(unit)
        is_over = not view.row(cause).grants and not view.row(cause).is_seen_alive
        return is_new and (seen.is_up or seen.is_called) and is_over and not is_ours

    def _remember(self, unit: UnitName) -> None:
        """Bring the memo up to date, but for a job that PID 1 may not have yet: that ends with the agent."""
        view, known = self._view, self._saved.run(unit)
        job = view.observed(unit).job
        is_starting = view.jobs.is_being_started(unit) and job != "start"
        is_unsure = is_starting or (view.jobs.is_being_stopped(unit) and job != "stop")
        handled = known.handled_revision
        was_held = isinstance(known, SavedPerNodeRun) and known.is_held
        record = SavedPerNodeRun(
            handled_revision=handled if is_unsure else max(self._desired.get(unit, handled), 0),
            stopped_by=self._barriers.stopped_by.get(unit) or (known.stopped_by if is_starting else None),
            is_start_pending=unit in self.owed or (known.is_start_pending and is_starting),
            is_started_by_hand=self._by_hand.get(unit) == view.row(unit).revision,
            overridden=tuple(self._overridden.get(unit, ())),
            is_held=was_held if is_unsure else self._held.get(unit, False),
        )
        self._saved.save(unit, record)

    def claims_reported(self) -> None:
        """Forget the pending claims, which the reporter has queued for the log."""
        self._pending_claims.clear()

    def has_seen_to(self, unit: UnitName) -> bool:
        """Whether the last word on a unit that runs everywhere was carried out here."""
        return unit in self._desired and self._desired[unit] >= self._view.row(unit).revision

    def is_pending(self, unit: UnitName) -> bool:
        """Whether this node's instance will be started as soon as it can be, without a further word."""
        row = self._view.row(unit)
        handled = self._desired.get(unit, self._saved.run(unit).handled_revision)
        is_unheeded = row.is_wanted and handled < row.revision
        is_meant = is_unheeded or unit in self.owed or unit in self._barriers.stopped_by
        return is_meant and self._may_be_here(unit)

    def cancel(self, unit: UnitName) -> None:
        """Take the stop of an instance that was due for the last word here."""
        self._barriers.forget_stopped_by(unit)
        self.forget(unit)
        if self._view.row(unit).is_wanted:
            self._desired[unit] = self._view.row(unit).revision

    def _is_limited_elsewhere(self, unit: UnitName) -> bool:
        """Whether a node that annotates the unit anew allows a number of copies only (safety rule 7.1)."""
        state = self._view.state
        return adoption.limit(self._view.row(unit), state.nodes, state.specs) is not None

    def wanted_at_boot(self, unit: UnitName) -> None:
        """Remember that PID 1 wanted a unit before the cluster could answer."""
        self.owed[unit] = None
        self._saved.save(unit, replace(self._saved.run(unit), is_start_pending=True))

    def forget(self, unit: UnitName) -> None:
        """Owe no start any more: a grant has come for the unit, or the word that it is to stop."""
        self.owed.pop(unit, None)
        self._shut_out.pop(unit, None)

    def job_dropped(self, unit: UnitName) -> None:
        """Note that a start will never get to the gate."""
        self._shut_out.pop(unit, None)

    def resists(self, unit: UnitName) -> None:
        """Note that a unit may run on after a stop job: what was wanted of it is not done yet."""
        self._by_hand.pop(unit, None)
        if unit in self._desired:
            self._desired[unit] = self._view.row(unit).revision - 1

    def _start_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        self.oneshot_results.job_done(unit, done.result)
        is_canceled_by_provider = done.result == "canceled" and self._start_check.stops_with_provider(unit)
        if is_canceled_by_provider or self._must_repeat(unit, done.result):
            self.resists(unit)

    def _stop_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        self._requested_stops.pop(unit, None)
        if self._must_repeat(unit, done.result):
            self.resists(unit)

    def _must_repeat(self, unit: UnitName, result: str) -> bool:
        """Whether a job with this result may have had no effect, so that the request is still open."""
        has_failed = result in ("failed", "timeout") and self._view.observed(unit).is_up
        # A start that replaced the stop job would count as a later request, but not without the ticket.
        lacks_ticket = result == "canceled" and any(self._view.row(unit).lacks.values())
        return result == "unknown" or has_failed or lacks_ticket
