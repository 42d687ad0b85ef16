# SPDX-License-Identifier: LGPL-2.1-or-later
"""Agents, nodes and links fail and return, in every phase of a start and of a stop."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.events import DevicesLoaded
from synod.model.commands import Desired, NodeState
from tests.scenarios.helpers import (
    DB,
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    gate_text,
    leased_on,
    on,
    premise,
    row,
    said,
    spec,
    state,
    state_of,
    systemctl,
    u,
    web_on_b_and_db_on_a,
    where,
    with_devices,
    with_one_voter,
)


def leader_name(world: CheckedWorld) -> str:
    leader = world.leader()
    assert leader is not None
    return leader.name


@pytest.mark.parametrize("victim", "abc")
@pytest.mark.parametrize("delay", [1, 5, 20, 60, 150, 400, 900])
def test_an_agent_killed_at_any_moment_of_a_start(victim: str, delay: int) -> None:
    world = web_on_b_and_db_on_a(seed=delay)
    behave(world, "db", start_usec=300 * MSEC)
    behave(world, "web", start_usec=300 * MSEC)
    call = world.systemctl("c", "start", u("web"))
    world.run(delay * MSEC)
    world[victim].kill_agent()
    assert world.wait(call, 30 * SEC).status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run")


@pytest.mark.parametrize("victim", "abc")
@pytest.mark.parametrize("delay", [1, 3, 5, 20, 60, 150, 400, 700, 900])
def test_an_agent_killed_at_any_moment_of_a_stop(victim: str, delay: int) -> None:
    world = web_on_b_and_db_on_a(seed=delay)
    behave(world, "db", stop_usec=300 * MSEC)
    behave(world, "web", stop_usec=300 * MSEC)
    systemctl(world, "c", "start", "web")
    call = world.systemctl("a", "stop", u("db"))
    world.run(delay * MSEC)
    world[victim].kill_agent()
    assert world.wait(call, 30 * SEC).status == 0
    world.run(20 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert row(world, "db").desired is Desired.STOPPED
    assert row(world, "web").desired is Desired.STARTED


@pytest.mark.parametrize("victims", ["a", "b", "c", "ab", "abc"])
@pytest.mark.parametrize(("home", "need"), [("b", "requires"), ("b", "binds_to"), ("a", "binds_to")])
def test_agents_killed_while_all_is_up_change_nothing(victims: str, home: str, need: str) -> None:
    world = cluster(leased_on("db", "a"), on("web", home, **{need: "db", "after": "db"}))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    order = Order(world)
    for victim in victims:
        world[victim].kill_agent()
    world.run(10 * SEC)
    assert not [line for line in order.lines if not line.startswith("synod-")]
    assert systemctl(world, "a", "restart", "db").status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", home), "both run")


def test_a_provider_that_went_while_the_agent_was_away_takes_a_bound_unit_along() -> None:
    """The readiness that an earlier agent received is valid only until a newer report arrives."""
    world = web_on_b_and_db_on_a(web="binds_to")
    systemctl(world, "c", "start", "web")
    behave(world, "db", restart_usec=60 * SEC)
    world["b"].kill_agent()
    world["a"].services.crash(u("db"))
    becomes(world, lambda: where(world, "web") == "", "web is down", 5 * SEC)


@pytest.mark.parametrize("victim", "abc")
def test_a_stop_typed_right_after_the_agent_was_killed(victim: str) -> None:
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    order = Order(world)
    world[victim].kill_agent()
    assert systemctl(world, "a", "stop", "db").status == 0
    assert order.index("web inactive b") < order.index("db deactivating a")
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert row(world, "db").desired is Desired.STOPPED


def test_an_agent_that_is_stopped_leaves_its_units_alone_and_comes_back_for_a_start() -> None:
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    order = Order(world)
    world["a"].stop_agent()
    world.run_until(lambda: world["a"].agent is None, "the agent is gone")
    assert state_of(world, "a") is NodeState.UNATTENDED
    world.run(10 * SEC)
    assert not [line for line in order.lines if not line.startswith("synod-")]
    assert systemctl(world, "b", "restart", "web").status == 0
    world["a"].is_agent_wanted = True
    world["a"].start_agent_later(0)
    world.run(3 * SEC)
    assert systemctl(world, "a", "stop", "db").status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")


@pytest.mark.parametrize("delay", [0, 10, 50, 200])
def test_the_leader_dies_during_a_start(delay: int) -> None:
    world = cluster(leased_on("db", "b"), leased_on("web", "c", requires="db", after="db"), seed=delay)
    world.run(3 * SEC)
    assert leader_name(world) == "a"
    behave(world, "db", start_usec=100 * MSEC)
    call = world.systemctl("c", "start", u("web"))
    world.run(delay * MSEC)
    world["a"].power_cut()
    assert world.wait(call, 30 * SEC).status == 0
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("b", "c"), "both run")


def test_units_of_a_node_without_power_come_up_elsewhere_after_its_lease() -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world[home].power_cut()
    world.run(5 * SEC)
    assert where(world, "db") == ""
    world.run(3 * SEC)
    assert state_of(world, home) is NodeState.FENCED
    new = where(world, "db")
    assert new not in ("", home)
    world[home].power_on()
    becomes(world, lambda: state_of(world, home) is NodeState.ONLINE, "it is back")
    assert where(world, "db") == new


@pytest.mark.parametrize("victims", ["a", "b", "ab"])
@pytest.mark.parametrize("seed", range(5))
def test_power_loss_of_the_leader_of_the_holder_and_of_both(victims: str, seed: int) -> None:
    world = cluster(on("db", "b", "c", "d"), nodes="abcde", seed=seed)
    world.run(5 * SEC)
    systemctl(world, "c", "start", "db")
    assert (leader_name(world), where(world, "db")) == ("a", "b")
    for victim in victims:
        world[victim].power_cut()
    if "b" in victims:
        world.run_until(lambda: where(world, "db") in ("c", "d"), "db runs elsewhere", 8_500 * MSEC)
    else:
        world.run(10 * SEC)
        assert where(world, "db") == "b"


def test_a_node_that_is_cut_off_stops_its_units_and_comes_back_as_another_incarnation() -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(3 * SEC)
    assert where(world, "db") == ""
    assert said(world[home], MessageId.LEASE_LOST)
    world.run_until(lambda: where(world, "db") not in ("", home), "db runs elsewhere", 5 * SEC)
    world.network.heal_all()
    world.run(3 * SEC)
    assert world[home].boots == 1
    assert world[home].boot == f"{home}-boot1+1"
    assert state_of(world, home) is NodeState.ONLINE
    world[home].kill_agent()
    world.run(3 * SEC)
    assert world[home].boot == f"{home}-boot1+1"
    assert state_of(world, home) is NodeState.ONLINE
    assert len(where(world, "db")) == 1


def test_a_unit_that_stops_too_slowly_is_ended_by_the_watchdog() -> None:
    world = cluster(DB)
    behave(world, "db", stop_usec=8 * SEC, has_stop_command=True)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run_until(lambda: not world[home].is_on, "the watchdog fires", 5_200 * MSEC)
    world.run_until(lambda: where(world, "db") not in ("", home), "db runs elsewhere", 5 * SEC)


def test_a_short_outage_restarts_the_units_where_they_were() -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(3 * SEC)
    assert where(world, "db") == ""
    world.network.heal_all()
    becomes(world, lambda: where(world, "db") == home, "db runs again", 3 * SEC)
    assert row(world, "db").desired is Desired.STARTED


@pytest.mark.parametrize("span", [1, 3, 6, 15])
def test_an_agent_that_stands_still(span: int) -> None:
    world = cluster(DB)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    order = Order(world)
    world[home].freeze_agent(span * SEC)
    world.run(10 * SEC)
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs", 10 * SEC)
    assert bool([line for line in order.lines if line.startswith("db")]) == (span > 2)
    assert world[home].boots == (1 if span < 4 else 2)


def test_a_cut_link_between_leader_and_holder_changes_the_leader_only() -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    assert (leader_name(world), where(world, "db")) == ("a", "b")
    order = Order(world)
    world.network.cut(NodeName("a"), NodeName("b"))
    world.run(20 * SEC)
    assert leader_name(world) == "c"
    assert not [line for line in order.lines if line.startswith("db")]


@pytest.mark.parametrize(("source", "target"), ["ab", "ba"])
def test_a_link_that_is_cut_one_way_changes_the_leader_only(source: str, target: str) -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    order = Order(world)
    world.network.cut_one_way(NodeName(source), NodeName(target))
    world.run(20 * SEC)
    assert leader_name(world) == "c"
    assert not [line for line in order.lines if line.startswith("db")]


def test_the_last_report_of_an_unreachable_provider_starts_nothing() -> None:
    """Its node gives it up for the want of a lease; this one's own link is down, so it concludes nothing."""
    world = cluster(leased_on("db", "b"), spec("all", instances=None, requires="db", after="db"), nodes="ab")
    with_one_voter(world)
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "b"
    world.network.unplug(NodeName("a"), tuple(world.machines))
    world.run_until(lambda: where(world, "db") == "", "db stops")
    start = world.systemctl("a", "start", u("all"))  # the checkers look for db
    world.run(SEC)
    assert where(world, "all") == ""
    world.network.heal_all()
    assert world.wait(start).status == 0
    assert where(world, "all") == "a"


