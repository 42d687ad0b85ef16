# SPDX-License-Identifier: LGPL-2.1-or-later
"""I3 for Serialize=: the cluster never starts two serialized units at the same time.

A start counts as the cluster's if it is the first start after the gate opened for a unit that was down.
Later starts come from PID 1, for Restart= or a restart job, and do not wait (synod-unit(5), Serialize=).
"""

from simtest.checks.base import Checker, Machines
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.engine.context.view import EPOCH_NONE
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import gates_of


class SerializeChecker(Checker):
    """I3: a serialized unit waits until the other unit is up or has failed."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._let_through: dict[tuple[NodeName, UnitName], list[UnitName]] = {}
        """The cluster's starts that have not begun -> the serialized units that their node knew of."""
        self._starting: dict[tuple[NodeName, UnitName], list[UnitName]] = {}
        """The same for the starts that have begun."""

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Record a start that had to wait for a start lock."""
        self._let_through.pop((machine.name, unit), None)
        others = machine.agent.node.state.edges.serialized.get(unit) if machine.agent is not None else None
        if others and machine.services.show(unit).is_still and gates_of(machine.run)[unit] != EPOCH_NONE:
            self._let_through[machine.name, unit] = list(others)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Drop the starts of a machine that loses power, which causes no state changes of its units."""
        if not machine.is_on:
            self._starting.pop((machine.name, unit), None)

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """When a unit begins to start, check that no serialized unit is starting."""
        self._starting.pop((machine.name, unit), None)
        others = self._let_through.pop((machine.name, unit), None) if new == "activating" else None
        if others is None:
            return
        for (node, name), apart in self._starting.items():
            is_at_work = self._machines[node].services.show(name).sub == "start"
            if name in others and unit in apart and is_at_work and self._is_exclusive(name):
                raise ViolationError(f"I3 turn: {unit} on {machine.name} and {name} on {node} both start")
        self._starting[machine.name, unit] = others

    def _is_exclusive(self, unit: UnitName) -> bool:
        """Whether a unit is still exclusive on all nodes. A per-node unit has no grant or start lock."""
        return all(one.specs[unit].is_exclusive for one in self._machines.values() if unit in one.specs)
