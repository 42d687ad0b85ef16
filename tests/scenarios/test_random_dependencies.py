# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keys and commands drawn at random (random_units.py): also with mishaps, moves, Conflicts= and Upholds=."""

import itertools
from functools import partial
from typing import Final

import pytest

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo
from tests.scenarios.helpers import MSEC, SEC, synodctl, u, where
from tests.scenarios.random_units import KEYS, NEEDS, PULLS, STOPS, UNITS, Mixture

LAYOUTS: Final = ("abc", "abc", "abb", "aab", "aba", "aaa")
CHANGES: Final = ("move", "move", "drain", "reboot", "power loss")


def play(mixture: Mixture) -> None:
    for _ in range(16):
        mixture.do(*mixture.draw())


class Troubled(Mixture):
    """Something happens to a node while most commands are under way; they mean the same."""

    def _type(self, command: str, name: str) -> None:
        kind, node = self._pick(("", "", "kill", "kill", "reset", "reload", "freeze")), self._pick("abc")
        delay = self.rng.below((1, 15, 60, 150)[self.rng.below(4)]) * MSEC
        if kind and (kind, node, command.split()[0]) != ("kill", "a", "synodctl"):  # that would hang up
            self.typed.append(f"[{kind} {node} after {delay // MSEC} ms]")
            self.world.clock.after(delay, partial(self._befall, kind, node))
        super()._type(command, name)
        self.world.run(2 * SEC)

    def _befall(self, kind: str, node: str) -> None:
        machine = self.world[node]
        if kind == "kill":
            machine.kill_agent()
        elif kind == "reload":
            machine.reload(dict(machine.specs))
        elif kind == "freeze":
            machine.freeze_agent(300 * MSEC)
        else:
            for other in "abc".replace(node, ""):
                self.world.network.reset(NodeName(node), NodeName(other))


class Moving(Mixture):
    """Exclusive units may run anywhere. What ran before a move runs after it, and nothing else restarts."""

    def _nodes(self, name: str) -> str:
        return self.homes[name] if name in self.per_node else "abc"

    def draw(self) -> tuple[str, str]:
        commands = ("start", "start", "start", "stop", "restart", "synodctl restart", "crash", *CHANGES)
        return self._pick(commands), self._pick(UNITS)

    def do(self, command: str, name: str) -> None:
        self.homes |= {unit: where(self.world, unit) for unit in self.up()}
        if name not in self.up() and command in ("stop", "restart", "synodctl restart"):
            super().do("synodctl stop" if command == "stop" else "start", name)  # its place is not known
        elif command not in CHANGES:
            super().do(command, name)
        elif name in self.up() and name not in self.per_node:
            self._change(command, name)

    def _change(self, command: str, name: str) -> None:
        up, before, home = self.up(), self.runs(), self.homes[name]
        here = {name} if command == "move" else {unit for unit in up if self.homes[unit] == home}
        if command != "drain" and not here.isdisjoint(self.per_node):
            return  # whether an instance comes back after a boot hangs on how it was started
        falling = self.above(here - set(self.per_node), up)
        is_stranded = not self.below(falling, NEEDS, but=up - falling) <= up
        if is_stranded and command != "move":
            return
        self.typed.append(f"{command} {name} on {home}")
        self._send_away(command, name, ExitStatus.REFUSED if is_stranded else ExitStatus.SUCCESS)
        assert self.up() == up, f"{self}: up are {self.up()}"
        started = self.started_since(before)
        most = dict.fromkeys(() if is_stranded else falling, 1)
        # The loss of a node is no job: what is not bound runs on.
        is_right = started.items() <= most.items() if command == "power loss" else started == most
        assert is_right, f"{self}: started were {started}"

    def _send_away(self, command: str, name: str, status: ExitStatus) -> None:
        world, home = self.world, NodeName(self.homes[name])
        if command == "move":
            target = NodeName(self._pick("abc".replace(home, "")))
            assert synodctl(world, "a", MoveTo(unit=u(name), node=target)).status == status, str(self)
        elif command == "drain":
            synodctl(world, "a", Drain(node=home, is_drained=True))
            world.run(4 * SEC)
            synodctl(world, "a", Drain(node=home, is_drained=False))
        elif command == "reboot":
            world[home].shut_down(is_reboot=True)
            world.run(15 * SEC)
        else:
            world[home].power_cut()
            world.run(10 * SEC)
            world[home].power_on()
            world.run(5 * SEC)
        world.run(4 * SEC)


