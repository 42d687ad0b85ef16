# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that planned work stops no unit needlessly (docs/safety.md, 3.9 and 4.8)."""

from simtest.checks.base import Checker
from simtest.core.violation import ViolationError
from synod.base.ids import NodeName, UnitName
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import LEASE


class MaintenanceChecker(Checker):
    """Watches the annotated units while tools/simtest/maintenance.py sets one of the two flags."""

    def __init__(self) -> None:
        self.is_active = False
        """Whether the network of a paused cluster is being worked on."""
        self.has_departures = False
        """Whether nodes are departing in order, and nothing has failed."""
        self._survivors: set[tuple[NodeName, UnitName]] = set()
        """The instances that have survived a stop job. A pause does not end the retries of that stop."""

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Raise ViolationError if an annotated unit leaves the active state during the maintenance."""
        instance = machine.name, unit
        is_retry = instance in self._survivors and new == "deactivating" and _must_stop(machine, unit)
        self._survivors.discard(instance)
        if (old, new) == ("deactivating", "active"):
            self._survivors.add(instance)
        if self.is_active and old == "active" and unit in machine.specs and not is_retry:
            raise ViolationError(f"pause: {unit} is {new} on {machine.name} during work on the network")
        if self.has_departures and (old, new) == ("active", "deactivating") and unit in machine.specs:
            is_for_lease = machine.watchdog.is_armed and LEASE not in machine.run
            if is_for_lease and not machine.is_going_down:
                raise ViolationError(
                    f"departure: {unit} stops on {machine.name}, whose watchdog is still armed"
                )


def _must_stop(machine: Machine, unit: UnitName) -> bool:
    return machine.agent is not None and not machine.agent.node.view.row(unit).is_wanted
