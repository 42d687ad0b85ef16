# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plans a start while the gate's process is being spawned, and has other nodes load the providers.

This is only an optimization. PID 1 needs several milliseconds to spawn the gate's process, and about as long
to load a unit, so the two are done in parallel. A queued job is not a start request (docs/safety.md, 6.1)
and may not even be a start job. Prefetching therefore starts no unit and proposes no entry.
"""

from synod.base.ids import NodeName, UnitName
from synod.engine.context.row_index import RowIndex
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Prepare
from synod.engine.protocol.messages import PrefetchHint
from synod.model.commands import Desired, SetDesired
from synod.planner.units.plan import start_with_grants


class Prefetch:
    """Sends and receives hints about units that are likely to start."""

    def __init__(self, view: NodeView, placed: RowIndex[tuple[NodeName, ...]]) -> None:
        """``placed`` has the nodes of each unit's grants."""
        self._view = view
        self._placed = placed
        self._planned: SetDesired | None = None
        self._planned_at = 0
        """The applied log index on which that plan is based."""

    def gate_queued(self, unit: UnitName) -> None:
        """Send hints when PID 1 has queued a job for a unit's gate, at most once for each applied index."""
        view, row = self._view, self._view.row(unit)
        if view.is_current and not row.grants and self._planned_at != view.state.applied:
            for grant in self.start_command(unit).grants:
                if grant.node in view.connected:
                    view.outbox.send(grant.node, PrefetchHint(unit=grant.unit))

    def start_command(self, unit: UnitName) -> SetDesired:
        """Return the command that starts a unit, with the grants that follow from the current state."""
        state = self._view.state
        if self._planned is None or (self._planned.unit, self._planned_at) != (unit, state.applied):
            self._planned = SetDesired(unit=unit, desired=Desired.STARTED, node=self._view.me)
            self._planned_at = state.applied
            with self._view.defects.confine():  # the leader's next plan finds the unit that is at fault
                self._planned = start_with_grants(state, unit, self._view.me, self._placed.read)
        return self._planned

    def receive(self, message: PrefetchHint) -> None:
        """Have PID 1 load the hinted unit, if it is annotated on this node."""
        if message.unit in self._view.specs:
            self._view.outbox.put(Prepare(unit=message.unit))
