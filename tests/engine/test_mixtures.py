# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three units that name each other by keys drawn at random, and one command after the other, at rest.

What must be up and down after each follows from systemd.unit(5). What may be up besides is what once went
down with another unit, and nobody has stopped since: the first intended difference of synod-unit(5).
"""

import itertools
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

import pytest
from scenario import SEC, cluster, on, synodctl, systemctl, u, where

from synod.engine.requests import StartUnits, StopUnits
from synod.sim.clock import Dice

UNITS: Final = ("db", "web", "app")
PULLS: Final = ("requires", "binds_to", "wants")
NEEDS: Final = ("requires", "binds_to", "requisite")
STOPS: Final = (*NEEDS, "part_of", "stop_propagated_from")
FALLS: Final = ("binds_to", "stop_propagated_from")
KEYS: Final = (*STOPS, "wants")
COMMANDS: Final = (
    "start", "start", "start", "stop", "stop", "restart", "restart", "crash", "synodctl start",
    "synodctl stop", "kill-agent",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Edge:
    """``unit`` names ``other`` by a key."""

    unit: str
    key: str
    other: str


class Mixture:
    """A cluster, and what is known of its units between two commands."""

    def __init__(self, seed: int, nodes: str) -> None:
        self.homes = dict(zip(UNITS, nodes, strict=True))
        dice = self.dice = Dice("mixture", seed)
        pairs = [pair for pair in itertools.combinations(UNITS, 2) for _ in range(dice.below(3))]
        self.edges = [Edge(unit, KEYS[dice.below(len(KEYS))], other) for other, unit in pairs]
        self.everywhere = [name for name in UNITS if dice.below(3) == 0]
        specs = (on(name, home, **self._keys(name)) for name, home in self.homes.items())
        self.world = cluster(*specs, seed=seed)
        self.world.run(3 * SEC)
        self.waiting = set[str]()
        """What went down with another unit."""
        self.crashed, self.typed = set[str](), list[str]()

    def _keys(self, name: str) -> dict[str, object]:
        own = [edge for edge in self.edges if edge.unit == name]
        keys = {key: " ".join({edge.other: 0 for edge in own if edge.key == key}) for key in KEYS}
        after = " ".join({edge.other: 0 for edge in own})
        instances = None if name in self.everywhere else 1
        return {**keys, "after": after, "failure_limit": 0, "instances": instances}

    def __str__(self) -> str:
        edges = ", ".join(f"{edge.unit} {edge.key} {edge.other}" for edge in self.edges)
        return f"{edges}; {self.homes}; Instances=all: {self.everywhere}; {', '.join(self.typed)}"

    def draw(self) -> tuple[str, str]:
        return COMMANDS[self.dice.below(len(COMMANDS))], UNITS[self.dice.below(len(UNITS))]

    def up(self) -> set[str]:
        return {name for name in UNITS if where(self.world, name)}

    def runs(self) -> dict[str, int]:
        return {name: self.world[home].services.runs(u(name)) for name, home in self.homes.items()}

    def below(self, units: Iterable[str], keys: Collection[str], but: Collection[str] = ()) -> set[str]:
        """Return units and what they name by keys, at any remove; not by way of ``but``."""
        found = set(units)
        for edge in reversed(self.edges):
            if edge.unit in found and edge.key in keys and edge.unit not in but:
                found.add(edge.other)
        return found

    def above(self, units: Iterable[str], up: set[str]) -> set[str]:
        """Return units, and what runs and is stopped with them, at any remove."""
        found = set(units)
        for edge in self.edges:
            if edge.other in found and edge.key in STOPS and edge.unit in up:
                found.add(edge.unit)
        return found

    def _is_left_out(self, command: str, name: str, up: set[str]) -> bool:
        """Whether a command is for a unit that has no place, or a start lacks what nobody starts for it."""
        verb = command.split()[-1]
        is_passed_on = verb in ("stop", "restart") and self.above([name], up) != {name}
        if name not in up and (verb == "crash" or is_passed_on):
            is_here = command == "stop" and name not in self.everywhere
            return name not in self.crashed or not (is_here or command == "synodctl stop")
        pulled = self.below([name], PULLS) if verb in ("start", "restart") else set()
        pulled |= self.below(self.above([name], up), PULLS) if verb == "restart" else set()
        lacking = (edge for edge in self.edges if edge.key == "requisite" and edge.other not in up)
        return any(edge.unit in pulled for edge in lacking)

    def _ended(self, verb: str, name: str, up: set[str]) -> set[str]:
        if verb == "crash":
            bound = {edge.unit for edge in self.edges if edge.other == name and edge.key in FALLS}
            return {name} | self.above(bound & up, up)
        return up & self.above([name], up) if verb in ("stop", "restart") else set()

    def _type(self, command: str, name: str) -> None:
        world, home = self.world, self.homes[name]
        self.typed.append(f"{command} {name}")
        if command == "crash":
            world[home].services.crash(u(name))
        elif command == "kill-agent":
            world[home].kill_agent()
        elif command.startswith("synodctl"):
            request = (StartUnits if command.endswith("start") else StopUnits)(unit=u(name), is_waiting=True)
            assert synodctl(world, "a", request).status == 0, str(self)
        else:
            assert systemctl(world, home, command, name).status == 0, str(self)
        world.run(3 * SEC)

    def do(self, command: str, name: str) -> None:
        """Type a command, and hold what has become of all units against what it means."""
        up, before, verb = self.up(), self.runs(), command.split()[-1]
        if self._is_left_out(command, name, up):
            return
        self._type(command, name)
        ended, now = self._ended(verb, name, up), self.up()
        jobs = {"start": {name}, "restart": ended | {name}}.get(verb, set())
        due = self.below(jobs, PULLS, but=up - jobs)
        self.waiting = (self.waiting | ended) - ({name} if verb != "kill-agent" else set())
        may_come = self.below(self.waiting | due, PULLS) if due else set()
        assert (up - ended) | due <= now <= (up - ended) | due | may_come, f"{self}: up are {now}"
        started = {unit: runs - before[unit] for unit, runs in self.runs().items() if runs != before[unit]}
        assert started == dict.fromkeys(now - (up - ended), 1), f"{self}: started were {started}"
        self.waiting -= now
        assert all(self.below([unit], STOPS) - {unit} - now for unit in self.waiting), f"{self}: one is left"
        if verb != "kill-agent":
            self.crashed = (self.crashed - {name} | ({name} if verb == "crash" else set())) - now


@pytest.mark.parametrize(
    ("seed", "nodes"),
    [
        *((seed, "abc") for seed in (*range(30), 48, 342, 408, 516)),
        *zip(range(30, 42), itertools.cycle(("abb", "aab", "aba", "aaa"))),
    ],
)
def test_each_command_does_what_it_says_whatever_the_keys(seed: int, nodes: str) -> None:
    mixture = Mixture(seed, nodes)
    for _ in range(16):
        mixture.do(*mixture.draw())
