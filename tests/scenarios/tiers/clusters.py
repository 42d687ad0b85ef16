# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clusters of two tiers: the voters a, b and c, of which a leads, and satellites."""

from collections.abc import Callable

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.codec import decode_message
from synod.engine.protocol.requests import AttributeRequest
from synod.model.commands import RequestedRole
from synod.model.spec import UnitSpec
from synod.sim.machine.gossip import GOSSIP_PREFIX
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import SEC, node_of, on, places, synodctl, systemctl

A, B, C, X, Y, Z = map(NodeName, "abcxyz")


def tiered(
    *specs: UnitSpec,
    children: str = "xyz",
    seed: int = 0,
    prepare: Callable[[Machine], None] = lambda _: None,
) -> CheckedWorld:
    world = CheckedWorld(seed, "abc" + children, specs)
    world.roles = dict.fromkeys(map(NodeName, children), RequestedRole.SATELLITE)
    for machine in world.machines.values():
        prepare(machine)
    world.form()
    world.run(3 * SEC)
    return world


def parent_of(world: CheckedWorld, child: str) -> NodeName | None:
    return node_of(world, child).view.parent


def attach(world: CheckedWorld, **parents: str) -> None:
    """Move each child to a parent, by putting both into a zone."""
    for node, zone in (parents | {parent: parent for parent in parents.values()}).items():
        assert (
            synodctl(world, "a", AttributeRequest(node=NodeName(node), name="zone", value=zone)).status == 0
        )
    world.run_until(lambda: all(parent_of(world, one) == parents[one] for one in parents), "children move")
    world.run(SEC)


def running_pair(*, seed: int = 0, x: str = "b") -> CheckedWorld:
    """Return a cluster with db on x, and web bound to it on y, whose parent is c. db may move to z."""
    db, web = on("db", "x", "z"), on("web", "y", binds_to="db", after="db")
    world = tiered(db, web, seed=seed)
    attach(world, x=x, y="c", z="a")
    assert systemctl(world, "z", "start", "web").status == 0
    world.run(SEC + seed * 170_000)
    assert places(world) == ("x", "y")
    return world


def record_messages(world: CheckedWorld) -> list[tuple[NodeName, NodeName, object]]:
    """Return a list that gets the sender, the receiver and the content of each later engine message."""
    sent: list[tuple[NodeName, NodeName, object]] = []
    send = world.network.send

    def record(source: NodeName, target: NodeName, data: bytes) -> None:
        if not data.startswith(GOSSIP_PREFIX):
            sent.append((source, target, decode_message(data)))
        send(source, target, data)

    world.network.send = record  # type: ignore[method-assign]
    return sent
