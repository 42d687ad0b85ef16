# SPDX-License-Identifier: LGPL-2.1-or-later
"""A planned loss of the quorum resets no node, nor does synodctl poweroff (docs/safety.md, 4.8)."""

from itertools import permutations

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Leave, PowerOffAll, StartUnits, StopUnits
from synod.engine.status.cluster import status
from synod.model.commands import NodeState
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    node_of,
    on,
    said,
    spec,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
    with_devices,
)
from tests.scenarios.tiers.clusters import running_pair

ORDERS = ["".join(order) for order in permutations("abc")]


def slow_db(holder: str = "b", nodes: str = "abc") -> CheckedWorld:
    """A cluster in which db takes far longer to stop than a lease lasts."""
    world = cluster(spec("db", prefer=f"{holder}:100"), nodes=nodes)
    behave(world, "db", stop_usec=30 * SEC)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert where(world, "db") == holder
    return world


def power_off(world: CheckedWorld, names: str) -> None:
    for name in names:
        world[name].shut_down(is_reboot=False)
    world.run_until(lambda: not any(world[name].is_on for name in names), f"{names} off")


def assert_all_shut_down_cleanly(world: CheckedWorld) -> None:
    world.run_until(lambda: not any(machine.is_on for machine in world.machines.values()), "all are off")
    world.run(10 * SEC)
    for machine in world.machines.values():
        assert (machine.is_on, machine.boots, machine.ended) == (False, 1, machine.boot)
        assert not said(machine, MessageId.NODE_FENCED) + said(machine, MessageId.BARRIER_TIMED_OUT)


def boot_all(world: CheckedWorld) -> None:
    for machine in world.machines.values():
        machine.power_on()


@pytest.mark.parametrize("order", [*ORDERS, "ba", "abcde"])
def test_the_last_node_keeps_its_units_and_shuts_down_cleanly(order: str) -> None:
    world = slow_db(order[-1], "".join(sorted(order)))
    for name in order[:-1]:
        power_off(world, name)
    world.run(20 * SEC)
    assert where(world, "db") == order[-1]
    power_off(world, order[-1])
    assert_all_shut_down_cleanly(world)
    boot_all(world)
    becomes(world, lambda: where(world, "db") != "", "db is back", 4 * SEC)


@pytest.mark.parametrize("holder", ["a", "b"])
@pytest.mark.parametrize("delay_msec", [0, 5, 50, 2000])
def test_nodes_may_be_powered_off_together(holder: str, delay_msec: int) -> None:
    world = slow_db(holder)
    for name in "abc".replace(holder, ""):
        world[name].shut_down(is_reboot=False)
    world.run(delay_msec * MSEC)
    world[holder].shut_down(is_reboot=False)
    assert_all_shut_down_cleanly(world)


def test_the_watchdog_is_announced_again_when_the_majority_is_back() -> None:
    world = slow_db()
    power_off(world, "ac")
    world.run(20 * SEC)
    world["a"].power_on()
    becomes(world, lambda: world.grants.state.nodes[NodeName("b")].has_watchdog, "b has its watchdog")
    assert where(world, "db") == "b"
    world["c"].power_on()
    world.run(3 * SEC)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db is taken over")


def test_until_then_the_end_of_the_lease_is_no_proof() -> None:
    world = slow_db()
    power_off(world, "ac")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world["a"].power_on()
    world["c"].power_on()
    world.run(30 * SEC)
    assert (state_of(world, "b"), where(world, "db")) == (NodeState.LOST, "b")


@pytest.mark.parametrize("is_overlapping", [False, True])
def test_the_other_nodes_may_reboot_in_turn_or_together(*, is_overlapping: bool) -> None:
    world = slow_db()
    for names in ("ac",) if is_overlapping else ("a", "c"):
        power_off(world, names)
        world.run(15 * SEC)
        for name in names:
            world[name].power_on()
        world.run(3 * SEC)
    assert (world["b"].boots, world["b"].services.runs(u("db")), where(world, "db")) == (1, 1, "b")
    assert state(world).nodes[NodeName("b")].has_watchdog


def test_a_single_departure_leaves_the_watchdog_announced() -> None:
    world = slow_db()
    power_off(world, "c")
    world.run(3 * SEC)
    assert state(world).nodes[NodeName("b")].has_watchdog


def test_a_provider_does_not_wait_for_instances_on_nodes_that_were_shut_down() -> None:
    world = cluster(on("db", "b"), spec("web", requires="db", after="db", instances=None))
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True))
    becomes(world, lambda: where(world, "web") == "abc", "web runs everywhere")
    for name in "acb":
        begun = world.clock.now
        power_off(world, name)
        assert world.clock.now - begun < 10 * SEC
    assert_all_shut_down_cleanly(world)


@pytest.mark.parametrize("order", ORDERS)
def test_the_agents_may_be_stopped_one_after_another(order: str) -> None:
    world = slow_db()
    for name in order:
        world[name].stop_agent()
        world.run_until(lambda name=name: world[name].agent is None, "it has stopped", 5 * SEC)  # type: ignore[misc]
    world.run(30 * SEC)
    assert (where(world, "db"), world["b"].boots) == ("b", 1)


