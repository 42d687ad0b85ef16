# SPDX-License-Identifier: LGPL-2.1-or-later
"""The time of grace of a start that looks hopeless: what it lacks may be on its way into the log."""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import NEVER, USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.desk import Desk

NEWS_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a unit that is new to the log is not given up: the first instance of a template is reported by
one node, and by the others when they have heard of it.
"""
TOGETHER_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""How long a start waits for that of a unit it is colocated with: both may be in one transaction."""


class Grace:
    """Knows which units are new."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk
        self._met: dict[UnitName, Usec] = {}
        """When units came into the log that were not in it when this node began to follow it."""

    def meet(self, unit: UnitName) -> None:
        """Note that an entry of the log named a unit."""
        if unit in self._desk.state.rows:
            self._met.setdefault(unit, self._desk.now if self._desk.is_registered else NEVER)
        else:
            self._met.pop(unit, None)

    def until(self, unit: UnitName) -> Usec:
        """Say until when other nodes may still report a unit."""
        if not self._desk.row(unit).reports:
            return Usec(self._desk.now + NEWS_USEC)
        met = self._met.get(unit, NEVER)
        if met != NEVER and met + NEWS_USEC > self._desk.now:
            return Usec(met + NEWS_USEC)
        spec = self._desk.row(unit).spec
        partners = spec.colocate_with if spec is not None else ()
        is_alone = any(not self._desk.row(name).is_wanted for name in partners)
        return Usec(self._desk.now + TOGETHER_USEC) if is_alone else NEVER
