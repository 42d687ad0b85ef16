# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two clusters get the same commands, and in one of them all agents are killed after each command.

No expected outcome is needed. The clusters must agree on the running units, the number of starts, the state
of the watchdogs and the number of reboots.
"""

from collections.abc import Callable, Iterator
from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from tests.scenarios.helpers import MSEC, SEC, cluster, on, u, where

NAMES: Final = ("disk", "db", "web")
ORDERED: Final = ("requires", "binds_to", "part_of", "wants", "upholds", "requisite")
KEYS: Final = (*ORDERED, "conflicts", "on_failure", "on_success", "after", "requires_any")


def crash(world: CheckedWorld, node: str, name: str) -> None:
    if node in where(world, name):
        world[node].services.crash(u(name))


def reboot(world: CheckedWorld, node: str, _: str) -> None:
    world[node].shut_down(is_reboot=True)
    world.run(8 * SEC)


def isolate(world: CheckedWorld, node: str, _: str) -> None:
    for peer in world.machines:
        if peer != node:
            world.network.cut(node, peer)
    world.run(10 * SEC)
    world.network.heal_all()
    world.run(3 * SEC)


ACTIONS: Final[tuple[Callable[[CheckedWorld, str, str], object], ...]] = (
    *(
        lambda w, node, name, verb=verb: w.systemctl(node, verb, u(name))
        for verb in ("start", "start", "start", "stop", "restart")
    ),
    lambda w, node, name: w.synodctl(node, StartUnits(unit=u(name), is_waiting=False)),
    lambda w, node, name: w.synodctl(node, StopUnits(unit=u(name), is_waiting=False)),
    crash,
    reboot,
    isolate,
)


def draw_spec(rng: Rng, name: str) -> UnitSpec:
    keys: dict[str, object] = {"instances": None if rng.chance(0.35) else 1}
    if earlier := NAMES[: NAMES.index(name)]:
        key, other = rng.pick(KEYS), rng.pick(earlier)
        keys |= dict.fromkeys((key, "after") if key in ORDERED else (key,), other)
    return on(name, *rng.pick(("a", "b", "c", "ab", "ac", "bc")), **keys)


def run_actions(seed: int, *, kills_agents: bool) -> Iterator[object]:
    """Yield the observable state after each action, until a command keeps waiting or a machine is off."""
    rng = Rng("twins", seed)
    specs = {name: draw_spec(rng, name) for name in NAMES}
    world = cluster(*specs.values())
    world.run(3 * SEC)
    machines = world.machines.values()
    for _ in range(8):
        name = rng.pick(NAMES)
        call = rng.pick(ACTIONS)(world, rng.pick(specs[name].nodes), name)
        world.run(2 * SEC)
        status = getattr(call, "status", 0)
        if status is None or not all(machine.is_on for machine in machines):
            return
        for machine in machines:
            if kills_agents:
                machine.kill_agent()
            world.run(1500 * MSEC)
        runs = {unit: sum(machine.services.runs(u(unit)) for machine in machines) for unit in NAMES}
        nodes = [(machine.boots, machine.watchdog.is_armed) for machine in machines]
        yield status, {unit: where(world, unit) for unit in NAMES}, runs, nodes


@pytest.mark.parametrize("seed", range(16))
def test_killing_idle_agents_changes_nothing(seed: int) -> None:
    assert list(run_actions(seed, kills_agents=True)) == list(run_actions(seed, kills_agents=False))
