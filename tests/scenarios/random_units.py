# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three units with random dependencies, and random commands that run one at a time on an idle cluster.

systemd.unit(5) determines which units must be up and down after each command. In addition, a unit may be up
if it once stopped with another unit and has not been stopped explicitly since. This is the first intended
difference in synod-differences(7).
"""

import itertools
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from simtest.world import CheckedWorld
from synod.base.ids import UnitName
from synod.engine.protocol.requests import RestartUnits, StartUnits, StopUnits
from synod.sim.clock import Rng
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import SEC, cluster, on, synodctl, systemctl, u, where

UNITS: Final = ("db", "web", "app")
PULLS: Final = ("requires", "binds_to", "wants", "upholds")
NEEDS: Final = ("requires", "binds_to", "requisite")
STOPS: Final = (*NEEDS, "part_of", "stop_propagated_from")
CRASH_STOPS: Final = ("binds_to", "stop_propagated_from")
KEYS: Final = (*STOPS, "wants")
COMMANDS: Final = (
    "start",
    "start",
    "start",
    "stop",
    "stop",
    "restart",
    "restart",
    "crash",
    "synodctl start",
    "synodctl stop",
    "kill-agent",
)


@dataclass(frozen=True, slots=True)
class Edge:
    """``unit`` names ``other`` by a key."""

    unit: str
    key: str
    other: str


def count_runs(world: CheckedWorld) -> dict[str, int]:
    """Return live start counters that survive reboots, unlike those of a node."""
    runs, names, inner = dict.fromkeys(UNITS, 0), {u(name): name for name in UNITS}, world.moved

    def moved(machine: Machine, unit: UnitName, old: str, new: str) -> None:
        if unit in names and new == "activating":
            runs[names[unit]] += 1
        inner(machine, unit, old, new)

    world.moved = moved  # type: ignore[method-assign]
    return runs


class RandomUnits:
    """A cluster, and the expected state of its units between two commands."""

    keys: tuple[str, ...] = KEYS

    def __init__(self, seed: int, nodes: str) -> None:
        self.homes = dict(zip(UNITS, nodes, strict=True))
        rng = self.rng = Rng("mixture", seed)
        pairs = [pair for pair in itertools.combinations(UNITS, 2) for _ in range(rng.below(3))]
        self.edges = [Edge(unit, self._pick(self.keys), other) for other, unit in pairs]
        self.per_node = [name for name in UNITS if rng.below(3) == 0]
        specs = (on(name, *self._nodes(name), **self._keys(name)) for name in UNITS)
        self.world = cluster(*specs, seed=seed)
        self._runs = count_runs(self.world)
        self.world.run(3 * SEC)
        self.waiting = set[str]()
        """The units that stopped with another unit."""
        self.crashed, self.history = set[str](), list[str]()

    def _pick(self, choices: Sequence[str]) -> str:
        return choices[self.rng.below(len(choices))]

    def _nodes(self, name: str) -> str:
        return self.homes[name]

    def _keys(self, name: str) -> dict[str, object]:
        own = [edge for edge in self.edges if edge.unit == name]
        keys = {key: " ".join({edge.other: 0 for edge in own if edge.key == key}) for key in self.keys}
        after = " ".join({edge.other: 0 for edge in own})
        instances = None if name in self.per_node else 1
        return {**keys, "after": after, "failure_limit": 0, "instances": instances}

    def __str__(self) -> str:
        edges = ", ".join(f"{edge.unit} {edge.key} {edge.other}" for edge in self.edges)
        return f"{edges}; {self.homes}; Instances=all: {self.per_node}; {', '.join(self.history)}"

    def draw(self) -> tuple[str, str]:
        return self._pick(COMMANDS), self._pick(UNITS)

    def up(self) -> set[str]:
        return {name for name in UNITS if where(self.world, name)}

    def runs(self) -> dict[str, int]:
        """Return how often each unit was started, on whatever node."""
        return dict(self._runs)

    def dependencies(
        self, units: Iterable[str], keys: Collection[str], but: Collection[str] = ()
    ) -> set[str]:
        """Return the units and their transitive dependencies by ``keys``, but not through ``but``."""
        found = set(units)
        for edge in reversed(self.edges):
            if edge.unit in found and edge.key in keys and edge.unit not in but:
                found.add(edge.other)
        return found

    def dependents(self, units: Iterable[str], up: set[str]) -> set[str]:
        """Return the units and the running units that stop with them, transitively."""
        found = set(units)
        for edge in self.edges:
            if edge.other in found and edge.key in STOPS and edge.unit in up:
                found.add(edge.unit)
        return found

    def _is_left_out(self, command: str, name: str, up: set[str]) -> bool:
        """Whether to skip a command: its unit has no node, or a start would lack a Requisite= unit."""
        verb = command.split()[-1]
        is_passed_on = verb in ("stop", "restart") and self.dependents([name], up) != {name}
        if name not in up and (verb == "crash" or is_passed_on):
            is_here = command == "stop" and name not in self.per_node
            return name not in self.crashed or not (is_here or command == "synodctl stop")
        pulled = self.dependencies([name], PULLS) if verb in ("start", "restart") else set()
        pulled |= self.dependencies(self.dependents([name], up), PULLS) if verb == "restart" else set()
        lacking = (edge for edge in self.edges if edge.key == "requisite" and edge.other not in up)
        return any(edge.unit in pulled for edge in lacking)

    def _ended(self, verb: str, name: str, up: set[str]) -> set[str]:
        if verb == "crash":
            bound = {edge.unit for edge in self.edges if edge.other == name and edge.key in CRASH_STOPS}
            return {name} | self.dependents(bound & up, up)
        return up & self.dependents([name], up) if verb in ("stop", "restart") else set()

    def _run_command(self, command: str, name: str) -> None:
        world, home = self.world, self.homes[name]
        self.history.append(f"{command} {name}")
        if command == "crash":
            world[home].services.crash(u(name))
        elif command == "kill-agent":
            world[home].kill_agent()
        elif command == "synodctl restart":
            assert synodctl(world, "a", RestartUnits(unit=u(name))).status == 0, str(self)
        elif command.startswith("synodctl"):
            request = (StartUnits if command.endswith("start") else StopUnits)(unit=u(name), is_waiting=True)
            assert synodctl(world, "a", request).status == 0, str(self)
        else:
            assert systemctl(world, home, command, name).status == 0, str(self)
        world.run(3 * SEC)

    def do(self, command: str, name: str) -> None:
        """Run a command, and check the resulting state of all units."""
        up, before, verb = self.up(), self.runs(), command.split()[-1]
        if self._is_left_out(command, name, up):
            return
        self._run_command(command, name)
        started = self.started_since(before)
        self._check(verb, name, up, started)
        if verb != "kill-agent":
            self.crashed = (self.crashed - {name} | ({name} if verb == "crash" else set())) - self.up()

    def started_since(self, before: dict[str, int]) -> dict[str, int]:
        return {unit: runs - before[unit] for unit, runs in self.runs().items() if runs != before[unit]}

    def _check(self, verb: str, name: str, up: set[str], started: dict[str, int]) -> None:
        ended, now = self._ended(verb, name, up), self.up()
        jobs = {"start": {name}, "restart": ended | {name}}.get(verb, set())
        required = self.dependencies(jobs, PULLS, but=up - jobs)
        self.waiting = (self.waiting | ended) - ({name} if verb != "kill-agent" else set())
        may_come = self.dependencies(self.waiting | required, PULLS) if required else set()
        assert (up - ended) | required <= now <= (up - ended) | required | may_come, f"{self}: up are {now}"
        assert started == dict.fromkeys(now - (up - ended), 1), f"{self}: started were {started}"
        self.waiting -= now
        assert all(self.dependencies([unit], STOPS) - {unit} - now for unit in self.waiting), (
            f"{self}: one is left"
        )
