# SPDX-License-Identifier: LGPL-2.1-or-later
"""The herald: while a gate's process begins, its start is planned, and providers are loaded where they go.

PID 1 takes several milliseconds for that process, and that of another node as long to load a unit. A job
that was queued is no wish (safety rule 6.1), and may not even be a start: nothing that is done for it starts
anything, or reaches the log.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import Desk
from synod.engine.protocol.effects import Prepare
from synod.engine.protocol.messages import Expect
from synod.model.commands import Wish
from synod.planner.units.plan import start_with_grants


class Herald:
    """Tells others what they are likely to start, and hears that of them."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk
        self._wish: Wish | None = None
        self._planned_at = 0
        """The entry after which that was planned."""

    def gate_queued(self, unit: UnitName) -> None:
        """Note that PID 1 has a job for the gate of a unit; of many in one transaction the first counts."""
        desk, row = self._desk, self._desk.row(unit)
        if desk.is_settled and not row.grants and self._planned_at != desk.state.applied:
            for order in self.wish(unit).grants:
                if order.node in desk.connected:
                    desk.send(order.node, Expect(unit=order.unit))

    def wish(self, unit: UnitName) -> Wish:
        """Return this node's wish that a unit starts, with the grants that follow from it now."""
        state = self._desk.state
        if self._wish is None or (self._wish.unit, self._planned_at) != (unit, state.applied):
            self._wish, self._planned_at = start_with_grants(state, unit, self._desk.me), state.applied
        return self._wish

    def hear(self, message: Expect) -> None:
        """Load a unit of this node."""
        if message.unit in self._desk.specs:
            self._desk.put(Prepare(unit=message.unit))
