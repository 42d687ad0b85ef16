# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects the stop of an inactive unit whose start is pending on this node (docs/safety.md, 6.1 and 6.4).

An inactive unit has no active hold, so its stop job causes no call to the agent, and the cluster would start
the unit later in spite of the stop. While the start is pending, the agent therefore keeps the unit's
*pending target* (synod-pending@) active. That target is PartOf= the unit, so a stop job for the unit stops
the target too. A stopped target therefore shows that a user has stopped the unit, even to the next agent.

An exclusive or floating unit is pending on every node while it has none, or its nodes are tried in turn.

Two rules keep the cluster's own jobs from being taken for a user's stop:

1. A target has a saved state only if it was active and no job of the cluster has affected it since.
2. If that is uncertain, the agent assumes that there was no stop. It removes the saved state and starts the
   target again.

JobRemoved cannot replace the target, because a try-restart sends that signal too.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import NO_PENDING_TARGET, SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.jobs.intents import Intents, Sign, is_retried, is_unplaced
from synod.engine.units.controllers import Controllers
from synod.engine.units.retries import Retries
from synod.model.saved_state import SavedPendingTarget
from synod.model.unit_state import pending_of

WAIT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The delay before the target is started for a unit that has not run here. Most starts end sooner."""


class PendingStarts:
    """The units of this node that the cluster will start when it can."""

    def __init__(
        self,
        view: NodeView,
        barriers: StopBarriers,
        causes: StopCauses,
        controllers: Controllers,
        retries: Retries,
        intents: Intents,
        proposals: Proposals,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._barriers = barriers
        self._causes = causes
        self._controllers = controllers
        self._retries = retries
        self._intents = intents
        self._proposals = proposals
        self._saved = saved
        self._starting: dict[UnitName, SavedPendingTarget] = {}
        """Targets that are being started, with the state to save when they are active."""
        self._failed: dict[UnitName, None] = {}
        """The units whose target has failed to start, and waits for its timer."""
        self._stopping: dict[UnitName, None] = {}
        self._suspected: dict[UnitName, None] = {}
        """The units whose target has stopped, until the intent has ended."""

    def note(self, units: Iterable[UnitName]) -> None:
        """Apply rule 1 to all queued units. A job of the cluster may end before a postponed unit's turn."""
        for unit in units if self._view.are_units_read else ():
            if unit in self._starting or self._saved.pending_target(unit).is_active:
                self._forget_if_touched(unit)

    def reconcile(self, units: Iterable[UnitName]) -> None:
        """Detect stops before the life cycle starts these units, and start or stop their targets."""
        for unit in units if self._view.are_units_read else ():
            if unit not in self._suspected and not self._can_skip(unit):
                self._reconcile_unit(unit)

    def _can_skip(self, unit: UnitName) -> bool:
        """Whether a unit has no target and needs none now. That is the common case during a start."""
        view, target = self._view, pending_of(unit)
        if unit in self._starting or self._has_run(unit) or target in view.live_units:
            return False
        if self._saved.pending_target(unit).is_active:
            return False
        is_known = view.timers.at((self, unit)) is not None or unit in view.live_units
        is_elsewhere = view.is_placed(unit) and view.grant(unit) is None
        return is_known or (is_elsewhere and not is_unplaced(view.row(unit)))

    def _has_run(self, unit: UnitName) -> bool:
        """Whether a unit waits after a stop or a failure, so that its target is due at once."""
        if unit in self._barriers.stopped_by or self._retries.is_pausing(unit):
            return True
        return self._view.grant(unit) is None and is_retried(self._view.row(unit))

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
        if unit not in self._suspected:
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
        is_pending = self._controllers.is_pending(unit) or (grant is None and is_unplaced(row))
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
            self._view.timers.set((self, unit), None)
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
            self._start_later(unit)

    def _start_later(self, unit: UnitName) -> None:
        self._view.after((self, unit), WAIT_USEC, lambda: self._start_target(unit, self._expected(unit)))

    def _start_target(self, unit: UnitName, expected: SavedPendingTarget) -> None:
        self._view.timers.set((self, unit), None)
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
            self._failed[unit] = None
            self._start_later(unit)

    def _stop_target(self, unit: UnitName) -> None:
        """Stop a target that is no longer needed, unless the unit is being started."""
        target = self._view.observed(pending_of(unit))
        if not target.is_up:
            self._stopping.pop(unit, None)
        elif unit not in self._stopping and not self._view.jobs.is_being_started(unit):
            self._stopping[unit] = None
            self._view.jobs.run("stop", target.unit)

    def _note_stop(self, unit: UnitName) -> None:
        if self._view.is_placed(unit):
            self._suspected[unit], revision = None, self._saved.pending_target(unit).revision
            verdict, done = partial(self._is_stopped_by_user, unit), partial(self._finish_stop, unit)
            self._intents.check(unit, Sign.PENDING_TARGET, revision, verdict, done)
        elif self._view.is_current:
            if self._saved.pending_target(unit).revision == self._view.row(unit).revision:
                self._controllers.per_node.cancel(unit)
                self._causes.read_origin(pending_of(unit))  # a local cause brings the instance back
            self._forget(unit)

    def _is_stopped_by_user(self, unit: UnitName, cause: StopCause) -> bool | None:
        view, seen, was = self._view, self._view.observed(unit), self._saved.pending_target(unit)
        if not view.is_current or seen.is_unclear or seen.job == "stop" or view.jobs.is_own_stop(unit):
            return None
        # A unit that had no grant here may have got one since, on any node.
        row = view.row(unit)
        is_open = was.epoch == EPOCH_NONE and row.is_wanted and row.revision == was.revision
        is_same = is_open or self._expected(unit).epoch == was.epoch != EPOCH_NONE
        return is_same and cause is StopCause.USER

    def _finish_stop(self, unit: UnitName) -> None:
        del self._suspected[unit]
        self._forget(unit)
        self._view.outbox.enqueue([unit])
