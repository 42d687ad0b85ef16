# SPDX-License-Identifier: LGPL-2.1-or-later
"""Readiness, barriers and remote jobs between children, and what a satellite may send its parent."""

import pytest

from simtest.core.violation import ViolationError
from synod.base.streams import StreamKind
from synod.engine.context.view import EPOCH_NONE
from synod.engine.protocol import messages
from synod.engine.protocol.codec import encode_message
from synod.engine.protocol.requests import AttributeRequest, RestartUnits
from synod.log.protocol import messages as log_messages
from synod.log.protocol.entries import ReqId
from synod.model import commands
from synod.model.encoding import encode_command
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    node_of,
    on,
    places,
    state,
    synodctl,
    systemctl,
    u,
    where,
)
from tests.scenarios.tiers.clusters import A, B, C, X, Y, Z, attach, record_messages, running_pair, tiered


@pytest.mark.parametrize("are_parents_connected", [True, False])
def test_a_restart_from_a_third_child_keeps_the_order(are_parents_connected: bool) -> None:
    world = running_pair()
    if not are_parents_connected:
        world.network.cut(B, C)
        world.run(2 * SEC)
    behave(world, "web", stop_usec=SEC)
    order = Order(world)
    assert synodctl(world, "z", RestartUnits(unit=u("db"))).status == 0
    becomes(world, lambda: places(world) == ("x", "y"), "both are back")
    assert order.index("web inactive") < order.index("db deactivating")
    assert order.index("db active") < order.index("web activating")


def test_a_barrier_outlasts_the_loss_of_the_dependents_parent() -> None:
    world = running_pair()
    order = Order(world)
    world["c"].power_cut()
    assert systemctl(world, "x", "stop", "db").status == 0
    assert order.index("web inactive") < order.index("db deactivating")


def test_readiness_and_barriers_reach_only_children_with_a_dependent_unit() -> None:
    db = on("db", "x")
    world = tiered(db)
    web = on("web", "y", requires="db", after="db")
    world["y"].reload({web.unit: web})
    attach(world, x="b", y="c", z="c")
    sent = record_messages(world)
    assert systemctl(world, "z", "start", "db").status == 0
    assert where(world, "db") == "x"
    assert systemctl(world, "y", "start", "web").status == 0
    assert systemctl(world, "x", "stop", "db").status == 0
    routed = [
        (target, type(one))
        for _, target, one in sent
        if isinstance(one, messages.RouteUpdates | messages.Routed)
    ]
    assert {(Y, messages.RouteUpdates), (Y, messages.Routed)} <= set(routed)
    assert Z not in dict(routed)


def test_a_child_without_a_parent_keeps_providers_up_but_unconfirmed() -> None:
    world = running_pair()
    readiness = node_of(world, "y").readiness
    world.network.reset(Y, C)
    assert (readiness.is_up(u("db")), readiness.is_confirmed(u("db"))) == (True, False)
    world.run(500 * MSEC)
    assert readiness.is_confirmed(u("db"))


def test_a_child_whose_state_differs_stops() -> None:
    world = tiered()
    node_of(world, "x").state.nodes[Y].is_drained = True
    synodctl(world, "a", AttributeRequest(node=A, name="rack", value="1"))
    with pytest.raises(ViolationError, match=r"on x: .* differs from that of the voters"):
        world.run(3 * SEC)


