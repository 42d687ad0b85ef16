# SPDX-License-Identifier: LGPL-2.1-or-later
"""I3 for Serialize=: the cluster does not start two units at the same time that one of them keeps apart.

A start is the cluster's if it is the first through a gate that opened for a unit that was down. Later ones
are PID 1's, for Restart= or a restart job, and wait for nobody (synod-unit(5), under Serialize=).
"""

from synod.base.ids import NodeName, UnitName
from synod.engine.context.view import EPOCH_NONE
from synod.sim.checks.base import Checker, Machines
from synod.sim.core.violation import ViolationError
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import gates_of


class SerializeChecker(Checker):
    """I3: one waits until the other is up, or has failed."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._let_through: dict[tuple[NodeName, UnitName], list[UnitName]] = {}
        """Starts of the cluster that have not begun, with the units that their node knew to keep apart."""
        self._starting: dict[tuple[NodeName, UnitName], list[UnitName]] = {}
        """And those that have."""

    def opened(self, machine: Machine, unit: UnitName) -> None:
        """Note a start that had to wait for its turn."""
        self._let_through.pop((machine.name, unit), None)
        others = machine.agent.node.state.edges.serialized.get(unit) if machine.agent is not None else None
        if others and machine.services.show(unit).is_still and gates_of(machine.run)[unit] != EPOCH_NONE:
            self._let_through[machine.name, unit] = list(others)

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Forget the starts of a machine that loses power: its units change no state any more."""
        if not machine.is_on:
            self._starting.pop((machine.name, unit), None)

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Look at what else is starting when a unit begins to."""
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
        """Whether all nodes still say so: with Instances=all a unit loses its grant, and its turn."""
        return all(one.specs[unit].is_exclusive for one in self._machines.values() if unit in one.specs)
