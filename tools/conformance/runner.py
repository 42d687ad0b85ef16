# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs a batch of cells on real nodes in parallel: on one node by itself, or on a cluster of three."""

import json
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

from conformance.matrix import EVENTS, ROLES, SEVERAL, Cell
from conformance.outcome import Outcome
from harness.cluster import NODES, Cluster, at_once
from synod.base.errors import TimedOutError

HELPER: Final = (Path(__file__).parent / "node_helper.py").read_text()
REST_SEC: Final = 2.0
"""How long nothing may change before all is said to have settled."""
END_SEC: Final = 6.0
"""The same at the end: a unit that nobody needs is stopped after five seconds."""
POLL_SEC: Final = 0.5
SETTLE_SEC: Final = 120.0
BATCH: Final = 400
"""Units that one command line names."""

Task = Sequence[Any]


class World:
    """Where each role runs, and what is done there."""

    def __init__(self, cluster: Cluster, nodes: Sequence[str]) -> None:
        self._cluster = cluster
        self.nodes = tuple(dict.fromkeys(nodes))
        self._node_of = dict(zip(ROLES, nodes, strict=True))
        self._begun: dict[Cell, float] = {}
        self._status: dict[Cell, int] = {}

    def _node(self, cell: Cell, role: str) -> str:
        return self._node_of[cell.place(role)]

    def do(self, tasks: dict[str, list[Task]], timeout: float = 300) -> dict[str, list[Any]]:
        """Let every node do its tasks, and return what came of them."""

        def ask(node: str) -> Any:
            stdin = json.dumps(tasks[node])
            return json.loads(self._cluster.ok(node, "python3", "-c", HELPER, stdin=stdin, timeout=timeout))

        return dict(zip(tasks, at_once(ask, tasks), strict=True))

    def install(self, cells: Sequence[Cell], *, is_cluster: bool) -> None:
        """Write all unit files on every node."""
        files = {
            cell.unit(role): cell.text(role, self._node(cell, role) if is_cluster else "")
            for cell in cells
            for role in cell.rule.roles
        }
        self._cluster.write_units(files, self.nodes)

    def clear(self, cells: Sequence[Cell]) -> None:
        """Stop all units, and remove their files from every node."""
        names = [cell.unit(role) for cell in cells for role in cell.rule.roles]
        self.do({node: [("clear", names)] for node in self.nodes})

    def start(self, pairs: Iterable[tuple[Cell, str]]) -> None:
        """Start units where they belong."""
        tasks: dict[str, list[Task]] = {node: [] for node in self.nodes}
        for cell, role in pairs:
            tasks[self._node(cell, role)].append(("apply", "start", cell.unit(role)))
        self.do(tasks)

    def apply(self, cells: Sequence[Cell]) -> None:
        """Let the event of each cell happen."""
        asked: dict[str, list[Cell]] = {node: [] for node in self.nodes}
        for cell in cells:
            asked[self._node(cell, cell.acted_on[-1])].append(cell)
        tasks = {
            node: [("apply", cell.event.verb, *map(cell.unit, cell.acted_on)) for cell in there]
            for node, there in asked.items()
        }
        for node, found in self.do(tasks).items():
            for cell, (begun, status) in zip(asked[node], found, strict=True):
                self._begun[cell], self._status[cell] = begun, status

    def states(self, cells: Sequence[Cell]) -> tuple[dict[str, str], int]:
        """Return the state of every unit where it belongs, and how many jobs there are."""
        tasks: dict[str, list[Task]] = {}
        for node in self.nodes:
            pairs = ((cell, role) for cell in cells for role in cell.rule.roles)
            names = [cell.unit(role) for cell, role in pairs if self._node(cell, role) == node]
            tasks[node] = [("states", names[at : at + BATCH]) for at in range(0, len(names), BATCH)]
        found = [pair for answers in self.do(tasks).values() for pair in answers]
        states = {unit: state for known, _ in found for unit, state in known.items()}
        return states, sum(jobs for _, jobs in found)

    def settle(self, cells: Sequence[Cell], rest: float = REST_SEC) -> dict[str, str]:
        """Wait until nothing changes any more, and return the states."""
        deadline, last, since = time.monotonic() + SETTLE_SEC, None, time.monotonic()
        while True:
            time.sleep(POLL_SEC)
            now, jobs = self.states(cells)
            if now != last or jobs:
                last, since = now, time.monotonic()
            if since + rest < time.monotonic():
                return now
            if deadline < time.monotonic():
                raise TimedOutError(f"{', '.join(self.nodes)} do not settle: {jobs} jobs")

    def outcomes(self, cells: Sequence[Cell]) -> dict[Cell, Outcome]:
        """Return what became of every cell."""
        states = self.settle(cells, END_SEC)
        since = min(self._begun.values())
        rows = [
            (when, unit, what, node)
            for node, (found,) in self.do({node: [("journal", since)] for node in self.nodes}).items()
            for when, unit, what in found
        ]
        told: dict[str, list[tuple[float, str, str]]] = {}
        for when, unit, what, node in sorted(rows):
            told.setdefault(unit, []).append((when, what, node))
        return {cell: self._outcome(cell, states, told) for cell in cells}

    def _outcome(
        self, cell: Cell, states: dict[str, str], told: dict[str, list[tuple[float, str, str]]]
    ) -> Outcome:
        units = {role: cell.unit(role) for role in cell.rule.roles}
        history = sorted(
            (when, f"{role} {what}")
            for role, unit in units.items()
            for when, what, node in told.get(unit, ())
            if node == self._node(cell, role) and when >= self._begun[cell]
        )
        return Outcome(
            status=self._status[cell],
            states={role: states[unit] for role, unit in units.items()},
            history=tuple(what for _, what in history),
        )


def run_alone(cluster: Cluster, cells: Sequence[Cell], node: str) -> dict[Cell, Outcome]:
    """Run cells on one node that belongs to no cluster."""
    world = World(cluster, [node] * len(ROLES))
    world.install(cells, is_cluster=False)
    outcomes = _run(world, cells)
    world.clear(cells)
    return outcomes


def run_across(cluster: Cluster, cells: Sequence[Cell]) -> dict[Cell, Outcome]:
    """Run cells on the members of a cluster."""
    world = World(cluster, NODES)
    world.install(cells, is_cluster=True)
    cluster.wait_reported(cell.unit(role) for cell in cells for role in cell.rule.roles)
    outcomes = _run(world, cells)
    world.clear(cells)
    return outcomes


def _run(world: World, cells: Sequence[Cell]) -> dict[Cell, Outcome]:
    running = [cell for cell in cells if cell.event.needs_running_units]
    for place in range(len(ROLES)):
        world.start((cell, cell.rule.runs[place]) for cell in running if place < len(cell.rule.runs))
    world.settle(cells)
    for event in (*EVENTS, *SEVERAL):
        world.apply([cell for cell in cells if cell.event == event])
    return world.outcomes(cells)
