# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit runs under a grant while its annotation is removed, or is changed to Instances=all."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.events import DevicesLoaded
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import (
    BOUND_WEB,
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    demand_devices,
    leased_on,
    on,
    row,
    spec,
    systemctl,
    u,
    where,
)


def forget(world: CheckedWorld, node: str, name: str) -> None:
    """Take an annotation away on one node and run daemon-reload."""
    world[node].reload({unit: one for unit, one in world[node].specs.items() if unit != u(name)})
    world.run(3 * SEC)


def is_armed(world: CheckedWorld, node: str) -> bool:
    return world[node].watchdog.is_armed


def report_devices(machine: Machine) -> None:
    """Let a node's agent ask its fence devices anew."""
    assert machine.agent is not None
    machine.agent.step(DevicesLoaded(targets=tuple(machine.devices)))


def cut_off(world: CheckedWorld, node: str) -> None:
    """Cut a node off, and check that its units are taken over; the checkers count the instances."""
    world.network.isolate(lambda name: name == node, tuple(world.machines))
    becomes(world, lambda: where(world, "db") not in ("", node), "db is taken over")


def runs_forgotten() -> tuple[CheckedWorld, str]:
    """Return a cluster whose db is not annotated any more where it runs, and that node."""
    world = cluster(spec("db"))
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    forget(world, home, "db")
    return world, home


@pytest.mark.parametrize("news_usec", [2 * MSEC, 300 * MSEC])
def test_the_next_agent_keeps_its_watchdog(news_usec: int) -> None:
    """Whether the units are read before the log has this agent's registration, or after."""
    world, home = runs_forgotten()
    world[home].news_usec = news_usec
    for _ in range(3):
        world[home].kill_agent()
        world.run(SEC)
        assert is_armed(world, home)
    cut_off(world, home)


def test_the_next_agent_keeps_its_watchdog_without_a_quorum() -> None:
    world, home = runs_forgotten()
    world[home].kill_agent()
    cut_off(world, home)


def test_the_next_agent_keeps_its_watchdog_until_it_has_read_the_unit() -> None:
    world, home = runs_forgotten()
    world[home].kill_agent()
    world.run(SEC)
    world[home].news_usec = 20 * SEC
    cut_off(world, home)


def test_it_needs_no_watchdog_without_a_grant() -> None:
    world = cluster(on("db", "a"))
    systemctl(world, "c", "start", "db")
    world["a"].files.plain[u("db")] = None
    forget(world, "a", "db")
    world["a"].services.crash(u("db"))
    becomes(world, lambda: not row(world, "db").grants, "it is given back")
    systemctl(world, "a", "start", "db")
    world.run(3 * SEC)
    assert where(world, "db") == "a"
    assert not is_armed(world, "a")


def test_it_is_stopped_before_the_lease_runs_out() -> None:
    world, home = runs_forgotten()
    cut_off(world, home)
    assert world[home].boots == 1
    world.network.heal_all()
    world.run(40 * SEC)
    assert not is_armed(world, home)


@pytest.mark.parametrize("is_masked", [False, True])
def test_its_end_is_noticed(*, is_masked: bool) -> None:
    world = cluster(on("db", "a"), on("web", "b", binds_to="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    if is_masked:
        world["a"].mask(u("db"))
        assert world["a"].agent is not None
        world["a"].agent.load_specs()
        world.run(3 * SEC)
    else:
        forget(world, "a", "db")
    world["a"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "web goes with db", 5 * SEC)
    assert not row(world, "db").grants


def test_no_watchdog_is_promised_for_it_before_the_watchdog_is_armed_for_the_lease() -> None:
    """It has a grant, and no number in this node's annotation any more; then its fence device is gone."""
    world = cluster()
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    nodes = leader.agent.node.state.nodes
    home, other = (world[name] for name in "abc" if name != leader.name)
    demand_devices(world)
    other.devices[home.name] = "works"
    report_devices(other)
    for machine in world.machines.values():
        machine.reload({u("db"): leased_on("db", home.name)})
    world.run(3 * SEC)
    systemctl(world, leader.name, "start", "db")
    assert not nodes[home.name].has_watchdog
    home.reload({u("db"): leased_on("db", home.name, instances=None)})
    world.run(SEC)
    home.set_watchdog_running(is_running=False)
    other.devices.clear()
    report_devices(other)
    world.run_until(lambda: is_armed(world, home.name), "the watchdog is armed")
    world.run(300 * MSEC)
    assert not nodes[home.name].has_watchdog
    home.set_watchdog_running(is_running=True)
    becomes(world, lambda: nodes[home.name].has_watchdog, "it is promised")
    assert where(world, "db") == home.name


def test_a_bound_unit_is_taken_along_when_its_forgotten_provider_is_taken_over() -> None:
    world = cluster(spec("db"), BOUND_WEB)
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    home = where(world, "db")
    forget(world, home, "db")
    world[home].power_cut()
    becomes(world, lambda: where(world, "db") != "" and where(world, "web") != "", "both are back")


def test_a_unit_that_has_lost_its_annotation_goes_down_after_its_dependents() -> None:
    """Its hold is still up, but nothing orders the two any more."""
    disk, db = on("disk", "c"), on("db", "a", requires="disk", after="disk")
    web = on("web", "b", requires="db", after="db")
    world = cluster(disk, db, web)
    world.run(3 * SEC)
    systemctl(world, "b", "start", "web")
    behave(world, "web", stop_usec=SEC)
    world["a"].reload({disk.unit: disk, web.unit: web})
    world.run(SEC)
    order = Order(world)
    assert systemctl(world, "c", "stop", "disk").status == 0
    assert order.index("web inactive") < order.index("db deactivating") < order.index("disk deactivating")


@pytest.mark.parametrize("is_agent_new", [False, True])
def test_a_change_of_an_instance_while_it_had_no_annotation_is_reported(is_agent_new: bool) -> None:
    world = cluster(on("db", "a", "b", instances=None))
    behave(world, "db", start_usec=2 * SEC)
    world.run(2 * SEC)
    world.systemctl("b", "start", u("db"))
    world.run(500 * MSEC)
    forget(world, "b", "db")
    if is_agent_new:
        world["b"].kill_agent()
        world.run(3 * SEC)
    world["b"].reload(world.specs)
    world.run(SEC)
    assert row(world, "db").observed["b"] == world["b"].services.show(u("db")).active


def test_an_instance_that_starts_while_a_disconnected_node_lacks_its_annotation_is_reported() -> None:
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    world.run(SEC)
    systemctl(world, "c", "stop", "db")
    world.run(SEC)
    machine, specs = world["c"], dict(world["c"].specs)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    machine.kill_agent()
    world.run(3 * SEC)
    world.systemctl("c", "start", "db.service")
    world.run(SEC)
    forget(world, "c", "db")
    assert "c" in where(world, "db")
    machine.reload(specs)
    world.run(SEC)
    world.network.heal_all()
    becomes(world, lambda: row(world, "db").observed.get(machine.name) == "active", "the log lists it")
