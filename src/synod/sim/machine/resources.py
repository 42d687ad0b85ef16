# SPDX-License-Identifier: LGPL-2.1-or-later
"""The resources that units take, which can outlive them, and the in-use records of host/in_use.py.

A mount, an address and a unit with ``Behaviour.needs_teardown`` take their resource when their start begins.
Only a stop that works, the end of its holder, or the end of the boot frees it. The checkers ask is_held(),
which the agent cannot.
"""

from collections.abc import Callable

from synod.base.ids import UnitName
from synod.model.unit_state import UNCHECKED, is_address, is_checked, is_mount
from synod.sim.machine.unit_files import Behaviour


class Resources:
    """The resources of one boot."""

    def __init__(self) -> None:
        self._held: dict[UnitName, int] = {}
        """Each resource that is held, with the number of the start that has last taken it."""
        self._starts = 0
        self._records: dict[UnitName, str] = {}
        """The in-use records, each with the problem of its last check."""

    def is_held(self, unit: UnitName) -> bool:
        """Whether the kernel, a disk or a database still has what the unit's start has set up."""
        return unit in self._held

    # PID 1 and the unit's commands

    def starting(self, unit: UnitName, behaviour: Behaviour) -> None:
        """Take the resource of a unit whose start has begun, if it has one."""
        if is_checked(unit) or behaviour.needs_teardown:
            self._starts += 1
            self._held[unit] = self._starts
        if behaviour.needs_teardown and not is_checked(unit):
            self._records[unit] = ""

    def ended(self, unit: UnitName, behaviour: Behaviour, *, has_failed: bool) -> Callable[[], None] | None:
        """Free the resource of a unit that has gone down, unless it outlives the unit.

        In that case, return an action that ends its holder.
        """
        start = self._held.get(unit)
        if start is None:
            return None
        if not is_checked(unit):
            if not has_failed:
                self.clean_up(unit)
                self._records.pop(unit, None)
            return None
        if behaviour.leak_usec:
            return lambda: self.clean_up(unit) if self._held.get(unit) == start else None
        self.clean_up(unit)
        return None

    # The agent and its programs

    def mark(self, unit: UnitName) -> None:
        """Execute MarkInUse."""
        self._records.setdefault(unit, "")

    def remains(self, unit: UnitName, *, is_gate_open: bool) -> str:
        """Return LocalUnit.remains for a unit that is down."""
        if unit not in self._records:
            return ""
        if is_mount(unit):
            return self._records[unit] or UNCHECKED
        if not is_address(unit):
            return "its stop commands have not succeeded"
        if unit in self._held:
            return "the address is still on eth0"
        if not is_gate_open:
            del self._records[unit]
        return ""

    def check_mount(self, unit: UnitName) -> None:
        """End a run of synod-mount-users@ for a mount that is down."""
        if unit not in self._held:
            self._records.pop(unit, None)
        elif unit in self._records:
            self._records[unit] = "its file system is still in use by a container"

    # An administrator

    def clean_up(self, unit: UnitName) -> None:
        """Free a resource by hand, or by the end of its holder. That does not change its record."""
        self._held.pop(unit, None)

    def override(self, unit: UnitName) -> None:
        """Remove a record, as ``synodctl reset-failed --force`` does."""
        self._records.pop(unit, None)
