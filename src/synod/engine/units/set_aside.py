# SPDX-License-Identifier: LGPL-2.1-or-later
"""Takes the place of the permit of a unit that is set aside (context/defects.py).

The defect may be anywhere in the life cycle, so this module does not use that to stop a unit.

Invariants:

1. The unit is never started, and its grant is never released. So a revocation waits: no other node could
   take the unit over.
2. Its gate stays open only while it runs and may do so. The next agent knows the run by that gate.
3. It is stopped for a lease, for a ticket and on request. If even that fails, it is still killed at the kill
   age, and the watchdog stays armed (fencing/forced_stop.py).
"""

from collections.abc import Container

from synod.base.ids import UnitName
from synod.engine.context.stops import Stops
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.units.gates import Gates
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.per_node import NodePermit
from synod.model.commands import Desired
from synod.model.unit_state import DOWN_JOBS


class SetAsideUnits:
    """Keeps the units safe that are set aside."""

    def __init__(
        self, view: NodeView, life: LifeCycle, gates: Gates, stops: Stops, per_node: NodePermit
    ) -> None:
        self._view = view
        self._life = life
        self._gates = gates
        self._stops = stops
        self._per_node = per_node

    def reconcile(self, units: Container[UnitName], *, is_armed: bool) -> None:
        """Close the gates of these units or stop them, if they are set aside and that is necessary."""
        defects = self._view.defects
        for unit in [unit for unit in defects.aside if unit in units and self._view.are_units_read]:
            with defects.confine(unit):
                self._reconcile(unit, is_armed=is_armed)

    def _reconcile(self, unit: UnitName, *, is_armed: bool) -> None:
        view, seen, instance = self._view, self._view.observed(unit), self._life.find(unit)
        must_stop = self._must_stop(unit, is_armed=is_armed)
        is_ending = not seen.is_unclear and (seen.is_down or seen.job in DOWN_JOBS)
        if unit in view.open_gates and (must_stop or is_ending or self._is_gate_outdated(unit)):
            self._gates.close(unit)
            # The permit must not take a start that PID 1 skips now for the unit's own end.
            if instance is not None:
                instance.attempt.note_gate_closed()
            if not view.is_placed(unit):
                self._per_node.note_closing(unit)
        if must_stop and self._stops.demand(unit) is not None and instance is not None:
            instance.reset()

    def _must_stop(self, unit: UnitName, *, is_armed: bool) -> bool:
        view, row = self._view, self._view.row(unit)
        if unit in view.lapsed:
            return True
        needs_lease = view.is_exclusive(unit) or unit in self._life.granted
        if not view.is_current:
            return needs_lease and is_armed and view.must_stop_exclusive and view.must_stop_for_lease(unit)
        is_stopped = row.desired is Desired.STOPPED and not self._per_node.is_handled(unit)
        is_lacking = any(row.lacks.values()) and not row.is_left_alone
        return is_stopped or is_lacking or (needs_lease and view.must_stop_for_lease(unit))

    def _is_gate_outdated(self, unit: UnitName) -> bool:
        """Whether a gate is from another grant, or from before the unit needed one."""
        view, grant = self._view, self._view.grant(unit)
        if not view.is_current:
            return False
        if grant is None:
            return view.is_exclusive(unit) or view.open_gates[unit] != EPOCH_NONE
        return view.open_gates[unit] != grant.epoch
