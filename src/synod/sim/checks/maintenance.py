# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that no unit stops during work on the network of a paused cluster (docs/safety.md, 3.9)."""

from synod.base.ids import UnitName
from synod.sim.checks.base import Checker
from synod.sim.core.violation import ViolationError
from synod.sim.machine.machine import Machine


class MaintenanceChecker(Checker):
    """Watches the annotated units while sim/maintenance.py sets ``is_active``."""

    def __init__(self) -> None:
        self.is_active = False

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Raise ViolationError if an annotated unit leaves the active state during the maintenance."""
        if self.is_active and old == "active" and unit in machine.specs:
            raise ViolationError(f"pause: {unit} is {new} on {machine.name} during work on the network")
