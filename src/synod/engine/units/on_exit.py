# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends of this node's units that no grant is given back for, for OnFailure= and OnSuccess=.

What runs everywhere has no grant, and an observation may skip a state; an end that no agent sees starts
nothing. An exclusive unit keeps its grant in a restart, and when it goes down with another one. Its hold
announces that, but only the end shows that there is one, and whether it is a failure.
"""

from dataclasses import replace

from synod.base.ids import Epoch, UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.model.commands import Desired, UnitExited
from synod.model.unit_state import AUTO_RESTART, RESTART_JOBS, LocalUnit


class ExitReporter:
    """Tells the log of them, if anything is to follow."""

    def __init__(self, view: NodeView, proposals: Proposals, saved: SavedStates) -> None:
        self._view = view
        self._proposals = proposals
        self._saved = saved
        self._last: dict[UnitName, LocalUnit] = {}
        self._expected: dict[UnitName, int] = {}
        """Units whose holds have asked this agent, with the jobs that were done then."""
        self._told: dict[UnitName, int] = {}
        """How many ends of each are on their way into the log."""

    def expect(self, unit: UnitName) -> None:
        """Note that an exclusive unit is about to go down, and to keep its grant."""
        grant, spec = self._view.grant(unit), self._view.spec(unit)
        if grant is not None and spec is not None and (spec.on_failure or spec.on_success):
            self._expected[unit] = self._view.observed(unit).jobs_done
            self._remember(unit, grant.epoch)
            self._view.outbox.enqueue([unit])

    def reconcile(self, unit: UnitName) -> None:
        """Compare a unit with what it was before."""
        seen = self._view.observed(unit)
        if not seen.is_unclear:
            self._look_at_granted(unit, seen)
            self._look_at_instance(unit, seen)

    def _look_at_granted(self, unit: UnitName, seen: LocalUnit) -> None:
        """Wait for the end that a hold has announced, be it to an earlier agent: it may be long over."""
        epoch, done = self._saved.hold(unit).exit_epoch, self._expected.get(unit)
        if not epoch or not self._view.are_units_read or (done is None and unit in self._told):
            return
        is_over = _rests(seen) or seen.active == "activating"
        if not is_over and not seen.is_up:
            return
        is_over = is_over or done is None or seen.jobs_done > done  # else its job was cancelled, or failed
        self._expected.pop(unit, None)
        if is_over and self._view.row(unit).desired is not Desired.STOPPED:  # else its release tells
            self._told[unit] = self._told.get(unit, 0) + 1
            told = UnitExited(unit=unit, node=self._view.me, epoch=epoch, has_failed=_was_failure(seen))
            self._proposals.put(told, lambda _: self._settled(unit))
        elif unit not in self._told:
            self._remember(unit, EPOCH_NONE)

    def _settled(self, unit: UnitName) -> None:
        self._told[unit] -= 1
        if not self._told[unit]:
            del self._told[unit]
            if unit not in self._expected:
                self._remember(unit, EPOCH_NONE)

    def _remember(self, unit: UnitName, epoch: Epoch) -> None:
        self._saved.save(unit, replace(self._saved.hold(unit), exit_epoch=epoch))

    def _look_at_instance(self, unit: UnitName, seen: LocalUnit) -> None:
        view = self._view
        spec = view.spec(unit) if unit in view.specs else None  # else it has not been read
        last = self._last.pop(unit, seen)
        if spec is None or spec.is_exclusive or not (spec.on_failure or spec.on_success):
            return
        self._last[unit] = seen
        has_failed = _was_failure(seen)
        following = spec.on_failure if has_failed else spec.on_success
        if following and _has_ended(last, seen) and not view.is_shutting_down:  # as of a unit that moves
            told = UnitExited(unit=unit, node=view.me, epoch=EPOCH_NONE, has_failed=has_failed)
            self._proposals.put(told, lambda _: None)


def _has_ended(last: LocalUnit, seen: LocalUnit) -> bool:
    """Whether a run lies between two pieces of news, which may be far apart."""
    if _rests(last):
        return last.active == "inactive" and seen.has_failed
    is_again = seen.active == "activating" and last.active != "activating"
    is_restarted = last.job in RESTART_JOBS and seen.jobs_done > last.jobs_done
    return is_again or is_restarted or (_rests(seen) and not seen.was_skipped)


def _was_failure(seen: LocalUnit) -> bool:
    """Whether the run that has just ended has failed; the next one may have begun."""
    return seen.has_failed or seen.was_unclean


def _rests(unit: LocalUnit) -> bool:
    return unit.is_down or unit.sub.startswith(AUTO_RESTART)
