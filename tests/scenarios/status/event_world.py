# SPDX-License-Identifier: LGPL-2.1-or-later
"""A simulated cluster whose agents keep their events, as real agents do."""

from typing import Any

from simtest.world import CheckedWorld
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.status.event_history import EventHistory
from synod.model.events.records import Event, parse_cursor
from synod.model.spec import UnitSpec
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import SEC


class EventWorld(CheckedWorld):
    def __init__(self, *specs: UnitSpec, nodes: str = "abc", is_compacting: bool = False) -> None:
        self.histories: dict[str, EventHistory] = {}
        super().__init__(0, nodes, specs, make_node=self._observed_node)
        for machine in self.machines.values() if is_compacting else ():
            machine.growth_bytes_min = 1 << 10
        self.form()
        self.run(3 * SEC)

    def _observed_node(self, **arguments: Any) -> Node:
        node = Node(**arguments)
        history = self.histories[node.view.me] = EventHistory(node, "id-0", lambda: self.clock.now)
        node.apply_entry = history.apply_entry
        return node

    def step(self, machine: Machine, event: events.Event) -> tuple[effects.Effect, ...]:
        asked = super().step(machine, event)
        self.histories[machine.name].observe()
        return asked


class Reader:
    """A program that keeps nothing but the text of its cursor."""

    def __init__(self, world: EventWorld, node: str, cursor: str = "") -> None:
        self.world, self.node, self.cursor = world, node, cursor
        self.events: list[Event] = []
        self.lines()

    def lines(self, prefix: str | tuple[str, ...] = "") -> list[str]:
        """Read on, and describe all events so far whose kinds begin with a prefix."""
        batch = None
        while batch != []:
            batch, cursor = self.world.histories[self.node].read(parse_cursor(self.cursor))
            self.events, self.cursor = self.events + batch, str(cursor)
        return [
            " ".join(filter(None, (one.kind, one.unit, one.ticket, one.source, one.node, one.reason)))
            for one in self.events
            if one.kind.startswith(prefix)
        ]
