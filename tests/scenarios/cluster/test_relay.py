# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two nodes have no stream, and a third is connected to both: it relays their dependencies."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.effects import Effect
from synod.engine.protocol.events import Event, Received
from synod.engine.protocol.messages import Relay
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    systemctl,
    u,
    where,
)

A, B, C = map(NodeName, "abc")
CUTS = {"a to b": [(A, B)], "b to a": [(B, A)], "both ways": [(A, B), (B, A)]}
cuts = pytest.mark.parametrize("cut", CUTS.values(), ids=CUTS)


def apart(*cut: tuple[NodeName, NodeName], web: str = "requires") -> CheckedWorld:
    """Return a cluster with db on a and web on b, which have no stream to each other."""
    world = cluster(leased_on("db", "a"), on("web", "b", **{web: "db", "after": "db"}))
    world.run(3 * SEC)
    assert systemctl(world, "c", "start", "web").status == 0
    for source, target in cut or CUTS["both ways"]:
        world.network.cut_one_way(source, target)
    world.run(3 * SEC)
    assert not world.network.has_stream(A, B)
    assert (where(world, "db"), where(world, "web")) == ("a", "b")
    return world


@cuts
def test_a_stop_and_a_start_keep_the_order(cut: list[tuple[NodeName, NodeName]]) -> None:
    world = apart(*cut)
    order = Order(world)
    for call in (systemctl(world, "a", "stop", "db"), systemctl(world, "c", "start", "web")):
        assert call.status == 0
        assert call.ended - call.begun < 5 * SEC
    assert (where(world, "db"), where(world, "web")) == ("a", "b")
    marks = ("web inactive b", "db deactivating a", "db active a", "web active b")
    assert sorted(marks, key=order.index) == list(marks)


@cuts
@pytest.mark.parametrize("web", ["requires", "binds_to"])
def test_a_restart_brings_the_dependent_back(cut: list[tuple[NodeName, NodeName]], web: str) -> None:
    world = apart(*cut, web=web)
    order = Order(world)
    assert systemctl(world, "a", "restart", "db").status == 0
    becomes(world, lambda: where(world, "web") == "b", "web is back", 5 * SEC)
    assert order.index("web inactive b") < order.index("db deactivating a")


def test_a_bound_unit_goes_down_with_its_provider_and_comes_back_with_it() -> None:
    world = apart(web="binds_to")
    order = Order(world)
    world["a"].services.crash(u("db"))
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both are back")
    assert order.index("db failed a") < order.index("web inactive b") < order.index("web active b")


def test_a_stop_that_takes_longer_than_the_hold_s_timeout_is_waited_for() -> None:
    world = apart()
    behave(world, "web", stop_usec=100 * SEC)
    order = Order(world)
    assert systemctl(world, "a", "stop", "db").status == 0
    assert order.index("web inactive b") < order.index("db deactivating a")


def test_the_last_report_of_a_node_without_any_route_starts_nothing() -> None:
    world = apart()
    systemctl(world, "b", "stop", "web")
    world.network.cut(A, C)
    world.run(SEC)
    assert not node_of(world, "b").view.is_reachable(A)
    call = world.systemctl("b", "start", u("web"))
    world.run(SEC)
    assert where(world, "web") == ""
    world.network.heal_all()
    assert world.wait(call, 20 * SEC).status == 0


def relayed_messages(world: CheckedWorld) -> list[Received]:
    """Return a list that collects the messages that c relays from a to b, from now on."""
    told: list[Received] = []
    step = world.step

    def listen(machine: Machine, event: Event) -> tuple[Effect, ...]:
        if machine.name == B and isinstance(event, Received) and isinstance(event.message, Relay):
            told.append(event)
        return step(machine, event)

    world.step = listen  # type: ignore[method-assign]
    return told


def test_a_first_greeting_that_took_longer_changes_nothing() -> None:
    """It was sent before anything was up."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db"))
    world.run(3 * SEC)
    told = relayed_messages(world)
    world.network.cut(A, B)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    agent = world["b"].agent
    assert agent is not None
    agent.step(next(event for event in told if "Announce" in str(event)))
    assert agent.node.readiness.holders(u("db")) == (A,)


def test_a_delayed_report_changes_nothing() -> None:
    """The grant is kept while systemd restarts a unit: the log contradicts nobody."""
    world = apart()
    told = relayed_messages(world)
    world["c"].kill_agent()
    world.run(5 * SEC)
    late = next(event for event in told if "db.service" in str(event))
    behave(world, "db", restart_usec=10 * SEC)
    world["a"].services.crash(u("db"))
    world.run(SEC)
    agent = world["b"].agent
    assert agent is not None
    agent.step(late)
    assert agent.node.readiness.holders(u("db")) == ()