class Contested(Mixture):
    """A start also stops rivals, for good; and what is upheld comes back by itself."""

    keys = (*KEYS, "conflicts", "conflicts", "upholds", "upholds")

    def conflicts(self, units: set[str]) -> set[str]:
        pairs = [(edge.unit, edge.other) for edge in self.edges if edge.key == "conflicts"]
        return {one for pair in pairs for unit, one in (pair, pair[::-1]) if unit in units}

    def upheld(self, units: set[str]) -> set[str]:
        return {edge.other for edge in self.edges if edge.key == "upholds" and edge.unit in units}

    def _is_left_out(self, command: str, name: str, up: set[str]) -> bool:
        """Also where a unit is at odds with itself, and the stop that Upholds= cancels at once."""
        groups = (self.below([unit], (*PULLS, *STOPS)) for unit in UNITS)
        is_futile = command == "synodctl stop" and name in self.per_node and name in self.upheld(up)
        is_absurd = any(self.conflicts(group) & group for group in groups)
        return is_futile or is_absurd or super()._is_left_out(command, name, up)

    def _check(self, verb: str, name: str, up: set[str], started: dict[str, int]) -> None:
        ended, now = self._ended(verb, name, up), self.up()
        jobs = {"start": {name}, "restart": ended | {name}}.get(verb, set())
        due = self.below(jobs, PULLS, but=up - jobs)
        ousted = up & self.above(self.conflicts(due) & up, up)
        may_go = ended | (up & self.above(self.conflicts(self.below(jobs | self.waiting, PULLS)), up))
        self.waiting = (self.waiting | ended | (up - now)) - self.conflicts(due)
        self.waiting -= {name} if verb != "kill-agent" else set()
        upheld = self.upheld(now | self.waiting)  # what is to come back upholds already
        may_come = self.below(self.waiting | due | upheld, PULLS) if due or upheld else set()
        assert (up - may_go) | due <= now <= (up - ended - ousted) | may_come, f"{self}: up are {now}"
        assert not self.conflicts(now) & now, f"{self}: up are {now}"
        assert started.items() <= dict.fromkeys(now - (up - may_go), 1).items(), f"{self}: started {started}"
        if verb == "stop" and name in up & self.upheld(now - set(self.per_node)):
            is_able = not self.conflicts(self.below([name], PULLS)) and self.below([name], NEEDS) <= up
            assert name in now or not is_able, f"{self}: {name} is not upheld"
        self.waiting -= now


@pytest.mark.parametrize(
    ("seed", "nodes"),
    [
        *((seed, "abc") for seed in (*range(30), 48, 342, 408, 516)),
        *zip(range(30, 42), itertools.cycle(("abb", "aab", "aba", "aaa"))),
    ],
)
def test_each_command_does_what_it_says_whatever_the_keys(seed: int, nodes: str) -> None:
    play(Mixture(seed, nodes))


@pytest.mark.parametrize("seed", range(12))
def test_so_it_does_when_something_happens_to_a_node_meanwhile(seed: int) -> None:
    play(Troubled(seed, LAYOUTS[seed % len(LAYOUTS)]))


@pytest.mark.parametrize("seed", [*range(10), 89, 100])
def test_a_move_restarts_what_goes_along_and_leaves_nothing_down(seed: int) -> None:
    mixture = Moving(seed, LAYOUTS[seed % len(LAYOUTS)])
    for name in UNITS:
        mixture.do("start", name)
    play(mixture)


@pytest.mark.parametrize("seed", [*range(12), 16, 28, 39])
def test_a_start_stops_conflicting_units_and_only_what_is_upheld_comes_back(seed: int) -> None:
    play(Contested(seed, LAYOUTS[seed % len(LAYOUTS)]))
