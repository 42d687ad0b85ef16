# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts of this node's instances (Instances=all) that went well and have left nothing active.

Those of a command (Type=oneshot), and those that a condition skips. No state shows that, and no grant is
given back with the news; but what requires the unit waits for it. An end that no agent sees is no deed.
"""

from synod.base.ids import UnitName
from synod.engine.desk import Desk
from synod.model.command import Deed
from synod.model.unit import UP_STATES


class Deeds:
    """Follows each start to its end."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk
        self._begun: dict[UnitName, bool] = {}
        """Starts under way, and whether PID 1 has said of each that it went well."""
        self._done: dict[UnitName, Deed] = {}

    def job_done(self, unit: UnitName, result: str) -> None:
        """Note the end of a start that this node has asked for."""
        if result == "done":
            self._begun[unit] = True
        else:
            self._begun.pop(unit, None)

    def look(self, unit: UnitName, *, is_heeded: bool) -> None:
        """Take news of a unit; ``is_heeded``: no start is left to make for the last word on it."""
        desk, seen = self._desk, self._desk.seen(unit)
        if seen.active in UP_STATES:
            self._begun.pop(unit, None)
            self._done.pop(unit, None)
        elif seen.job == "start" or desk.is_being_started(unit):
            self._begun[unit] = False
        elif seen.is_gone:
            went_well = self._begun.pop(unit, None)
            was_skipped = bool(went_well) and seen.was_skipped  # else it may be of an earlier start
            if seen.has_failed and not seen.was_skipped:
                self._done.pop(unit, None)
            elif went_well is not None and is_heeded and (seen.has_worked or was_skipped):
                self._done[unit] = Deed(revision=desk.row(unit).revision, was_skipped=was_skipped)

    def untold(self, unit: UnitName) -> Deed | None:
        """Return what was done for the last word on a unit, unless the log knows it."""
        deed, row = self._done.get(unit), self._desk.row(unit)
        is_news = deed is not None and deed.revision == row.revision and self._desk.seen(unit).is_gone
        return deed if is_news and not row.is_done_on(self._desk.me) else None
