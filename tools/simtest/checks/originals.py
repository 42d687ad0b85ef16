# SPDX-License-Identifier: LGPL-2.1-or-later
"""I1 for a machine that keeps running, cut off, while a copy of its disk has taken its place.

The other checkers see only the copy, to them a machine that has rebooted (docs/safety.md, 2.3).
"""

from dataclasses import dataclass

from simtest.checks.base import Checker
from simtest.checks.grants import GrantChecker
from simtest.core.violation import ViolationError
from synod.base.ids import Epoch, NodeName, UnitName
from synod.engine.protocol import effects, events
from synod.model.rows import Row
from synod.sim.machine.machine import Machine
from synod.sim.world import Observer


@dataclass(slots=True)
class _Original:
    machine: Machine
    boots: int
    grants: dict[UnitName, Epoch]


class Unchecked(Observer):
    """The observer of an original, whose steps no longer concern the other checkers."""

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        """Pass an event to the machine's node."""
        assert machine.agent is not None
        return machine.agent.node.step(event, machine.clock.now)


class OriginalsChecker(Checker):
    """An original's grants do not end while it has processes of their units."""

    def __init__(self, grants: GrantChecker) -> None:
        self._grants = grants
        self._originals: list[_Original] = []

    def add(self, machine: Machine) -> None:
        """Watch a machine that a copy has replaced, until it loses power or is reset."""
        grants = {unit: row.grant_on(machine.name) for unit, row in self._grants.state.rows.items()}
        held = {unit: grant.epoch for unit, grant in grants.items() if grant is not None}
        self._originals.append(_Original(machine, machine.boots, held))

    def running(self, name: NodeName) -> Machine | None:
        """Return the original of a node, if it still runs in the boot that was copied."""
        alive = (one.machine for one in self._originals if one.machine.boots == one.boots)
        return next((machine for machine in alive if machine.name == name and machine.is_on), None)

    def stepped(self, machine: Machine, effects: tuple[effects.Effect, ...]) -> None:
        """Compare the processes of each original with the committed grants."""
        for original in self._originals:
            if self.running(original.machine.name) is original.machine:
                self._check(original)

    def _check(self, original: _Original) -> None:
        name = original.machine.name
        for unit, epoch in list(original.grants.items()):
            row = self._grants.state.rows.get(unit, Row(unit=unit))  # a forgotten instance has no grant
            grant, seen = row.grant_on(name), original.machine.services.show(unit)
            if row.is_per_node:
                del original.grants[unit]  # it needs no grant any more
            elif (grant is None or grant.epoch != epoch) and seen.is_populated:
                raise ViolationError(f"I1 copies: {unit} runs on the original of {name} without a grant")
