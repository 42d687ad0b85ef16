# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns of this node's units that must not start at the same time as others (Serialize=).

A start that is otherwise free to begin asks the log first; the turn is given back when its job has ended.
"""

from synod.base.ids import Epoch, UnitName
from synod.engine.desk import Desk
from synod.engine.proposals import Proposals
from synod.model.command import Turn
from synod.model.rows import Grant
from synod.model.state import Change
from synod.model.turns import is_turn_of, turn_holder


class Turns:
    """Takes turns and gives them back."""

    def __init__(self, desk: Desk, proposals: Proposals) -> None:
        self._desk = desk
        self._proposals = proposals
        self._asking: dict[UnitName, Epoch] = {}

    def is_free(self, unit: UnitName, grant: Grant) -> bool:
        """Whether a unit may start now as far as others are concerned; else ask for its turn."""
        state = self._desk.state
        if unit not in state.edges.serialized:
            return True
        if self.has(unit, grant):
            return unit not in self._asking  # else it is being given back
        if turn_holder(state.rows, state.edges, unit) is None:
            self._say(unit, grant, is_over=False)
        return False

    def has(self, unit: UnitName, grant: Grant) -> bool:
        """Whether it is a unit's turn to start."""
        return is_turn_of(self._desk.row(unit), grant)

    def end(self, unit: UnitName, grant: Grant) -> None:
        """Let others start: the unit is up, or cannot start any more."""
        self._say(unit, grant, is_over=True)

    def _say(self, unit: UnitName, grant: Grant, *, is_over: bool) -> None:
        if self._asking.get(unit) == grant.epoch:
            return
        self._asking[unit] = grant.epoch

        def settled(_: Change | None) -> None:
            self._asking.pop(unit, None)
            self._desk.touch([unit])

        turn = Turn(unit=unit, node=self._desk.me, epoch=grant.epoch, is_over=is_over)
        self._proposals.put(turn, settled)
