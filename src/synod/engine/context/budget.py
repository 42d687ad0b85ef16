# SPDX-License-Identifier: LGPL-2.1-or-later
"""Limits the units that one step reconciles, so that the host sends heartbeats and renews the lease in time.

A step reconciles the first UNITS_MAX units that it queues. The others are *postponed*. Ticks resume them in
their order, in *slices* of the same size. Other events do not, because the host may handle many of those
before it reads its streams again. An event about a few units never waits for the rest of a takeover.

A postponed unit is like one whose log entry has not arrived yet: its gate and its jobs stay as they are, and
its grant is not released. The caller names the units for which that is not safe (docs/safety.md, 3.21).
"""

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import NodeView

UNITS_MAX: Final = 50
"""The size of a slice. So many starts, with their grant files and their calls to PID 1, take about 20 ms."""
PAUSE_USEC: Final = Usec(1 * USEC_PER_MSEC)
"""The time between two slices. Any timer lets the host's loop run first, so this is its shortest."""
ITEM_USEC: Final = 200
"""Several times what a pass takes for one of its items."""


class Pause:
    """Spaces out a pass over many items, which would otherwise follow each of as many events."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self.end = Usec(0)

    def defers(self, count: int, action: Callable[[], None] | None = None) -> bool:
        """Whether a pass must wait for a timer with this action. If not, the pause after it begins."""
        if self._view.now < self.end:
            self._view.timers.set(self, self.end, action)
            return True
        self.end = Usec(self._view.now + max(count - UNITS_MAX, 0) * ITEM_USEC)
        return False


class Budget:
    """The units that the current step may reconcile, and those that wait for a later step."""

    def __init__(self, view: NodeView, units_max: int) -> None:
        """``units_max`` is at least 1."""
        self._view = view
        self._units_max = units_max
        self._left = units_max
        self._admitted: dict[UnitName, None] = {}
        """The units of this step. Later rounds may reconcile them again, so that none is left half done."""
        self._postponed: dict[UnitName, bool] = {}
        """Each unit, and whether it has changed itself. Otherwise it only depends on a unit that has."""
        self._dependents: dict[UnitName, None] = {}
        self._resume_at = Usec(0)

    @property
    def has_postponed(self) -> bool:
        """Whether any unit waits for a later step."""
        return bool(self._postponed)

    def begin_step(self) -> None:
        """Renew the budget."""
        self._left, self._admitted = self._units_max, {}

    def _schedule(self) -> None:
        self._view.timers.set(self, self._resume_at if self._postponed else None, self._resume)

    def _resume(self) -> None:
        """Resume the next slice. It leaves the step's budget to the units that follow from it."""
        self._resume_at = Usec(self._view.now + PAUSE_USEC)
        self._admitted = dict.fromkeys(islice(self._postponed, self._units_max))
        for unit in self._admitted:
            if self._postponed.pop(unit):
                self._view.outbox.enqueue([unit])
            else:
                self._dependents[unit] = None
        self._schedule()

    @property
    def has_dependents(self) -> bool:
        """Whether take_dependents() would return any unit."""
        return bool(self._dependents)

    def take_dependents(self) -> dict[UnitName, None]:
        """Remove and return the resumed units that were postponed only as the dependents of changed units.

        They are not queued, because they would then affect their own dependents, endlessly in a cycle.
        """
        units, self._dependents = self._dependents, {}
        return units

    def admit(
        self, units: Iterable[UnitName], is_urgent: Callable[[UnitName], bool], *, are_changed: bool
    ) -> dict[UnitName, None]:
        """Return the units to reconcile now, in order, and postpone the others. Urgent units are free.

        ``are_changed`` is true for queued units, and false for their dependents.
        """
        if not self._postponed:
            self._resume_at = Usec(self._view.now + PAUSE_USEC)
        found: dict[UnitName, None] = {}
        for unit in units:
            was_changed = self._postponed.get(unit, False)
            if unit not in self._admitted and not is_urgent(unit):
                if not self._left:
                    self._postponed[unit] = are_changed or was_changed
                    continue
                self._left -= 1
            found[unit] = self._admitted[unit] = None
            if are_changed or not was_changed:
                self._postponed.pop(unit, None)
        self._schedule()
        return found
