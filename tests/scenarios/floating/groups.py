# SPDX-License-Identifier: LGPL-2.1-or-later
"""Floating groups for the scenarios, and what the simulated machines say about them."""

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import StartUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import SEC, becomes, cluster, spec, synodctl, u, where

VIP = "synod-address@vip"
LONG = 25 * SEC
"""Longer than a lease, and than any wait for a silent node."""


def floating(name: str, **keys: object) -> UnitSpec:
    """Annotate NAME.service with AllowOverlap=yes."""
    return spec(name, instances=None, is_floating=True, **keys)


def needing(name: str) -> dict[str, object]:
    return {"requires": name, "after": name, "colocate_with": name}


def shaped(shape: str, **keys: object) -> tuple[UnitSpec, ...]:
    """Return an address with these keys: alone, in front of a per-node proxy, or in a group with a proxy."""
    return {
        "alone": (floating(VIP, **keys),),
        "per-node": (spec("proxy", instances=None), floating(VIP, **needing("proxy"), **keys)),
        "group": (floating(VIP, **keys), floating("proxy", **needing(VIP))),
    }[shape]


def serving(world: CheckedWorld) -> str:
    """Return the nodes that have the address, and the proxy if there is one."""
    has_proxy = u("proxy") in world.specs
    return "".join(name for name in where(world, VIP) if not has_proxy or name in where(world, "proxy"))


def started(world: CheckedWorld, home: str) -> CheckedWorld:
    """Start all units, and check where they come up."""
    world.run(3 * SEC)  # until the voters are chosen
    assert synodctl(world, "a", StartUnits(unit=list(world.specs)[-1], is_waiting=True)).status == 0
    becomes(world, lambda: serving(world) == home, f"{home} serves", SEC)
    return world


def running(nodes: str = "abc", home: str = "a", shape: str = "alone", /, **keys: object) -> CheckedWorld:
    """Return a cluster whose address runs on its preferred node ``home``."""
    return started(cluster(*shaped(shape, prefer=f"{home}:10", **keys), nodes=nodes), home)


def isolate(world: CheckedWorld, side: str) -> None:
    world.network.isolate(lambda name: name in side, tuple(map(NodeName, world.machines)))


def stays(world: CheckedWorld, nodes: str, usec: int = 5 * SEC) -> None:
    """Check that exactly these nodes have the address for a time."""
    until = world.clock.now + usec
    world.run_until(lambda: where(world, VIP) != nodes or world.clock.now >= until, "time passes", 2 * usec)
    assert where(world, VIP) == serving(world) == nodes
