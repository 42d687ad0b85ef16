# SPDX-License-Identifier: LGPL-2.1-or-later
"""After= without a requirement orders two stops, whatever caused them, and delays no other stop."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.dependencies.graph import reachable_hosts
from synod.engine.protocol.requests import Drain
from synod.model.commands import NodeState
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    systemctl,
    u,
    where,
)

SLOW_USEC: Final = 3 * SEC
"""The stop time of the later unit: longer than the wait for a unit without a stop job."""


def running(*specs: UnitSpec, per_node: str = "") -> CheckedWorld:
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    for one in specs:
        systemctl(world, one.nodes[0], "start", one.unit.removesuffix(".service"))
    world.run(SEC)
    behave(world, "web", stop_usec=SLOW_USEC)
    return world


def pair(per_node: str = "", **keys: object) -> CheckedWorld:
    return running(on("db", "b"), on("web", "c", after="db", **keys), per_node=per_node)


def is_in_order(order: Order) -> bool:
    return order.index("web inactive") < order.index("db deactivating")


def drain(world: CheckedWorld, node: str) -> None:
    world.synodctl("a", Drain(node=NodeName(node), is_drained=True))


CAUSES: Final[dict[str, Callable[[CheckedWorld, str], object]]] = {
    "stop": lambda world, node: world.systemctl(node, "stop", u("web")),
    "restart": lambda world, node: world.systemctl(node, "restart", u("web")),
    "poweroff": lambda world, node: world[node].shut_down(is_reboot=False),
    "drain": drain,
}
CASES: Final = [(why, name) for why in CAUSES for name in ("", "db", "web") if why + name != "drainweb"]
"""A drain stops no instance of a per-node unit."""


@pytest.mark.parametrize("keys", [{}, {"wants": "db"}], ids=["after", "wants"])
@pytest.mark.parametrize(("cause", "per_node"), CASES)
def test_a_unit_ordered_after_that_stops_is_waited_for(
    cause: str, per_node: str, keys: dict[str, str]
) -> None:
    world = pair(per_node, **keys)
    order = Order(world)
    CAUSES[cause](world, "c")
    world.run(300 * MSEC)
    assert systemctl(world, "b", "stop", "db").status == 0
    world.run(2 * SLOW_USEC)
    assert is_in_order(order)


@pytest.mark.parametrize("per_node", ["", "db", "web"])
@pytest.mark.parametrize("seed", range(4))
def test_all_nodes_go_down_at_once_in_order(per_node: str, seed: int) -> None:
    world = pair(per_node, wants="db")
    world.run(seed * 37 * MSEC)
    order = Order(world)
    for machine in world.machines.values():
        machine.shut_down(is_reboot=False)
    world.run_until(lambda: not any(one.is_on for one in world.machines.values()), "all are off", 15 * SEC)
    assert is_in_order(order)


@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_two_that_go_down_with_a_third_keep_their_order(verb: str) -> None:
    db, web = on("db", "b", requires="disk", after="disk"), on("web", "c", requires="disk", after="disk db")
    world = running(on("disk", "a"), db, web)
    order = Order(world)
    assert systemctl(world, "a", verb, "disk").status == 0
    assert is_in_order(order)


def test_a_unit_ordered_after_that_runs_on_is_not_waited_for() -> None:
    world = pair(wants="db")
    begun = world.clock.now
    systemctl(world, "b", "stop", "db")
    assert world.clock.now - begun < 200 * MSEC
    world.run(SEC)
    assert (where(world, "db"), where(world, "web"), world["c"].services.runs(u("web"))) == ("", "c", 1)


@pytest.mark.parametrize("fault", ["power", "agent", "hang"])
def test_a_unit_ordered_after_that_cannot_be_asked_is_not_waited_for(fault: str) -> None:
    world = pair(per_node="web")
    machine = world["c"]
    machine.is_agent_wanted = False
    faults = {"power": machine.power_cut, "agent": machine.kill_agent}
    faults.get(fault, lambda: machine.freeze_agent(60 * SEC))()
    assert world.wait(world.systemctl("b", "stop", u("db")), 10 * SEC).status == 0


def test_a_unit_ordered_after_is_not_waited_for_while_it_has_another_instance() -> None:
    world = running(on("db", "b", "a"), on("web", "c", after="db"), per_node="db")
    systemctl(world, "a", "start", "db")
    world.systemctl("c", "restart", u("web"))
    world.run(300 * MSEC)
    assert world.wait(world.systemctl("b", "stop", u("db")), SLOW_USEC // 2).status == 0


def test_a_unit_ordered_after_that_outlives_a_shutdown_holds_nothing_up_for_long() -> None:
    world = running(on("db", "b"), on("web", "c", after="db"), on("slow", "c"))
    behave(world, "slow", stop_usec=20 * SEC)
    web = world["c"].services._unit(u("web"))
    web.file = replace(web.file, outlives_shutdown=True)
    world["c"].shut_down(is_reboot=False)
    assert world.wait(world.systemctl("b", "stop", u("db")), 5 * SEC).status == 0


def test_the_cluster_s_own_stop_counts_before_it_is_observed() -> None:
    db, web = on("db", "b", requires="disk"), on("web", "c", requires="disk", after="db")
    world = running(on("disk", "a"), db, web)
    world["c"].news_usec = 300 * MSEC
    order = Order(world)
    systemctl(world, "a", "restart", "disk")
    assert is_in_order(order)


def test_two_stops_do_not_wait_for_each_other() -> None:
    """db requires web, which is ordered after it. As in systemd, the order decides which stops first."""
    world = running(on("web", "c", after="db"), on("db", "b", requires="web"))
    assert where(world, "db") == "b"
    order = Order(world)
    assert world.wait(world.systemctl("c", "restart", u("web")), 3 * SLOW_USEC).status == 0
    assert order.index("web inactive") < order.index("db deactivating")
    world.run(3 * SLOW_USEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "c")


def test_a_node_that_loses_its_lease_ignores_the_stop_order() -> None:
    world = cluster(leased_on("db", "b"), leased_on("web", "c", after="db", instances=None), nodes="abcde")
    systemctl(world, "b", "start", "db")
    systemctl(world, "c", "start", "web")
    behave(world, "web", stop_usec=60 * SEC)
    world.systemctl("c", "stop", u("web"))
    world.network.isolate(lambda name: name in "bc", tuple(world.machines))
    world.run(30 * SEC)
    assert (where(world, "db"), world["b"].boots) == ("", 1)


def test_a_connected_node_that_counts_as_fenced_is_not_asked() -> None:
    """It answers no barrier until it is back as another incarnation."""
    node = node_of(pair(per_node="web"), "b")
    assert reachable_hosts(node.view, node.readiness, [u("web")]) == ["a", "c"]
    node.state.nodes[NodeName("c")].state = NodeState.FENCED
    assert reachable_hosts(node.view, node.readiness, [u("web")]) == ["a"]