@pytest.mark.parametrize("is_shutdown", [False, True])
def test_the_voter_waits_for_a_child_that_is_looking_for_a_parent(*, is_shutdown: bool) -> None:
    world = running_pair(x="b")
    world.network.isolate(lambda name: name == "x", tuple(map(NodeName, "acx")))  # it cannot attach at once
    world["b"].stop_agent()
    world.run_until(lambda: world["b"].agent is None, "the parent has stopped")
    if is_shutdown:
        world["c"].shut_down(is_reboot=False)
    else:
        world["c"].stop_agent()
    world.run(400 * MSEC)
    world.network.heal_all()
    becomes(world, lambda: world["c"].agent is None, "the quorum has ended", 2 * SEC)
    world.run(30 * SEC)
    assert (where(world, "db"), world["x"].boots) == ("x", 1)


def test_a_child_that_has_failed_does_not_keep_the_voter() -> None:
    world = running_pair(x="b")
    world["b"].stop_agent()
    world["x"].power_cut()
    world.run(100 * MSEC)
    world["c"].stop_agent()
    becomes(world, lambda: world["c"].agent is None, "the agent has stopped", 10 * SEC)
    assert node_of(world, "a").state.nodes[NodeName("c")].state is NodeState.UNATTENDED


@pytest.mark.parametrize("is_shutdown", [False, True])
def test_an_agent_that_stops_before_it_has_registered_disarms_the_watchdog(*, is_shutdown: bool) -> None:
    world = slow_db()
    world["b"].kill_agent()
    world.run_until(lambda: world["b"].agent is not None, "the next agent runs")
    assert not world.is_settled(NodeName("b"))
    if is_shutdown:
        power_off(world, "b")
    else:
        world["b"].stop_agent()
    world.run(30 * SEC)
    assert world["b"].boots == 1
    assert state_of(world, "b") is (NodeState.LEAVING if is_shutdown else NodeState.UNATTENDED)


# synodctl poweroff


@pytest.mark.parametrize("has_devices", [False, True])
def test_poweroff_stops_in_order_moves_nothing_and_keeps_the_desired_states(*, has_devices: bool) -> None:
    world = cluster(
        spec("db", prefer="a:100"),
        spec("web", prefer="b:100", requires="db", after="db"),
        spec("old"),
        spec("log", after="web", instances=None),
    )
    behave(world, "web", stop_usec=25 * SEC)
    behave(world, "db", stop_usec=15 * SEC)
    world.run(3 * SEC)
    for name in "abc" if has_devices else "":
        with_devices(world, name, "works", *"abc".replace(name, ""))
    for name in ("web", "old", "log"):
        assert synodctl(world, "c", StartUnits(unit=u(name), is_waiting=True)).status == 0
    becomes(world, lambda: where(world, "log") == "abc", "log runs everywhere")
    synodctl(world, "c", StopUnits(unit=u("old"), is_waiting=True))
    order = Order(world)
    call = synodctl(world, "c", PowerOffAll())
    assert (call.status, call.answer) == (0, "Powering off a, b, c.")
    assert_all_shut_down_cleanly(world)
    assert max(order.index(f"log inactive {name}") for name in "abc") < order.index("web deactivating")
    assert order.index("web inactive") < order.index("db deactivating")
    assert not [line for line in order.lines if line.startswith(("db activ", "web activ"))]
    assert not any(row.grants for row in world.grants.state.rows.values())
    boot_all(world)
    becomes(world, lambda: where(world, "web") != "" and where(world, "log") == "abc", "back", 5 * SEC)
    assert where(world, "old") == ""
    assert all(machine.is_on for machine in world.machines.values())


def test_poweroff_is_refused_while_a_node_cannot_be_told_unless_it_is_forced() -> None:
    world = slow_db()
    world["c"].stop_agent()
    world.run(2 * SEC)
    call = synodctl(world, "a", PowerOffAll())
    assert call.status == ExitStatus.REFUSED
    assert call.answer.startswith("cannot power off c (unattended); nothing was changed")
    call = synodctl(world, "a", PowerOffAll(is_forced=True))
    assert call.answer == "Powering off a, b, but not c (unattended)."
    world.run(40 * SEC)
    assert [name for name, machine in world.machines.items() if machine.is_on] == ["c"]


def test_poweroff_ends_although_a_stop_leaves_a_process() -> None:
    world = slow_db()
    behave(world, "db", stop_usec=SEC, linger_usec=600 * SEC)
    assert synodctl(world, "a", PowerOffAll()).status == 0
    world.run_until(lambda: not any(machine.is_on for machine in world.machines.values()), "all are off")
    assert world["b"].ended == ""
    boot_all(world)
    becomes(world, lambda: where(world, "db") != "", "db is back")


@pytest.mark.parametrize("order", [*ORDERS, "bcade"])
def test_a_voter_leaves_only_if_the_others_keep_their_quorum(order: str) -> None:
    off, leaver, holder, *more = order
    world = slow_db(holder, "".join(sorted(order)))
    power_off(world, off)
    world.run(3 * SEC)
    call = synodctl(world, leaver, Leave())
    assert call.status == (ExitStatus.SUCCESS if more else ExitStatus.REFUSED)
    assert more or call.answer.endswith(f"first bring back or remove: {off}")
    world.run(10 * SEC)
    assert (node_of(world, holder).log_core.quorate, where(world, "db")) == (True, holder)


def test_the_status_of_the_last_node_names_the_shutdowns() -> None:
    world = slow_db("a")
    for name in "bc":
        power_off(world, name)
    world.run(5 * SEC)
    assert "because voters were shut down" in str(status(node_of(world, "a"))["warnings"])
