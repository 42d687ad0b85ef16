# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units of this node that wait for the start or the stop of another one, and the next look at them.

Whether that is still on its way may hang on units that are further away than a change touches: it waits for
a provider, and that one for another that was just stopped. So who waits asks again.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NO_UNIT, Desk
from synod.engine.dependencies.graph import leaving
from synod.engine.dependencies.start_check import Judge

AGAIN_USEC: Final = Usec(1 * USEC_PER_SEC)


class Patience:
    """Has units looked at again, as long as they wait."""

    def __init__(self, desk: Desk, judge: Judge) -> None:
        self._desk = desk
        self._judge = judge
        self._waiting: dict[UnitName, UnitName] = {}
        """Who waits, and one for which it does."""
        self._again_at = Usec(0)

    @property
    def deadline(self) -> Usec | None:
        """When to look again."""
        return self._again_at if self._waiting else None

    def look(self, unit: UnitName) -> None:
        """Note whether a unit waits here for one in order with it, or the hold of one that is up does."""
        desk = self._desk
        is_here = unit in desk.specs and (desk.grant(unit) is not None or not desk.is_exclusive(unit))
        is_shut = desk.seen(unit).is_down or desk.is_without_hold(unit)
        is_meant = is_here and is_shut and (desk.row(unit).is_due or desk.seen(unit).is_called)
        pending = self._awaited(unit) if is_meant else None
        if pending is None:
            self._waiting.pop(unit, None)
            return
        if not self._waiting:
            self._again_at = Usec(desk.now + AGAIN_USEC)
        self._waiting[unit] = pending

    def _awaited(self, unit: UnitName) -> UnitName | None:
        return self._judge.pending(unit, self._waiting.get(unit, NO_UNIT)) or leaving(self._desk, unit)

    def tick(self) -> None:
        """Look at all that wait."""
        self._again_at = Usec(self._desk.now + AGAIN_USEC)
        self._desk.touch(self._waiting)
