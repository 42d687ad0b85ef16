# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parents fail: their children attach elsewhere, resume the log, and keep their units."""

from collections import Counter
from collections.abc import Callable

import pytest

from simtest.convergence import agree, converge
from simtest.world import CheckedWorld
from synod.base.messages import MessageId
from synod.engine.protocol.requests import AttributeRequest, PowerOffAll
from synod.log.protocol import messages as log_messages
from synod.model.commands import NodeState
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    node_of,
    on,
    said,
    state,
    state_of,
    synodctl,
    systemctl,
)
from tests.scenarios.tiers.clusters import (
    A,
    B,
    C,
    X,
    Y,
    Z,
    attach,
    parent_of,
    record_messages,
    running_pair,
    tiered,
)


def stop_relaying(world: CheckedWorld) -> None:
    agent = world["b"].agent
    assert agent is not None
    agent.set_relaying(is_relaying=False)


def cut_from_the_voters(world: CheckedWorld) -> None:
    world.network.cut(B, A)
    world.network.cut(B, C)


FAILURES: dict[str, Callable[[CheckedWorld], None]] = {
    "power": lambda world: world["b"].power_cut(),
    "killed": lambda world: world["b"].kill_agent(),
    "frozen": lambda world: world["b"].freeze_agent(8 * SEC),
    "shutdown": lambda world: world["b"].shut_down(is_reboot=False),
    "cut from the child": lambda world: world.network.cut(B, X),
    "one way": lambda world: world.network.cut_one_way(X, B),
    "cut from the voters": cut_from_the_voters,
    "relays nothing": stop_relaying,
}


def touched(order: Order) -> list[str]:
    return [line for line in order.lines if line.startswith(("db", "web"))]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("failure", FAILURES)
def test_the_failure_of_a_parent_touches_no_unit_even_with_the_shortest_lease(
    failure: str, seed: int
) -> None:
    world = running_pair(seed=seed)
    order = Order(world)
    FAILURES[failure](world)
    world.run_until(lambda: parent_of(world, "x") in (A, C), "x has another parent", 2 * SEC)
    world.run(12 * SEC)
    assert touched(order) == []
    assert said(world["x"], MessageId.LEASE_LOST) == []
    assert node_of(world, "z").view.relayed[X].unresponsive == ((B,) if failure == "relays nothing" else ())


@pytest.mark.parametrize("seed", range(3))
def test_the_loss_of_a_parent_that_leads_touches_no_unit(seed: int) -> None:
    world = running_pair(seed=seed, x="a")
    order = Order(world)
    world["a"].power_cut()
    world.run(12 * SEC)
    assert touched(order) == []
    assert [state_of(world, child) for child in "xyz"] == [NodeState.ONLINE] * 3


def test_an_idle_child_notices_that_its_parent_withholds_entries() -> None:
    world = tiered()
    attach(world, x="b")
    stop_relaying(world)
    synodctl(world, "a", AttributeRequest(node=A, name="rack", value="1"))
    world.run(10 * SEC)
    assert node_of(world, "y").view.relayed[X].unresponsive == (B,)
    assert node_of(world, "x").state.nodes[A].attributes["rack"] == "1"


@pytest.mark.parametrize("usec", range(0, 8000, 1000))
def test_a_request_takes_effect_once_whenever_the_parent_fails(usec: int) -> None:
    world = tiered()
    attach(world, x="b")
    call = world.synodctl("x", AttributeRequest(node=X, name="rack", value="first"))
    world.run(usec)
    world["b"].power_cut()
    world.run(200 * MSEC)
    was_committed = "rack" in state(world).nodes[X].attributes
    synodctl(world, "a", AttributeRequest(node=X, name="rack", value="second"))
    assert world.wait(call).status == 0
    world.run(3 * SEC)
    assert state(world).nodes[X].attributes["rack"] == ("second" if was_committed else "first")
    agree(world)


def behind_the_snapshot(world: CheckedWorld) -> None:
    world["x"].stop_agent()
    world.run(SEC)
    for number in range(80):
        synodctl(world, "a", AttributeRequest(node=A, name="rack", value=str(number)))
        world.run(40 * MSEC)
    world["x"].is_agent_wanted = True
    world["x"].start_agent_later(0)


def with_a_short_log(machine: Machine) -> None:
    machine.growth_bytes_min = 1 << 10


def test_a_child_that_missed_compacted_entries_gets_a_snapshot() -> None:
    world = tiered(prepare=with_a_short_log)
    sent = record_messages(world)
    behind_the_snapshot(world)
    converge(world, rest_usec=SEC)
    agree(world)
    assert [target for _, target, message in sent if isinstance(message, log_messages.SnapshotChunk)] == [X]


def test_a_child_that_does_not_keep_up_is_cut_off_and_delays_no_other() -> None:
    world = tiered(on("db", "y"))
    attach(world, x="b", y="b")
    world["x"].disk.is_broken = True
    sent = record_messages(world)
    for verb in ("start", "stop") * 5:
        call = systemctl(world, "y", verb, "db")
        assert call.status == 0
        assert call.ended - call.begun < 200 * MSEC
    entries = Counter(target for _, target, one in sent if isinstance(one, log_messages.CommittedEntries))
    assert entries[X] < 8 < entries[Y]
    world.run(11 * SEC)
    assert "'x'" in said(world["b"], MessageId.CHILD_STALLED)[0]
    assert node_of(world, "x").tiers.attachment.unresponsive == ()


def test_without_a_quorum_a_child_keeps_its_parent_and_knows_that() -> None:
    world = tiered()
    attach(world, x="b", y="b")
    world["a"].power_cut()
    world["c"].power_cut()
    world.run(10 * SEC)
    assert [parent_of(world, child) for child in "xyz"] == [B] * 3
    assert not node_of(world, "x").log_core.quorate
    assert node_of(world, "x").readiness.has_route(Z)
    converge(world, rest_usec=SEC)


def test_poweroff_stops_the_units_of_children_in_order() -> None:
    world = running_pair()
    behave(world, "web", stop_usec=8 * SEC)
    order = Order(world)
    assert synodctl(world, "a", PowerOffAll()).status == 0
    world.run_until(lambda: not any(one.is_on for one in world.machines.values()), "all are off", 15 * SEC)
    assert order.index("web inactive") < order.index("db deactivating")