def test_a_satellite_cannot_act_as_a_parent_or_speak_for_another_node() -> None:
    world = running_pair()
    log = node_of(world, "a").log_core
    pause, table = (
        encode_command(commands.Pause(is_paused=True)),
        messages.RouteUpdates(agent="", sequence=1, changes=()),
    )
    own, foreign = (
        log_messages.Forward(term=log.term, req=ReqId(client=name, boot="test", seq=1), payload=pause)
        for name in (X, C)
    )
    refused: list[log_messages.Message | messages.PeerMessage | messages.Relay] = [
        own,
        foreign,
        log_messages.ForwardBatch(proposals=(foreign,)),
        log_messages.LogStatus(leader=X, is_quorate=True),
        messages.LeaseRequest(nonce=1, children=(Y,)),
        messages.MeshUpdate(index=1000, nodes=(X,)),
        messages.Routed(
            source=Z, target=Y, message=messages.RemoteJob(order=1, unit=u("web"), verb="restart")
        ),
        messages.Relay(source=X, target=A, message=table),
        table,
    ]
    for count, message in enumerate(refused, 1):
        world.network.send(X, B, encode_message(message))
        world.run(50 * MSEC)
        assert node_of(world, "b").refused_messages == count, message
    order = messages.FenceOrder(order=1, target=Y, boot=world["y"].boot)
    world.network.send(X, B, encode_message(messages.Routed(source=X, target=C, message=order)))
    world.run(50 * MSEC)
    assert node_of(world, "c").refused_messages == 1
    assert (state(world).is_paused, places(world)) == (False, ("x", "y"))


@pytest.mark.parametrize("parent", "ab")
@pytest.mark.parametrize("is_reply_lost", [False, True])
def test_a_restart_runs_once_although_a_parent_on_its_route_fails(parent: str, is_reply_lost: bool) -> None:
    world = running_pair()
    behave(world, "db", start_usec=300 * MSEC)
    call = world.synodctl("z", RestartUnits(unit=u("db")))
    world.run(200 * MSEC if is_reply_lost else 0)
    world[parent].power_cut()
    assert world.wait(call, 5 * SEC).status == 0
    world.run(5 * SEC)
    assert world["x"].services.runs(u("db")) == 2


def test_a_child_forgets_the_exports_of_a_unit_that_it_no_longer_needs() -> None:
    db, web = on("db", "x", instances=None), on("web", "y", requires="db", after="db")
    world = tiered(db)
    world["y"].reload({web.unit: web})
    systemctl(world, "x", "start", "db")
    world.run(SEC)
    world["y"].reload({})
    world.run(SEC)
    systemctl(world, "x", "stop", "db")
    world["y"].reload({web.unit: web})
    world.run(SEC)
    assert not node_of(world, "y").readiness.is_up(db.unit)


def test_a_new_dependency_finds_a_provider_on_a_node_without_an_agent() -> None:
    db, web = on("db", "x"), on("web", "y", binds_to="db", after="db")
    world = tiered(db)
    systemctl(world, "x", "start", "db")
    world.run(SEC)
    world["x"].stop_agent()
    world.run(SEC)
    world["y"].reload({web.unit: web})
    world.run(SEC)
    assert node_of(world, "y").readiness.holders(db.unit) == (X,)


def test_large_exports_are_passed_on_in_parts_and_larger_ones_are_refused() -> None:
    world = tiered()
    attach(world, x="b", y="b")
    units = [u(f"{number:0240}") for number in range(messages.EXPORTS_MAX + 1)]
    exports = tuple(messages.Export(unit=unit, epoch=EPOCH_NONE) for unit in units)
    for child, listed in ((X, exports), (X, exports[1:]), (Y, exports[1:])):
        announce = messages.Announce(boot=world[child].boot, agent=1, exports=listed, sequence=100)
        world.network.send(child, B, encode_message(announce))
    world.run(SEC)
    world["c"].kill_agent()
    world.run(2 * SEC)
    assert node_of(world, "b").refused_messages == 1
    assert node_of(world, "c").readiness.holders(units[-1]) == (X, Y)


def test_a_child_keeps_its_routes_when_a_voter_briefly_takes_it_for_a_node_of_the_mesh() -> None:
    world = tiered()
    attach(world, x="b")
    for peers in ((A, B, X), (A, B)):
        world.network.set_wanted(C, dict.fromkeys(peers, StreamKind.MESH), is_idle=False)
        world.run(SEC)
    assert all(node_of(world, "x").readiness.has_route(name) for name in (A, B, C, Y, Z))
