# SPDX-License-Identifier: LGPL-2.1-or-later
"""I12: no service starts without the data that it has written to a node's own disk."""

from simtest.checks.base import Checker
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.sim.machine.machine import Machine


def keeps_local_data(machine: Machine, unit: UnitName) -> bool:
    """Whether each run of a unit on a machine writes data that is not disposable to its own disk."""
    spec, found = machine.specs.get(unit), machine.data.get(unit)
    return (
        spec is not None and spec.is_exclusive and spec.stays_with_data and bool(found and found.is_certain)
    )


class DataChecker(Checker):
    """I12: over a whole run, such a unit has processes on no more nodes than it has instances."""

    def __init__(self) -> None:
        self.holders: dict[UnitName, list[NodeName]] = {}
        """The nodes that have data of each unit. A test that copies the data changes this."""

    def populated(self, machine: Machine, unit: UnitName, *, is_populated: bool) -> None:
        """Check the first process of a unit on a node."""
        if not is_populated or not keeps_local_data(machine, unit):
            return
        if machine.name not in (holders := self.holders.setdefault(unit, [])):
            if len(holders) >= (machine.specs[unit].instances or 0):
                where = ", ".join(holders)
                raise ViolationError(
                    f"I12 data: {unit} starts on {machine.name}, but its data is on {where}"
                )
            holders.append(machine.name)
