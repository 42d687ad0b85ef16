# SPDX-License-Identifier: LGPL-2.1-or-later
"""Random keys and commands (random_units.py), also with faults, moves, Conflicts= and Upholds=."""

import itertools
from functools import partial
from typing import Final

import pytest

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Drain, MoveTo
from tests.scenarios.helpers import MSEC, SEC, synodctl, u, where
from tests.scenarios.random_units import KEYS, NEEDS, PULLS, STOPS, UNITS, RandomUnits

LAYOUTS: Final = ("abc", "abc", "abb", "aab", "aba", "aaa")
CHANGES: Final = ("move", "move", "drain", "reboot", "power loss")


def play(units: RandomUnits) -> None:
    for _ in range(16):
        units.do(*units.draw())


class WithFaults(RandomUnits):
    """A fault hits a node during most commands, which must not change their outcome."""

    def _run_command(self, command: str, name: str) -> None:
        kind, node = self._pick(("", "", "kill", "kill", "reset", "reload", "freeze")), self._pick("abc")
        delay = self.rng.below((1, 15, 60, 150)[self.rng.below(4)]) * MSEC
        if kind and (kind, node, command.split()[0]) != ("kill", "a", "synodctl"):  # that would hang up
            self.history.append(f"[{kind} {node} after {delay // MSEC} ms]")
            self.world.clock.after(delay, partial(self._inject, kind, node))
        super()._run_command(command, name)
        self.world.run(2 * SEC)

    def _inject(self, kind: str, node: str) -> None:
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


class WithMoves(RandomUnits):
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
            return  # whether an instance returns after a boot depends on how it was started
        stopping = self.dependents(here - set(self.per_node), up)
        is_stranded = not self.dependencies(stopping, NEEDS, but=up - stopping) <= up
        if is_stranded and command != "move":
            return
        self.history.append(f"{command} {name} on {home}")
        self._relocate(command, name, ExitStatus.REFUSED if is_stranded else ExitStatus.SUCCESS)
        assert self.up() == up, f"{self}: up are {self.up()}"
        started = self.started_since(before)
        most = dict.fromkeys(() if is_stranded else stopping, 1)
        # The loss of a node is no job: what is not bound runs on.
        is_right = started.items() <= most.items() if command == "power loss" else started == most
        assert is_right, f"{self}: started were {started}"

    def _relocate(self, command: str, name: str, status: ExitStatus) -> None:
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


class WithConflicts(RandomUnits):
    """A start also stops conflicting units permanently, and upheld units return by themselves."""

    keys = (*KEYS, "conflicts", "conflicts", "upholds", "upholds")

    def conflicts(self, units: set[str]) -> set[str]:
        pairs = [(edge.unit, edge.other) for edge in self.edges if edge.key == "conflicts"]
        return {other for pair in pairs for unit, other in (pair, pair[::-1]) if unit in units}

    def upheld(self, units: set[str]) -> set[str]:
        return {edge.other for edge in self.edges if edge.key == "upholds" and edge.unit in units}

    def _is_left_out(self, command: str, name: str, up: set[str]) -> bool:
        """Also skip self-contradictory dependencies, and stops that Upholds= cancels at once."""
        groups = (self.dependencies([unit], (*PULLS, *STOPS)) for unit in UNITS)
        is_futile = command == "synodctl stop" and name in self.per_node and name in self.upheld(up)
        is_contradictory = any(self.conflicts(group) & group for group in groups)
        return is_futile or is_contradictory or super()._is_left_out(command, name, up)

    def _check(self, verb: str, name: str, up: set[str], started: dict[str, int]) -> None:
        ended, now = self._ended(verb, name, up), self.up()
        jobs = {"start": {name}, "restart": ended | {name}}.get(verb, set())
        required = self.dependencies(jobs, PULLS, but=up - jobs)
        displaced = up & self.dependents(self.conflicts(required) & up, up)
        may_go = ended | (
            up & self.dependents(self.conflicts(self.dependencies(jobs | self.waiting, PULLS)), up)
        )
        self.waiting = (self.waiting | ended | (up - now)) - self.conflicts(required)
        self.waiting -= {name} if verb != "kill-agent" else set()
        upheld = self.upheld(now | self.waiting)  # a unit that will return already upholds others
        may_come = (
            self.dependencies(self.waiting | required | upheld, PULLS) if required or upheld else set()
        )
        assert (up - may_go) | required <= now <= (up - ended - displaced) | may_come, (
            f"{self}: up are {now}"
        )
        assert not self.conflicts(now) & now, f"{self}: up are {now}"
        assert started.items() <= dict.fromkeys(now - (up - may_go), 1).items(), f"{self}: started {started}"
        if verb == "stop" and name in up & self.upheld(now - set(self.per_node)):
            is_able = (
                not self.conflicts(self.dependencies([name], PULLS))
                and self.dependencies([name], NEEDS) <= up
            )
            assert name in now or not is_able, f"{self}: {name} is not upheld"
        self.waiting -= now


@pytest.mark.parametrize(
    ("seed", "nodes"),
    [
        *((seed, "abc") for seed in (*range(30), 48, 342, 408, 516)),
        *zip(range(30, 42), itertools.cycle(("abb", "aab", "aba", "aaa"))),
    ],
)
def test_commands_have_their_documented_effect_with_any_keys(seed: int, nodes: str) -> None:
    play(RandomUnits(seed, nodes))


@pytest.mark.parametrize("seed", range(12))
def test_commands_have_their_documented_effect_during_faults(seed: int) -> None:
    play(WithFaults(seed, LAYOUTS[seed % len(LAYOUTS)]))


@pytest.mark.parametrize("seed", [*range(10), 89, 100])
def test_a_move_restarts_the_dependents_and_leaves_no_unit_down(seed: int) -> None:
    units = WithMoves(seed, LAYOUTS[seed % len(LAYOUTS)])
    for name in UNITS:
        units.do("start", name)
    play(units)


@pytest.mark.parametrize("seed", [*range(12), 16, 28, 39])
def test_a_start_stops_conflicting_units_and_only_upheld_units_return(seed: int) -> None:
    play(WithConflicts(seed, LAYOUTS[seed % len(LAYOUTS)]))
