# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects the stop of an inactive unit whose start is pending on this node (docs/safety.md, 6.1 and 6.4).

An inactive unit has no active hold, so its stop job causes no call to the agent, and the cluster would start
the unit later in spite of the stop. While the start is pending, the agent therefore keeps the unit's
*pending target* (synod-pending@) active. That target is PartOf= the unit, so a stop job for the unit stops
the target too. A stopped target therefore shows that a user has stopped the unit, even to the next agent.

An exclusive unit that has no node, or whose nodes are being tried in turn, is pending on every node.

Two rules keep the cluster's own jobs from being taken for a user's stop:

1. A target has a saved state only if it was active and no job of the cluster has affected it since.
2. If that is uncertain, the agent assumes that there was no stop. It removes the saved state and starts the
   target again.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import NO_PENDING_TARGET, SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.units.controllers import Controllers
from synod.model.rows import Row
from synod.model.saved_state import SavedPendingTarget
from synod.model.unit_state import pending_of

WAIT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The delay before the target is started for a unit that has not run here. Most starts end sooner."""


def is_unplaced(row: Row) -> bool:
    """Whether an exclusive unit should run and has no grant, or only one for another attempt.

    A pre-existing instance needs no grant. The stop of a surplus one must not stop the others.
    """
    is_missing = not row.found and (not row.grants or _is_retried(row))
    return row.is_wanted and not row.is_per_node and is_missing


def _is_retried(row: Row) -> bool:
    """Whether a unit is not up, and its failures have ruled out a node."""
    counts = row.fail_counts.items()
    return any(one.retries or row.is_given_up_on(node) for node, one in counts) and not row.is_seen_up


class PendingStarts:
    """The units of this node that the cluster will start when it can."""

    def __init__(
        self,
        view: NodeView,
        barriers: StopBarriers,
        causes: StopCauses,
        controllers: Controllers,
        proposals: Proposals,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._barriers = barriers
        self._causes = causes
        self._controllers = controllers
        self._proposals = proposals
        self._saved = saved
        self._start_at: dict[UnitName, Usec] = {}
        """When the target of each waiting unit will be started, the earliest first."""
        self._starting: dict[UnitName, SavedPendingTarget] = {}
        """Targets that are being started, with the state to save when they are active."""
        self._failed: dict[UnitName, None] = {}
        """The units in ``_start_at`` whose target failed to start."""
        self._stopping: dict[UnitName, None] = {}
        self._user_stops: dict[UnitName, bool] = {}
        """Detected stops of exclusive units, and whether each stop request has been proposed."""
        controllers.exclusive.defer_starts_of(self._user_stops)

    @property
    def deadline(self) -> Usec | None:
        """When the next target is to be started."""
        return next(iter(self._start_at.values()), None)

    def tick(self) -> None:
        """Start the targets of the units that still wait."""
        while (first := self.deadline) is not None and first <= self._view.now:
            unit = next(iter(self._start_at))
            self._start_target(unit, self._expected(unit))

    def note(self, units: Iterable[UnitName]) -> None:
        """Apply rule 1 to all queued units. A job of the cluster may end before a postponed unit's turn."""
        for unit in units if self._view.are_units_read else ():
            if unit in self._starting or self._saved.pending_target(unit).is_active:
                self._forget_if_touched(unit)

    def reconcile(self, units: Iterable[UnitName]) -> None:
        """Detect stops before the controller starts these units, and start or stop their targets."""
        for unit in units if self._view.are_units_read else ():
            if unit not in self._user_stops and not self._can_skip(unit):
                self._reconcile_unit(unit)

    def _can_skip(self, unit: UnitName) -> bool:
        """Whether a unit has no target and needs none now. That is the common case during a start."""
        view, target = self._view, pending_of(unit)
        if unit in self._starting or self._has_run(unit) or target in view.live_units:
            return False
        if self._saved.pending_target(unit).is_active:
            return False
        is_known = unit in self._start_at or unit in view.live_units
        is_elsewhere = view.is_exclusive(unit) and view.grant(unit) is None
        return is_known or (is_elsewhere and not is_unplaced(view.row(unit)))

    def _has_run(self, unit: UnitName) -> bool:
        """Whether a unit waits after a stop or a failure, so that its target is due at once."""
        if unit in self._barriers.stopped_by or self._controllers.per_node.recovery.is_pausing(unit):
            return True
        return self._view.grant(unit) is None and _is_retried(self._view.row(unit))

    def _reconcile_unit(self, unit: UnitName) -> None:
        view, target = self._view, pending_of(unit)
        is_kept = self._is_at_its_gate(unit)
        self._forget_if_touched(unit)
        has_target = self._saved.pending_target(unit).is_active
        if has_target and view.observed(target).is_gone:
            self._note_stop(unit)
        elif view.is_current and not (has_target and is_kept):
            self._follow(unit, self._expected(unit))

    def _forget_if_touched(self, unit: UnitName) -> None:
        is_proposed = self._proposals.proposed_state(unit) is not None
        if is_proposed or not (self._is_untouched(unit) or self._is_at_its_gate(unit)):
            self._forget(unit)

    def job_dropped(self, unit: UnitName) -> None:
        """Record that a start job was canceled. The agent may not have observed that job."""
        if self._causes.of(unit, Phase.PENDING) is not StopCause.USER:
            self._forget(unit)

    def _is_at_its_gate(self, unit: UnitName) -> bool:
        """Whether a user's start waits at the gate and has not changed the unit's revision.

        The target is kept in that case. If the start had added an entry, cancel.py would revert it on a
        stop.
        """
        view, seen = self._view, self._view.observed(unit)
        is_waiting = seen.is_down and seen.job == "start" and unit not in view.open_gates
        is_same = self._saved.pending_target(unit).revision == view.row(unit).revision
        return is_waiting and is_same and self._causes.of(unit, Phase.PENDING) is StopCause.USER

    def _forget(self, unit: UnitName) -> None:
        """Ignore the state of a unit's target: a job that was not a user's stop may have reached it."""
        if unit not in self._user_stops:
            self._starting.pop(unit, None)
            self._saved.save(unit, NO_PENDING_TARGET)

    def _is_untouched(self, unit: UnitName) -> bool:
        """Whether a unit is down, and has no job except a user's stop."""
        view, seen = self._view, self._view.observed(unit)
        is_idle = seen.is_unclear or (seen.is_down and seen.job in ("", "stop"))
        return is_idle and unit in view.specs and seen.load != "masked" and not view.jobs.is_own_stop(unit)

    def _expected(self, unit: UnitName) -> SavedPendingTarget:
        """Return the revision and the grant for which a unit waits here, or NO_PENDING_TARGET.

        There is no target for a unit that must stop because the lease is expiring. Another node may have
        taken the unit over, and a stop on this node must not stop it there.
        """
        view = self._view
        if not self._is_untouched(unit) or view.is_shutting_down or view.is_leaving or not view.is_current:
            return NO_PENDING_TARGET
        row, grant = view.row(unit), view.grant(unit)
        is_pending = self._controllers.of(unit).is_pending(unit) or (grant is None and is_unplaced(row))
        # With hundreds of jobs, PID 1 may receive the agent's start job much later.
        if not is_pending or view.jobs.is_being_started(unit):
            return NO_PENDING_TARGET
        epoch = grant.epoch if grant is not None else EPOCH_NONE
        return SavedPendingTarget(is_active=True, revision=row.revision, epoch=epoch)

    def _follow(self, unit: UnitName, expected: SavedPendingTarget) -> None:
        view, target = self._view, pending_of(unit)
        is_due = self._has_run(unit) or view.observed(target).is_up
        if expected != self._starting.get(unit, self._saved.pending_target(unit)):
            self._forget(unit)
        if expected == NO_PENDING_TARGET:
            self._start_at.pop(unit, None)
            self._failed.pop(unit, None)
            self._stop_target(unit)
        elif unit in self._starting:
            if not view.jobs.is_being_started(target):
                self._note_started(unit)
        elif self._saved.pending_target(unit).is_active or unit in self._failed:
            pass
        elif is_due and not self._proposals.proposed_state(unit):
            # Not while a proposal is pending: every reconcile then forgets the target, and each start job
            # would cause another reconcile.
            self._start_target(unit, expected)
        else:
            self._start_at.setdefault(unit, Usec(view.now + WAIT_USEC))

    def _start_target(self, unit: UnitName, expected: SavedPendingTarget) -> None:
        self._start_at.pop(unit, None)
        self._failed.pop(unit, None)
        if expected != NO_PENDING_TARGET:
            self._starting[unit] = expected
            self._stopping.pop(unit, None)
            self._view.jobs.run("start", pending_of(unit))

    def _note_started(self, unit: UnitName) -> None:
        expected, target = self._starting.pop(unit), self._view.observed(pending_of(unit))
        if target.is_up:
            self._saved.save(unit, expected)
        else:
            self._start_at[unit], self._failed[unit] = Usec(self._view.now + WAIT_USEC), None

    def _stop_target(self, unit: UnitName) -> None:
        """Stop a target that is no longer needed, unless the unit is being started."""
        target = self._view.observed(pending_of(unit))
        if not target.is_up:
            self._stopping.pop(unit, None)
        elif unit not in self._stopping and not self._view.jobs.is_being_started(unit):
            self._stopping[unit] = None
            self._view.jobs.run("stop", target.unit)

    def _note_stop(self, unit: UnitName) -> None:
        if self._view.is_exclusive(unit):
            self._user_stops[unit] = False
            self._causes.recheck(pending_of(unit))
        elif self._view.is_current:
            if self._saved.pending_target(unit).revision == self._view.row(unit).revision:
                self._controllers.per_node.cancel(unit)
                self._causes.read_origin(pending_of(unit))  # a local cause brings the instance back
            self._forget(unit)

    def take_ended(self) -> Iterator[tuple[UnitName, int]]:
        """Yield each unit that a user has stopped, once, with its revision.

        The caller proposes the stop request, and calls finish_stop() when the proposal has ended.
        """
        view = self._view
        for unit in [unit for unit, is_proposed in self._user_stops.items() if not is_proposed]:
            seen, was = view.observed(unit), self._saved.pending_target(unit)
            is_stopping = seen.job == "stop" or view.jobs.is_own_stop(unit)
            cause = self._causes.rechecked(pending_of(unit))
            if cause is None or not view.is_current or seen.is_unclear or is_stopping:
                continue
            # A unit that had no grant here may have got one since, on any node.
            row = view.row(unit)
            is_open = was.epoch == EPOCH_NONE and row.is_wanted and row.revision == was.revision
            is_same = is_open or self._expected(unit).epoch == was.epoch != EPOCH_NONE
            if is_same and cause is StopCause.USER:
                self._user_stops[unit] = True
                yield unit, was.revision
            else:
                self.finish_stop(unit)

    def finish_stop(self, unit: UnitName) -> None:
        """Record that a detected stop needs no further action."""
        del self._user_stops[unit]
        self._forget(unit)
        self._view.outbox.enqueue([unit])
