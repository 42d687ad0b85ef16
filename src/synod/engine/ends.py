# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends of this node's instances of what runs everywhere, for OnFailure= and OnSuccess=.

They have no grant that would be given back with a reason, and an observation may skip a state. An end that
no agent sees starts nothing.
"""

from synod.base.ids import UnitName
from synod.engine.desk import EPOCH_NONE, Desk
from synod.engine.proposals import Proposals
from synod.model.command import Interruption
from synod.model.unit import AUTO_RESTART, RESTART_JOBS, LocalUnit


class Ends:
    """Tells the log of them, if anything is to follow."""

    def __init__(self, desk: Desk, proposals: Proposals) -> None:
        self._desk = desk
        self._proposals = proposals
        self._last: dict[UnitName, LocalUnit] = {}

    def look(self, unit: UnitName) -> None:
        """Compare a unit with what it was at the last look."""
        desk, seen = self._desk, self._desk.seen(unit)
        spec = desk.spec(unit) if unit in desk.specs else None  # else it has not been read
        if seen.is_unclear:
            return
        last = self._last.pop(unit, seen)
        if spec is None or spec.is_exclusive or not (spec.on_failure or spec.on_success):
            return
        self._last[unit] = seen
        following = spec.on_failure if seen.has_failed else spec.on_success
        if following and _has_ended(last, seen) and not desk.is_stopping:  # as of a unit that moves
            told = Interruption(unit=unit, node=desk.me, epoch=EPOCH_NONE, has_failed=seen.has_failed)
            self._proposals.put(told, lambda _: None)


def _has_ended(last: LocalUnit, seen: LocalUnit) -> bool:
    """Whether a run lies between two pieces of news, which may be far apart."""
    if _rests(last):
        return last.active == "inactive" and seen.has_failed
    is_again = seen.active == "activating" and last.active != "activating"
    is_restarted = last.job in RESTART_JOBS and seen.jobs_done > last.jobs_done
    return is_again or is_restarted or (_rests(seen) and not seen.was_skipped)


def _rests(unit: LocalUnit) -> bool:
    return unit.is_down or unit.sub.startswith(AUTO_RESTART)
