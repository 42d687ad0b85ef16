# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units of this node that wait for the start or the stop of another one, and the next look at them.

Whether that is still on its way may hang on units that are further away than a change touches: it waits for
a provider, and that one for another that was just stopped. So who waits asks again.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NO_UNIT, NodeView
from synod.engine.dependencies.graph import pending_stop
from synod.engine.dependencies.start_check import StartCheck

RECHECK_USEC: Final = Usec(1 * USEC_PER_SEC)


class Rechecks:
    """Has units looked at again, as long as they wait."""

    def __init__(self, view: NodeView, start_check: StartCheck) -> None:
        self._view = view
        self._start_check = start_check
        self._waiting: dict[UnitName, UnitName] = {}
        """Who waits, and one for which it does."""
        self._recheck_at = Usec(0)

    @property
    def deadline(self) -> Usec | None:
        """When to look again."""
        return self._recheck_at if self._waiting else None

    def reconcile(self, unit: UnitName) -> None:
        """Note whether a unit waits here for one in order with it, or the hold of one that is up does."""
        view = self._view
        is_here = unit in view.specs and (view.grant(unit) is not None or not view.is_exclusive(unit))
        is_at_gate = view.observed(unit).is_down or view.is_without_hold(unit)
        should_start = is_here and is_at_gate and (view.row(unit).is_due or view.observed(unit).is_called)
        pending = self._awaited(unit) if should_start else None
        if pending is None:
            self._waiting.pop(unit, None)
            return
        if not self._waiting:
            self._recheck_at = Usec(view.now + RECHECK_USEC)
        self._waiting[unit] = pending

    def _awaited(self, unit: UnitName) -> UnitName | None:
        return self._start_check.pending(unit, self._waiting.get(unit, NO_UNIT)) or pending_stop(
            self._view, unit
        )

    def tick(self) -> None:
        """Look at all that wait."""
        self._recheck_at = Usec(self._view.now + RECHECK_USEC)
        self._view.outbox.enqueue(self._waiting)