@pytest.mark.parametrize("delay", [0, 500, 1000, 2000])
def test_a_stopping_agent_disarms_a_watchdog_that_is_just_being_armed(delay: int) -> None:
    """It would reset the machine a few seconds later."""
    world = cluster(leased_on("db", "c"))
    world.run(3 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run_until(lambda: row(world, "db").grant_on(NodeName("c")) is not None, "c has the grant")
    if delay:
        world.run(delay)
    world["c"].stop_agent()
    world.run(20 * SEC)
    assert world["c"].boots == 1


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_the_provider_s_node_loses_power(key: str) -> None:
    world = web_on_b_and_db_on_a(web=key)
    systemctl(world, "c", "start", "web")
    world["a"].power_cut()
    world.run(12 * SEC)
    assert where(world, "web") == ("b" if key == "requires" else "")
    world["a"].power_on()
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run again")


def test_the_provider_s_node_is_powered_off() -> None:
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    behave(world, "web", stop_usec=500 * MSEC)
    order = Order(world)
    world["a"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["a"].is_on, "a is off", 20 * SEC)
    assert order.index("web inactive b") < order.index("db deactivating a")
    assert state_of(world, "a") is NodeState.LEAVING
    assert row(world, "db").desired is Desired.STARTED
    world["a"].power_on()
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run again")


def test_units_of_a_node_that_is_powered_off_move() -> None:
    world = cluster(DB, leased_on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    home = where(world, "db")
    world[home].shut_down(is_reboot=False)
    becomes(world, lambda: where(world, "db") not in ("", home), "db runs elsewhere", 20 * SEC)


@pytest.mark.parametrize("node", "abc")
def test_a_reboot_of_any_node(node: str) -> None:
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    world[node].shut_down(is_reboot=True)
    world.run_until(lambda: world[node].boots == 2, "it is back", 30 * SEC)
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run again")


def test_everything_loses_power_and_boots() -> None:
    world = web_on_b_and_db_on_a()
    for machine in world.machines.values():
        machine.enabled = [name for name in machine.specs if machine.name in machine.specs[name].nodes]
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    for machine in world.machines.values():
        machine.power_cut()
    world.run(SEC)
    order = Order(world)
    for machine in world.machines.values():
        machine.power_on()
    becomes(world, lambda: (where(world, "db"), where(world, "web")) == ("a", "b"), "both run again")
    assert order.index("db active a") < order.index("web activating b")


def test_a_boot_starts_enabled_units_once_and_does_not_wait() -> None:
    world = CheckedWorld(0, "abc", [DB])
    for machine in world.machines.values():
        machine.enabled = [u("db")]
    world.form()
    world.run(3 * SEC)
    for machine in world.machines.values():
        machine.shut_down(is_reboot=True)
    machines = world.machines.values()
    world.run_until(lambda: all(m.boots == 2 and "booted" in m.run for m in machines), "all boot")
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs once")


def test_a_boot_does_not_override_a_stop() -> None:
    world = web_on_b_and_db_on_a()
    world["a"].enabled = [u("db")]
    systemctl(world, "c", "start", "web")
    systemctl(world, "a", "stop", "db")
    world["a"].shut_down(is_reboot=True)
    world.run_until(lambda: world["a"].boots == 2, "it is back", 30 * SEC)
    world.run(10 * SEC)
    assert where(world, "db") == ""


def test_a_broken_disk_takes_its_node_out_and_no_other() -> None:
    world = cluster(leased_on("db", "b"))
    world.run(3 * SEC)
    world["a"].disk.is_broken = True
    systemctl(world, "c", "start", "db")
    world.run(5 * SEC)
    assert said(world["a"], MessageId.STORAGE_FAILED)
    assert where(world, "db") == "b"
    assert leader_name(world) != "a"


def test_a_start_gives_up_after_its_timeout_and_says_what_it_waited_for() -> None:
    web = leased_on("web", "b", requires="db", after="db", dependency_timeout_usec=3 * SEC)
    world = cluster(leased_on("db", "a"), web)
    behave(world, "db", start_usec=60 * SEC)
    call = systemctl(world, "c", "start", "web")
    assert call.status == 1
    assert call.ended - call.begun < 4 * SEC
    (text,) = gate_text(world["c"], "web")
    assert text.startswith("timed out: web.service waits for db.service")


def test_a_watchdog_announcement_does_not_outlive_its_agent() -> None:
    world = cluster(leased_on("db", "b"))
    world.run(3 * SEC)
    with_devices(world, "b", "works", "a")
    systemctl(world, "a", "start", "db")
    for machine in world.machines.values():
        machine.disk.delay_usec = 600 * MSEC
    agent = world["a"].agent
    assert agent is not None
    world["a"].devices.clear()
    agent.step(DevicesLoaded(targets=()))
    world.run_until(lambda: world["b"].watchdog.is_armed, "b arms its watchdog")
    world["b"].stop_agent()  # the watchdog is announced while "unmanaged" is still uncommitted
    world.run(10 * SEC)
    assert state_of(world, "b") is NodeState.UNATTENDED
    assert where(world, "db") == "b"


def test_an_agent_that_reads_an_old_log_disarms_only_after_the_stops() -> None:
    world = cluster(leased_on("db", "b"), nodes="ab")
    with_one_voter(world)
    with_devices(world, "b", "works", "a")
    systemctl(world, "a", "start", "db")
    # The learner's disk is slow: the log goes on without it.
    world["b"].disk.delay_usec = 60 * SEC
    assert world["a"].agent is not None
    world["a"].devices.clear()
    world["a"].agent.step(DevicesLoaded(targets=()))
    world.run_until(lambda: state(world).nodes[NodeName("b")].has_watchdog, "b announces a watchdog")
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world["b"].disk.is_broken = True  # so that none of the unsynced writes survives
    world["b"].kill_agent()
    world["b"].disk.is_broken = False
    world.run_until(lambda: world["b"].agent is not None, "its agent is back")
    agent = world["b"].agent
    assert agent is not None
    premise(agent.node.view.may_withdraw_watchdog, "its log still names the device")
    world.run(SEC)
    assert world["b"].watchdog.is_armed
    world.run(8 * SEC)
    assert (where(world, "db"), world["b"].boots, world["b"].watchdog.is_armed) == ("", 1, False)
