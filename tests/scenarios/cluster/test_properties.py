# SPDX-License-Identifier: LGPL-2.1-or-later
"""The cluster property Strategy=: the placement of units that may run on any node."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.engine.protocol.requests import AttributeRequest, PropertyRequest
from synod.engine.status import cluster as status
from tests.scenarios.helpers import Order, cluster, node_of, spec, synodctl, systemctl, where

NAMES = ("one", "two", "three", "four")


def choose(world: CheckedWorld, strategy: str) -> None:
    assert synodctl(world, "b", PropertyRequest(name="Strategy", value=strategy)).status == 0


def world_with(strategy: str, *sizes: int) -> CheckedWorld:
    """Return a cluster whose nodes have 4, 8 and 16, with units that take some of it."""
    units = [spec(name, uses=f"memory:{size}") for name, size in zip(NAMES, sizes, strict=False)]
    world = cluster(*units)
    for node, amount in ("a", "4"), ("b", "8"), ("c", "16"):
        synodctl(world, "a", AttributeRequest(node=NodeName(node), name="memory", value=amount))
    choose(world, strategy)
    return world


def start_all(world: CheckedWorld, count: int) -> str:
    """Start units one after the other; return where they run."""
    for name in NAMES[:count]:
        assert systemctl(world, "a", "start", name).status == 0
    return "".join(where(world, name) for name in NAMES[:count])


@pytest.mark.parametrize(
    ("strategy", "nodes"),
    [
        ("", "abca"),
        ("utilization", "abca"),
        ("minimal", "aabb"),
        ("balanced", "cccb"),
        ("default", "abca"),
    ],
)
def test_where_units_go(strategy: str, nodes: str) -> None:
    """With balanced there are 8 left on b when c has 10, 10, 10 and 4 less."""
    world = world_with(strategy, 2, 2, 5, 2)
    assert start_all(world, 4) == nodes


def test_a_new_strategy_moves_nothing_that_runs() -> None:
    world = world_with("", 2, 2, 2, 2)
    before, order = start_all(world, 4), Order(world)
    for strategy in ("minimal", "balanced", "default", "utilization", ""):
        choose(world, strategy)
        world.run(3 * USEC_PER_SEC)
    assert order.lines == []
    assert "".join(where(world, name) for name in NAMES) == before


def test_a_unit_that_waits_for_capacity_starts_when_capacity_is_ignored() -> None:
    world = world_with("", 17, 17)
    assert systemctl(world, "a", "start", "one").status == 1
    choose(world, "default")
    world.run_until(lambda: where(world, "one") != "", "it starts", 30 * USEC_PER_SEC)
    order = Order(world)
    choose(world, "")
    world.run(3 * USEC_PER_SEC)
    assert [line for line in order.lines if line.startswith("one ")] == []
    assert systemctl(world, "a", "start", "two").status == 1


def test_it_is_shown_and_outlives_the_leader() -> None:
    world = world_with("minimal", 2)
    leader = world.leader()
    assert leader is not None
    leader.power_cut()
    world.run(20 * USEC_PER_SEC)
    survivor = next(name for name in "abc" if name != leader.name)
    shown = status.status(node_of(world, survivor))["properties"]
    assert shown == {
        "Strategy": "minimal",
        "VoterReplaceSec": "5min",
        "InhibitMaxSec": "30s",
        "FenceLostNodes": "needed",
        "FenceProof": "any",
        "VotersMin": "3",
    }
