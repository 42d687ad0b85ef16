# SPDX-License-Identifier: LGPL-2.1-or-later
"""The memos that this agent has found, and those that it leaves: it may be killed after any step."""

from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import WriteSavedState
from synod.model.saved_state import BLANK, SavedState
from synod.model.unit_state import subject_of


class SavedStates:
    """Writes a memo when it says something new."""

    def __init__(self, view: NodeView, found: dict[UnitName, SavedState]) -> None:
        self._view = view
        self.kept: Final = found

    @property
    def of_subjects(self) -> dict[UnitName, SavedState]:
        """Those of annotated units; in the memos of the template units the same fields say other things."""
        return {unit: saved_state for unit, saved_state in self.kept.items() if subject_of(unit) == unit}

    def of(self, unit: UnitName) -> SavedState:
        """Return what the next agent would find."""
        return self.kept.get(unit, BLANK)

    def leave(self, unit: UnitName, saved_state: SavedState) -> None:
        """Replace a unit's memo."""
        if saved_state != self.of(unit):
            self.kept[unit] = saved_state
            self._view.outbox.put(WriteSavedState(unit=unit, saved_state=saved_state))
