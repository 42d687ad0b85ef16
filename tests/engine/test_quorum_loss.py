# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnQuorumLoss=: what a node without the quorum does with a unit that nobody else can take over."""

from itertools import combinations

import pytest
from scenario import SEC, cluster, spec, systemctl, where

from synod.model.spec import UnitSpec
from synod.sim.world import World


def with_devices(*specs: UnitSpec) -> World:
    """Return a cluster in which every node can be reset by the others, with these units running."""
    world = cluster(*specs)
    for machine in world.machines.values():
        machine.devices.update((name, "works") for name in world.machines if name != machine.name)
        machine.kill_agent()  # which tells of its devices when it is back
    world.run(10 * SEC)
    for one in specs:
        systemctl(world, "a", "start", one.unit.removesuffix(".service"))
    return world


def scatter(world: World) -> None:
    """Let no node reach another one."""
    for name, peer in combinations(world.machines, 2):
        world.network.cut(name, peer)


def join_up(world: World) -> None:
    """Let all nodes reach each other again."""
    world.network.heal_all()
    world.run(20 * SEC)



def test_only_what_says_so_stops_without_the_quorum_and_comes_back_with_it() -> None:
    db, cache = spec("db", nodes="a"), spec("cache", nodes="a", stops_without_quorum=True)
    world = with_devices(db, cache)
    scatter(world)
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "cache")) == ("a", "")
    join_up(world)
    assert (where(world, "db"), where(world, "cache")) == ("a", "a")
    assert world["a"].boots == 1


@pytest.mark.parametrize(("node", "meanwhile"), [("a", ""), ("b", "b")])
def test_what_needs_it_stops_before_it_if_it_can_be_reached(node: str, meanwhile: str) -> None:
    cache = spec("cache", nodes="a", stops_without_quorum=True)
    world = with_devices(cache, spec("web", nodes=node, requires="cache", after="cache"))
    scatter(world)
    world.run(20 * SEC)
    assert (where(world, "cache"), where(world, "web")) == ("", meanwhile)
    join_up(world)
    assert (where(world, "cache"), where(world, "web")) == ("a", node)


@pytest.mark.parametrize("stops", [False, True])
def test_without_a_device_every_unit_with_a_grant_stops(stops: bool) -> None:
    world = cluster(spec("db", nodes="a", stops_without_quorum=stops))
    systemctl(world, "a", "start", "db")
    scatter(world)
    world.run(10 * SEC)
    assert where(world, "db") == ""
    join_up(world)
    assert where(world, "db") == "a"


@pytest.mark.parametrize("past", ["another agent", "a grant"])
def test_what_runs_everywhere_gets_no_node_reset(past: str) -> None:
    """Whatever its past, it needs no fuse."""
    free = spec("db", nodes="a", instances=None)
    world = cluster(spec("db", nodes="a") if past == "a grant" else free)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    if past == "a grant":
        for machine in world.machines.values():
            machine.reload({free.unit: free})
    else:
        world["a"].kill_agent()
    world.run(10 * SEC)
    scatter(world)
    world.run(20 * SEC)
    assert (world["a"].boots, where(world, "db")) == (1, "a")
