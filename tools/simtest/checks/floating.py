# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that a floating unit gets a second instance only after a fault (I11; docs/safety.md, 11.2).

A start, a move, a drain, a crash of the unit, a shutdown and a restart of an agent are no such faults. Nor
is a power loss. But children reach other nodes only through a parent, so the absence of all possible parents
splits the cluster (11.1). simtest/partitions.py checks that each part of a split cluster gets an instance.
"""

from simtest.checks.base import Checker, Machines, is_active
from simtest.checks.healthy import HealthyChecker
from simtest.core.violation import ViolationError
from synod.base.ids import UnitName
from synod.sim.machine.machine import Machine


class FloatingChecker(Checker):
    """Counts the instances whenever a floating unit becomes active."""

    def __init__(self, machines: Machines, healthy: HealthyChecker) -> None:
        self._machines = machines
        self._healthy = healthy
        self.formed_at = 0
        """When the cluster was formed. Until then machines lack their agents, which looks like a fault."""

    def moved(self, machine: Machine, unit: UnitName, old: str, new: str) -> None:
        """Raise ViolationError for a second instance that no fault explains."""
        spec = machine.specs.get(unit)
        if new != "active" or spec is None or not spec.is_floating:
            return
        for other in self._machines.values():
            is_managed = other.is_agent_wanted and not other.services.is_hung
            is_second = other is not machine and is_active(other, unit)
            is_unexplained = is_second and is_managed and self._healthy.is_calm(self.formed_at)
            if is_unexplained and not any(self._healthy.is_orphan(one.name) for one in (machine, other)):
                raise ViolationError(
                    f"I11 floating: {unit} runs on {other.name} and {machine.name}, without any fault"
                )
