# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs random commands twice: slowly, and then quickly or while a node is isolated or off.

Only the order of the commands may affect the outcome. Fuzz runs cannot check this, because a unit that stays
down forever violates no invariant.
"""

import os
from dataclasses import dataclass, replace
from random import Random
from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, synodctl, u, where

KEYS: Final = ("requires", "binds_to", "part_of", "wants")
PLACES: Final = (("b", 1), ("c", 1), ("b", None), ("c", None), ("bc", None))
NAMES: Final = ("db", "web", "top")
SLOW_USEC: Final = 900 * MSEC
"""Enough time for a chain of three units to start or stop, and for the log to record it."""


@dataclass(frozen=True)
class Scenario:
    specs: list[UnitSpec]
    up: list[str]
    commands: list[tuple[StartUnits | StopUnits, int]]
    """Each with the pause that follows it."""
    fault: str
    work_usec: int


def draw_scenario(rng: Random) -> Scenario:
    names, specs = NAMES[: rng.choice((2, 3))], list[UnitSpec]()
    for place, name in enumerate(names):
        (nodes, instances), provider = rng.choice(PLACES), rng.choice(names[: place or 1])
        keys = {rng.choice(KEYS): provider, "after": provider} if place else {}
        specs.append(on(name, *nodes, instances=instances, **keys))
    kinds = rng.choices((StartUnits, StopUnits), k=rng.choice((2, 3, 3)))
    commands = [kind(unit=u(rng.choice(names)), is_waiting=False) for kind in kinds]
    return Scenario(
        specs=specs,
        up=[name for name in names if rng.random() < 0.6],
        commands=[(command, rng.choice((0, 2, 5, 10, 20, 40, 100)) * MSEC) for command in commands],
        fault=rng.choice(("", "", "late", "killed")),
        work_usec=rng.choice((20, 20, 100)) * MSEC,
    )


def begin(scenario: Scenario) -> CheckedWorld:
    world = cluster(*scenario.specs)
    world.run(1500 * MSEC)
    for name in NAMES:
        behave(world, name, start_usec=scenario.work_usec, stop_usec=scenario.work_usec)
    for name in scenario.up:
        synodctl(world, "a", StartUnits(unit=u(name), is_waiting=False))
    world.run(SLOW_USEC)
    return world


def play(scenario: Scenario, *, is_slow: bool) -> list[str]:
    """Return where each unit runs in the end."""
    world = begin(scenario)
    if scenario.fault == "late" and not is_slow:
        world.network.isolate(lambda name: name == "c", tuple(world.machines))
    elif scenario.fault == "killed" and not is_slow:
        world["c"].kill_agent()
    for command, pause in scenario.commands:
        assert synodctl(world, "a", command).status == 0
        world.run(SLOW_USEC if is_slow else pause)
    world.network.heal_all()
    world.run(SEC if is_slow else 4 * SEC)
    return [where(world, name) for name in NAMES]


@pytest.mark.parametrize("seed", range(100))
def test_the_timing_of_commands_does_not_change_the_outcome(seed: int) -> None:
    scenario = draw_scenario(Random(f"{seed} {os.environ.get('SYNOD_SALT', '')}"))
    assert play(scenario, is_slow=False) == play(scenario, is_slow=True), scenario


@pytest.mark.parametrize("seed", range(40))
def test_an_absent_node_does_not_change_the_outcome(seed: int) -> None:
    """Two units only: a stop does not propagate through a unit that is down with its node."""
    rng = Random(f"away {seed} {os.environ.get('SYNOD_SALT', '')}")
    scenario = draw_scenario(rng)
    commands = [(command, pause) for command, pause in scenario.commands if command.unit != u("top")]
    scenario = replace(scenario, specs=scenario.specs[:2], up=list(NAMES[:2]), commands=commands[:2])
    world, node = begin(scenario), scenario.specs[0].nodes[0]
    if is_off := rng.random() < 0.6:
        world[node].power_cut()
    else:
        world.network.isolate(lambda name: name == node, tuple(world.machines))
    for command, _ in scenario.commands:
        world.run(rng.choice((0, 1, 3, 10)) * SEC)
        assert synodctl(world, "a", command).status == 0
    if is_off:
        world[node].power_on()
    world.network.heal_all()
    world.run(10 * SEC)
    assert [where(world, name) for name in NAMES] == play(scenario, is_slow=True), (scenario, is_off)
