# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which nodes have streams to each other, as a cluster grows and shrinks, and how the load is spread."""

from itertools import combinations

from simtest.convergence import converge
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol import messages
from synod.engine.protocol.events import PeerRoundTrip
from synod.engine.protocol.requests import Leave, RoleRequest
from synod.model.commands import RequestedRole
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    cluster,
    node_of,
    on,
    said,
    spec,
    state,
    synodctl,
    systemctl,
    voters,
)
from tests.scenarios.tiers.clusters import (
    A,
    B,
    C,
    X,
    Y,
    Z,
    parent_of,
    record_messages,
    running_pair,
    tiered,
)


def streams(world: CheckedWorld) -> set[str]:
    return {
        one + other for one, other in combinations(world.machines, 2) if world.network.has_stream(one, other)
    }


def loads(world: CheckedWorld) -> list[int]:
    return [len(node_of(world, name).view.children) for name in "abc"]


def test_the_sixth_member_makes_two_tiers_and_its_leaving_one_and_no_unit_is_touched() -> None:
    world = CheckedWorld(0, "abcxyz", [on("db", "x"), on("web", "y", binds_to="db", after="db")])
    world.roles = dict.fromkeys((X, Y), RequestedRole.SATELLITE)
    world.form("bcxy")
    assert systemctl(world, "a", "start", "web").status == 0
    world.run(3 * SEC)
    single_tier, order = streams(world), Order(world)
    assert len(single_tier) == 10

    world.join("z", "b", RequestedRole.SATELLITE)
    world.run(8 * SEC)
    assert streams(world) == {"ab", "ac", "bc"} | {f"{parent_of(world, child)}{child}" for child in "xyz"}
    assert node_of(world, "a").log_core.learners == ()

    assert synodctl(world, "z", Leave()).status == 0
    world.run(8 * SEC)
    assert streams(world) == single_tier
    assert node_of(world, "a").log_core.learners == (X, Y)
    assert [line for line in order.lines if line.startswith(("db", "web"))] == []
    assert said(world["a"], MessageId.NODE_LOST) == []


def test_a_child_becomes_a_voter_when_a_voter_leaves() -> None:
    world = cluster(on("db", "f"), nodes="abcdefg")
    world.run(5 * SEC)
    assert systemctl(world, "g", "start", "db").status == 0
    order = Order(world)
    assert synodctl(world, "b", Leave()).status == 0
    becomes(world, lambda: voters(world) == tuple("acdef") == state(world).mesh, "f votes")
    assert parent_of(world, "f") is None
    assert [line for line in order.lines if line.startswith("db")] == []


def test_a_child_can_admit_a_node_with_a_new_token() -> None:
    world = CheckedWorld(0, "abcdefg")
    world.form("bcdef")
    world.run(5 * SEC)
    assert parent_of(world, "f") is not None
    assert world.join("g", "f").status == 0
    converge(world, rest_usec=SEC)


def test_children_return_to_a_parent_that_is_back() -> None:
    world = tiered(spec("db"), children="rstuvwxyz")
    world["b"].power_cut()
    world.run(5 * SEC)
    assert {parent_of(world, child) for child in "rstuvwxyz"} == {A, C}
    world["b"].power_on()
    world.run(2 * SEC)
    becomes(world, lambda: loads(world) == [3, 3, 3], "the load is even", 300 * SEC)


def test_a_child_leaves_a_distant_parent() -> None:
    world = tiered()
    distant, agent = parent_of(world, "x"), world["x"].agent
    assert agent is not None
    for _ in range(15):
        for voter in (A, B, C):
            agent.step(PeerRoundTrip(peer=voter, span=Usec((80 if voter == distant else 1) * MSEC)))
        world.run(SEC)
    assert parent_of(world, "x") not in (None, distant)


def test_an_idle_child_gets_only_the_status_of_its_parent_and_sends_nothing() -> None:
    world = running_pair()
    world.run(3 * SEC)
    sent = record_messages(world)
    world.run(20 * SEC)
    assert [type(message) for *ends, message in sent if Z in ends] == [messages.ParentStatus] * 4


def test_a_child_that_was_off_finds_the_new_voter_although_the_old_one_is_gone() -> None:
    world = CheckedWorld(0, "abwxyz", [spec("db")])
    world.roles = dict.fromkeys(map(NodeName, "wxyz"), RequestedRole.SATELLITE)
    world.form()
    world.run(3 * SEC)
    assert state(world).mesh == (A,)
    world["x"].power_cut()
    assert synodctl(world, "a", RoleRequest(node=A, role=RequestedRole.SATELLITE)).status == 0
    becomes(world, lambda: parent_of(world, "a") == B, "b is the only voter")
    world["a"].power_cut()
    world["x"].power_on()
    world.run_until(lambda: world.is_settled(X), "x is back", 5 * SEC)


def test_a_demoted_voter_that_misses_the_commit_of_the_new_mesh_becomes_a_child() -> None:
    world = CheckedWorld(0, "abwxyz", [spec("db")])
    world.roles = dict.fromkeys(map(NodeName, "wxyz"), RequestedRole.SATELLITE)
    world.form()
    world.run(3 * SEC)
    world.synodctl("a", RoleRequest(node=B, role=RequestedRole.VOTER))
    world.run_until(lambda: voters(world) == (A, B), "both vote")
    world.synodctl("a", RoleRequest(node=B, role=RequestedRole.SATELLITE))
    leader, demoted = node_of(world, "a"), node_of(world, "b").log_core
    send = world.network.send

    def lose_replies(source: NodeName, target: NodeName, data: bytes) -> None:
        if source != B:
            send(source, target, data)

    def lose_commit(source: NodeName, target: NodeName, data: bytes) -> None:
        if target != B or B in leader.log_core.electors:
            send(source, target, data)

    world.run_until(lambda: leader.log_core.voters == (A,), "a begins to demote b")
    world.network.send = lose_replies  # type: ignore[method-assign]
    world.run(300 * MSEC)  # a proposes the mesh before the demotion is committed
    world.network.send = lose_commit  # type: ignore[method-assign]
    world.run_until(lambda: leader.state.mesh == (A,) and not leader.log_core.learners, "a has removed b")
    assert B in demoted.electors
    assert demoted.commit_index < leader.state.mesh_index <= demoted.last_index
    world.network.send = send  # type: ignore[method-assign]
    world.network.reset(A, B)
    becomes(world, lambda: parent_of(world, "b") == A, "b is a child", 3 * SEC)
    converge(world, rest_usec=SEC)
