# SPDX-License-Identifier: LGPL-2.1-or-later
"""The memos that this agent has found, and those that it leaves: it may be killed after any step."""

from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.view import Desk
from synod.engine.protocol.effects import WriteMemo
from synod.model.saved_state import BLANK, Memo
from synod.model.unit_state import subject_of


class Memos:
    """Writes a memo when it says something new."""

    def __init__(self, desk: Desk, found: dict[UnitName, Memo]) -> None:
        self._desk = desk
        self.kept: Final = found

    @property
    def of_subjects(self) -> dict[UnitName, Memo]:
        """Those of annotated units; in the memos of the template units the same fields say other things."""
        return {unit: memo for unit, memo in self.kept.items() if subject_of(unit) == unit}

    def of(self, unit: UnitName) -> Memo:
        """Return what the next agent would find."""
        return self.kept.get(unit, BLANK)

    def leave(self, unit: UnitName, memo: Memo) -> None:
        """Replace a unit's memo."""
        if memo != self.of(unit):
            self.kept[unit] = memo
            self._desk.put(WriteMemo(unit=unit, memo=memo))
