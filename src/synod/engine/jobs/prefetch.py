# SPDX-License-Identifier: LGPL-2.1-or-later
"""The herald: while a gate's process begins, its start is planned, and providers are loaded where they go.

PID 1 takes several milliseconds for that process, and that of another node as long to load a unit. A job
that was queued is no wish (safety rule 6.1), and may not even be a start: nothing that is done for it starts
anything, or reaches the log.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Prepare
from synod.engine.protocol.messages import PrefetchHint
from synod.model.commands import SetDesired
from synod.planner.units.plan import start_with_grants


class Prefetch:
    """Tells others what they are likely to start, and hears that of them."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._planned: SetDesired | None = None
        self._planned_at = 0
        """The entry after which that was planned."""

    def gate_queued(self, unit: UnitName) -> None:
        """Note that PID 1 has a job for the gate of a unit; of many in one transaction the first counts."""
        view, row = self._view, self._view.row(unit)
        if view.is_current and not row.grants and self._planned_at != view.state.applied:
            for grant in self.start_command(unit).grants:
                if grant.node in view.connected:
                    view.outbox.send(grant.node, PrefetchHint(unit=grant.unit))

    def start_command(self, unit: UnitName) -> SetDesired:
        """Return this node's wish that a unit starts, with the grants that follow from it now."""
        state = self._view.state
        if self._planned is None or (self._planned.unit, self._planned_at) != (unit, state.applied):
            self._planned, self._planned_at = (
                start_with_grants(state, unit, self._view.me),
                state.applied,
            )
        return self._planned

    def receive(self, message: PrefetchHint) -> None:
        """Load a unit of this node."""
        if message.unit in self._view.specs:
            self._view.outbox.put(Prepare(unit=message.unit))
