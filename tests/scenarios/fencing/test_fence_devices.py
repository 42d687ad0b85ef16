# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failover in a cluster that has fence devices."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import ConfirmOff
from synod.model.commands import NodeState
from tests.scenarios.helpers import (
    SEC,
    behave,
    cluster,
    demand_devices,
    leased_on,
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

UNITS = ("db", "web", "app")


def test_with_a_device_units_run_on_without_a_quorum_and_move_when_it_confirms() -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    with_devices(world, "b", "works", "a", "c")
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "b"
    assert not world["b"].watchdog.is_armed
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 5 * SEC)
    assert state_of(world, "b") is NodeState.FENCED


@pytest.mark.parametrize("cure", ["a device", "a word", "a word about a node whose lease is over"])
def test_a_conflict_with_a_unit_that_a_lost_node_may_still_run(cure: str) -> None:
    """No lease stops a per-node unit. That takes a fence device or an administrator."""
    world = cluster(spec("db", instances=None), leased_on("web", "b", conflicts="db"), leased_on("app", "c"))
    world.run(3 * SEC)
    if cure == "a device":
        with_devices(world, "c", "works", "a", "b")
    assert systemctl(world, "c", "start", "db").status == 0
    if "lease" in cure:
        assert systemctl(world, "c", "start", "app").status == 0
    world.run(SEC)
    world["c"].power_cut()
    world.run(15 * SEC)
    assert state_of(world, "c") is (NodeState.FENCED if "lease" in cure else NodeState.LOST)
    start = world.systemctl("b", "start", u("web"))
    if cure != "a device":
        world.run(3 * SEC)
        text = node_of(world, "a").start_check.evaluate(u("web")).text
        assert text.endswith("may still run on c; if c is powered off, run: synodctl confirm-off c --yes")
        assert synodctl(world, "a", ConfirmOff(node=NodeName("c"))).status == 0
    assert world.wait(start).status == 0
    assert where(world, "web") == "b"


def test_one_device_switches_a_node_off_and_the_others_leave_it_alone() -> None:
    world, done = cluster(on("db", "b", "c")), []
    world.run(3 * SEC)
    with_devices(world, "b", "works", "a", "c")
    systemctl(world, "a", "start", "db")
    for name in "ac":
        switch = world[name].switch_off
        world[name].switch_off = lambda *order, switch=switch: (done.append(order[0]), switch(*order))[1]  # type: ignore[misc]
    world["b"].power_cut()
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 5 * SEC)
    world.run(10 * SEC)
    assert done == ["b"]


@pytest.mark.parametrize("behaviour", ["fails", "hangs"])
def test_a_device_that_does_not_confirm_proves_nothing(behaviour: str) -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    with_devices(world, "b", behaviour, "a")
    systemctl(world, "a", "start", "db")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(90 * SEC)
    assert where(world, "db") == "b"
    assert state_of(world, "b") is NodeState.LOST
    assert any(said(machine, MessageId.FENCING_FAILED) for machine in world.machines.values())
    with_devices(world, "b", "works", "c")
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 70 * SEC)


def test_a_node_whose_last_device_is_gone_arms_its_watchdog_before_announcing_it() -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    with_devices(world, "b", "works", "c")
    systemctl(world, "a", "start", "db")
    world["c"].devices.clear()
    assert world["c"].agent is not None
    world["c"].agent.step(DevicesLoaded(targets=()))
    world.run(2 * SEC)
    assert state(world).nodes[NodeName("b")].has_watchdog
    assert world["b"].watchdog.is_armed
    world["b"].power_cut()
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 8 * SEC)


def report(world: CheckedWorld, fencer: str, behaviour: str, loaded: DevicesLoaded) -> None:
    """Give a node the devices of a report, all with the same behaviour."""
    world[fencer].devices.update(dict.fromkeys((*loaded.targets, *loaded.auxiliary), behaviour))
    agent = world[fencer].agent
    assert agent is not None
    agent.step(loaded)
    world.run(2 * SEC)


