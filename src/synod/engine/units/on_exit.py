# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports exits to the log for OnFailure= and OnSuccess=, in the cases in which no grant is released.

Usually the release of a grant reports a unit's exit. This module proposes ``UnitExited`` in the other cases:

- A per-node unit has no grant. Its exit is inferred by comparing two observations, between which the unit
  may have passed through other states. An exit that no agent observes triggers nothing.
- An exclusive unit keeps its grant during a restart, and when it stops with a provider. Its hold announces
  the stop, but only the unit's later state shows whether it did exit, and whether it failed.

An exclusive unit triggers OnFailure= at least once. Exactly once would need a counter in every row.
"""

from dataclasses import replace

from synod.base.ids import Epoch, UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.model.commands import Desired, UnitExited
from synod.model.unit_state import AUTO_RESTART, RESTART_JOBS, LocalUnit


class ExitReporter:
    """Proposes UnitExited for units that have OnFailure= or OnSuccess=."""

    def __init__(self, view: NodeView, proposals: Proposals, saved: SavedStates) -> None:
        self._view = view
        self._proposals = proposals
        self._saved = saved
        self._last: dict[UnitName, LocalUnit] = {}
        self._expected: dict[UnitName, int] = {}
        """Units whose hold has announced a stop to this agent, each with its ``jobs_done`` at that time."""
        self._unsettled: dict[UnitName, int] = {}
        """The number of unsettled UnitExited proposals for each unit."""
        self._failing: dict[UnitName, None] = {}

    def expect_failure(self, unit: UnitName) -> None:
        """Record that the next exit of a per-node instance is a failure, even if it stops cleanly."""
        if unit in self._last:
            self._failing[unit] = None

    def expect(self, unit: UnitName) -> None:
        """Record that an exclusive unit is about to stop and will keep its grant."""
        grant, spec = self._view.grant(unit), self._view.spec(unit)
        if grant is not None and spec is not None and (spec.on_failure or spec.on_success):
            self._expected[unit] = self._view.observed(unit).jobs_done
            self._save(unit, grant.epoch)
            self._view.outbox.enqueue([unit])

    def reconcile(self, unit: UnitName) -> None:
        """Compare a unit's observed state with the previous observation, and report an exit."""
        seen = self._view.observed(unit)
        if not seen.is_unclear:
            self._reconcile_exclusive(unit, seen)
            self._reconcile_per_node(unit, seen)

    def _reconcile_exclusive(self, unit: UnitName, seen: LocalUnit) -> None:
        """Report the exit that a hold announced, possibly long ago and to an earlier agent."""
        epoch, done = self._saved.hold(unit).exit_epoch, self._expected.get(unit)
        if not epoch or not self._view.are_units_read or (done is None and unit in self._unsettled):
            return
        is_over = _is_between_runs(seen) or seen.active == "activating"
        if not is_over and not seen.is_up:
            return
        is_over = is_over or done is None or seen.jobs_done > done  # else its job was canceled, or failed
        self._expected.pop(unit, None)
        if is_over and self._view.row(unit).desired is not Desired.STOPPED:  # else Release reports it
            self._unsettled[unit] = self._unsettled.get(unit, 0) + 1
            command = UnitExited(unit=unit, node=self._view.me, epoch=epoch, has_failed=_was_failure(seen))
            self._proposals.put(command, lambda _: self._settled(unit))
        elif unit not in self._unsettled:
            self._save(unit, EPOCH_NONE)

    def _settled(self, unit: UnitName) -> None:
        self._unsettled[unit] -= 1
        if not self._unsettled[unit]:
            del self._unsettled[unit]
            if unit not in self._expected:
                self._save(unit, EPOCH_NONE)

    def _save(self, unit: UnitName, epoch: Epoch) -> None:
        self._saved.save(unit, replace(self._saved.hold(unit), exit_epoch=epoch))

    def _reconcile_per_node(self, unit: UnitName, seen: LocalUnit) -> None:
        view = self._view
        spec = view.spec(unit) if unit in view.specs else None  # else it has not been read
        last = self._last.pop(unit, seen)
        if spec is None or spec.is_exclusive or not (spec.on_failure or spec.on_success):
            return
        self._last[unit] = seen
        if not _has_ended(last, seen):
            return
        has_failed = _was_failure(seen) or unit in self._failing
        self._failing.pop(unit, None)
        following = spec.on_failure if has_failed else spec.on_success
        # A stop during a shutdown is treated like a move, and triggers nothing.
        if following and not view.is_shutting_down:
            command = UnitExited(unit=unit, node=view.me, epoch=EPOCH_NONE, has_failed=has_failed)
            self._proposals.put(command, lambda _: None)


def _has_ended(last: LocalUnit, seen: LocalUnit) -> bool:
    """Whether a run ended between two observations, which may be far apart."""
    if _is_between_runs(last):
        return last.active == "inactive" and seen.has_failed
    is_again = seen.active == "activating" and last.active != "activating"
    is_restarted = last.job in RESTART_JOBS and seen.jobs_done > last.jobs_done
    return is_again or is_restarted or (_is_between_runs(seen) and not seen.was_skipped)


def _was_failure(seen: LocalUnit) -> bool:
    """Whether the run that has just ended has failed; the next run may have begun."""
    return seen.has_failed or seen.was_unclean


def _is_between_runs(unit: LocalUnit) -> bool:
    return unit.is_down or unit.sub.startswith(AUTO_RESTART)