@pytest.mark.parametrize("seconds", [5, 100])
def test_the_leader_waits_for_a_device_as_long_as_its_timeout_says(seconds: int) -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    demand_devices(world)
    report(world, "c", "hangs", DevicesLoaded(targets=(NodeName("b"),), timeout_usec=Usec(seconds * SEC)))
    systemctl(world, "a", "start", "db")
    world["b"].power_cut()
    world.run_until(lambda: state_of(world, "b") is NodeState.LOST, "b is lost", 30 * SEC)
    world.run(seconds * SEC)
    assert not any(said(machine, MessageId.FENCING_FAILED) for machine in world.machines.values())
    world.run(5 * SEC)
    assert any(said(machine, MessageId.FENCING_FAILED) for machine in world.machines.values())


@pytest.mark.parametrize("behaviour", ["works", "fails"])
def test_an_auxiliary_device_is_used_but_the_node_keeps_its_watchdog(behaviour: str) -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    report(world, "c", behaviour, DevicesLoaded(targets=(), auxiliary=(NodeName("b"),)))
    systemctl(world, "a", "start", "db")
    assert state(world).nodes[NodeName("b")].has_watchdog
    assert world["b"].watchdog.is_armed
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 30 * SEC)
    (line,) = (text for machine in world.machines.values() for text in said(machine, MessageId.NODE_FENCED))
    assert ("a fence device confirmed it" if behaviour == "works" else "its lease has expired") in line
    assert "cannot be fenced" not in str([said(world[name], MessageId.FENCING_FAILED) for name in "abc"])


def test_a_power_failure_of_all_nodes_raises_no_alarm_about_devices() -> None:
    world = cluster(*(spec(unit, prefer=f"{name}:10") for name, unit in zip("abc", UNITS, strict=True)))
    world.run(3 * SEC)
    for name, unit in zip("abc", UNITS, strict=True):
        with_devices(world, name, "works", *"abc".replace(name, ""))
        systemctl(world, "a", "start", unit)
    for name in "abc":
        world[name].power_cut()
    for name in "ab":
        world[name].power_on()
    world.run(30 * SEC)
    assert "'c' is fenced: a fence device" in str([said(world[n], MessageId.NODE_FENCED) for n in "ab"])
    assert [text for name in "ab" for text in said(world[name], MessageId.FENCING_FAILED)] == []


def test_the_alarm_tells_a_device_on_a_lost_node_from_no_device() -> None:
    world = cluster(spec("db", prefer="b:10"), nodes="abcde")
    world.run(3 * SEC)
    with_devices(world, "b", "works", "c")
    systemctl(world, "a", "start", "db")
    for name in "bc":
        world[name].power_cut()
    world.run(15 * SEC)
    alarms = str([said(world[name], MessageId.FENCING_FAILED) for name in "ade"])
    assert "no reachable node has a fence device for it" in alarms
    assert "it has no fence device" not in alarms


def shutting_down_slowly() -> CheckedWorld:
    """A cluster in which b has a fence device, and has just begun a stop of db that takes 30 s."""
    world = cluster(on("db", "b", "c"))
    behave(world, "db", stop_usec=30 * SEC)
    world.run(3 * SEC)
    with_devices(world, "b", "works", "a", "c")
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "b"
    world["b"].shut_down(is_reboot=False)
    world.run(2 * SEC)
    return world


def test_a_node_that_shuts_down_is_not_switched_off_while_a_peer_reaches_it() -> None:
    world = shutting_down_slowly()
    world.network.isolate(lambda name: name == "b", (NodeName("b"), world.leader().name))
    world.run(20 * SEC)
    assert (world["b"].is_on, world["b"].boots) == (True, 1)
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 20 * SEC)


def test_a_node_that_shuts_down_is_fenced_when_nobody_reaches_it() -> None:
    world = shutting_down_slowly()
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "c", "db runs on c", 5 * SEC)
    assert (world["b"].is_on, world["b"].boots) != (True, 1)
