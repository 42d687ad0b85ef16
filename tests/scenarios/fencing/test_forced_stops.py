# SPDX-License-Identifier: LGPL-2.1-or-later
"""A reset is the last resort when a lease runs out, and only a running watchdog makes the lease a proof."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.engine.fencing.forced_stop import TURNS_MAX
from synod.engine.protocol.requests import StopUnits
from synod.model.commands import NodeState
from synod.model.data_reports import Data
from synod.model.saved_state import SavedExclusiveRun, non_default_fields
from synod.model.spec import UnitSpec
from synod.model.unit_state import hold_of
from synod.sim.machine.bus import BusError
from synod.sim.machine.unit_files import saved_states_of
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    leased_on,
    node_of,
    on,
    premise,
    row,
    said,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
)

DB = on("db", "b", "c", prefer="b:10")


def running(*specs: UnitSpec, lease: int = 5 * SEC, data: Data | None = None) -> CheckedWorld:
    world = CheckedWorld(0, "abc", specs)
    for machine in world.machines.values():
        machine.leases = (lease,)
        machine.data |= {data.unit: data} if data else {}
    world.form()
    world.run(3 * SEC)
    for one in specs:
        assert systemctl(world, "a", "start", one.unit.removesuffix(".service")).status == 0
    assert where(world, "db") == "b"
    return world


def cut_off(world: CheckedWorld, nodes: str = "b") -> None:
    world.network.isolate(lambda name: name in nodes, tuple(world.machines))


@pytest.mark.parametrize("lease_sec", [5, 11])
def test_a_service_that_does_not_stop_is_killed_and_its_node_stays_up(lease_sec: int) -> None:
    world = running(DB, lease=lease_sec * SEC)
    behave(world, "db", "b", stop_usec=90 * SEC)
    cut_off(world)
    world.run_until(lambda: not world["b"].services.show(u("db")).is_populated, "db is killed")
    lease = node_of(world, "b").lease
    assert (lease.age or 0) >= lease.timing.kill_at > lease.timing.stop_at + 2 * SEC
    becomes(world, lambda: where(world, "db") == "c", "c takes over")
    assert (world["b"].boots, world["b"].is_on, world["b"].watchdog.is_armed) == (1, True, False)
    world.network.heal_all()
    becomes(world, lambda: state_of(world, "b") is NodeState.ONLINE, "b is back")
    assert not row(world, "db").fail_counts


@pytest.mark.parametrize(
    "behaviour",
    [
        {"has_stop_command": True, "stop_usec": 90 * SEC},
        {"has_stop_command": True, "is_unclean": True},
        {"stuck": 9},
        {"stop_usec": 90 * SEC, "linger_usec": 90 * SEC},
    ],
    ids=["ExecStop= hangs", "ExecStop= fails", "still mounted", "a process survives the kill"],
)
def test_what_may_be_left_of_a_unit_means_a_reset(behaviour: dict[str, int]) -> None:
    world = running(DB)
    behave(world, "db", "b", **behaviour)
    cut_off(world)
    world.run_until(lambda: not world["b"].is_on, "b is reset", 5_200 * MSEC)


def process_survives_the_kill() -> None:
    world = running(DB)
    behave(world, "db", "b", stop_usec=90 * SEC, linger_usec=90 * SEC)
    cut_off(world)
    world.run(10 * SEC)


@pytest.mark.parametrize("leak_usec", [0, 90 * SEC])
def test_an_address_that_is_gone_needs_no_reset_although_pid_1_is_late(leak_usec: int) -> None:
    address = "synod-address@vip"
    world = running(DB, on(address, "b", "c", prefer="b:10"))
    behave(world, address, "b", stop_usec=20 * SEC, leak_usec=leak_usec)
    cut_off(world)
    becomes(world, lambda: where(world, address) == "c", "c takes over")
    assert (world["b"].is_on and world["b"].boots == 1) is (leak_usec == 0)
    world.network.heal_all()
    becomes(world, lambda: state_of(world, "b") is NodeState.ONLINE, "b is back", 60 * SEC)


@pytest.mark.parametrize("outage_msec", [4100, 4400, 4700])
def test_such_an_address_runs_again_under_the_watchdog_after_a_renewal(outage_msec: int) -> None:
    address = "synod-address@vip"
    world = running(DB, leased_on(address, "b"))
    behave(world, address, "b", stop_usec=6 * SEC)
    cut_off(world)
    world.run(outage_msec * MSEC)
    world.network.heal_all()
    world.run(20 * SEC)
    assert (world["b"].boots, where(world, address), world["b"].watchdog.is_armed) == (1, "b", True)
    assert not row(world, address).fail_counts


def crowd(services: int, addresses: int) -> list[UnitSpec]:
    names = [f"s{n}" for n in range(services)] + [f"synod-address@vip{n}" for n in range(addresses)]
    return [on(name, "b", "c", prefer="b:10") for name in names]


def in_use(world: CheckedWorld, specs: list[UnitSpec]) -> int:
    return sum(world["b"].services.is_in_use(one.unit) for one in specs)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("count", [1, 30])
def test_services_and_addresses_end_while_pid_1_stands_still(count: int) -> None:
    specs = [DB, *crowd(count, count)]
    world = running(*specs)
    for one in specs:
        behave(world, one.unit.removesuffix(".service"), "b", restart_usec=100 * MSEC)
    world["b"].hang_manager(20 * SEC)
    cut_off(world)
    world.run(10 * SEC)
    assert (world["b"].boots, world["b"].is_on, in_use(world, specs)) == (1, True, 0)
    assert all("c" in world.active(one.unit) for one in specs)
    assert synodctl(world, "a", StopUnits(unit=DB.unit, is_waiting=True)).status == 0
    world.network.heal_all()
    becomes(world, lambda: state_of(world, "b") is NodeState.ONLINE, "b is back", 60 * SEC)
    world.run(10 * SEC)
    assert (world["b"].boots, where(world, "db")) == (1, "")
    assert not any(row(world, one.unit.removesuffix(".service")).fail_counts for one in specs)


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("case", ["it is starting", "it restarts unseen", "it has a stop command"])
def test_only_pid_1_can_show_the_end_of_other_services(case: str) -> None:
    world = running(DB)
    behave(world, "db", "b", start_usec=60 * SEC, restart_usec=MSEC)
    if case == "it restarts unseen":
        world["b"].fail_bus(BusError.NO_REPLY, 20 * SEC)
    if case == "it has a stop command":
        behave(world, "db", "b", has_stop_command=True)
    else:
        world["b"].services.crash(DB.unit)
    world.run(500 * MSEC)
    premise(world["b"].services.is_populated(DB.unit), "db has a process")
    world["b"].fail_bus(BusError.NO_REPLY, 20 * SEC)
    world["b"].services.hang()
    cut_off(world)
    world.run_until(lambda: not world["b"].is_on, "b is reset", 5_200 * MSEC)


@pytest.mark.parametrize("outage_msec", [2300, 2700, 3500, 4100, 4500])
def test_a_crowd_runs_again_after_a_renewal_while_pid_1_is_behind(outage_msec: int) -> None:
    specs = [DB, *crowd(40, 20)]
    world = running(*specs)
    world["b"].services.hang()
    cut_off(world)
    world.run(outage_msec * MSEC)
    world.network.heal_all()
    world.run(3 * SEC)
    world["b"].services.resume()
    world.run(20 * SEC)
    assert (world["b"].boots, world["b"].watchdog.is_armed, in_use(world, specs)) == (1, True, len(specs))
    assert not any(row(world, one.unit.removesuffix(".service")).fail_counts for one in specs)


def test_a_crowd_stops_in_order_if_pid_1_keeps_up() -> None:
    specs = [DB, *crowd(40, 20)]
    world = running(*specs)
    for one in specs:
        behave(world, one.unit.removesuffix(".service"), "b", stop_usec=1500 * MSEC)
    cut_off(world)
    world.run(8 * SEC)
    assert {world["b"].services.show(one.unit).active for one in specs} == {"inactive"}
    assert not said(world["b"], MessageId.STOP_OVERDUE, "db")


def test_a_crowd_leaves_pid_1_and_the_time_to_the_units_that_need_them() -> None:
    """All jobs queue up. db has data, and role has a stop command."""
    others = crowd(100, 0)
    world = running(*others, on("role", "b", "c", prefer="b:10"), DB, data=Data(unit=DB.unit, remote="/srv"))
    services, lease = world["b"].services, node_of(world, "b").lease
    behave(world, "role", "b", has_stop_command=True)
    world["b"].reexecute(MSEC)  # the agent reads the units again
    world.run(SEC)
    services.hang()
    cut_off(world)
    world.run_until(lambda: bool(services.job_of(u("role"))), "role has its stop job")
    world.run(500 * MSEC)
    assert services.job_of(DB.unit) == "stop"
    assert sum(bool(services.job_of(one.unit)) for one in others) < TURNS_MAX
    world.run_until(lambda: not in_use(world, others), "the others are killed")
    assert (lease.age or 0) > lease.timing.kill_at - SEC // 4
    services.resume()
    world.run(8 * SEC)
    assert (world["b"].boots, world["b"].is_on) == (1, True)


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("keys", [(), ("after",), ("requires", "after")])
def test_a_crowd_stops_after_a_unit_that_needs_pid_1_unless_it_requires_that(keys: tuple[str, ...]) -> None:
    others = [DB, *(replace(one, **dict.fromkeys(keys, (u("role"),))) for one in crowd(TURNS_MAX, 0))]
    world = running(on("role", "b", "c", prefer="b:10"), *others)
    services = world["b"].services
    behave(world, "role", "b", has_stop_command=True, stop_usec=500 * MSEC)
    world["b"].reexecute(MSEC)  # the agent reads the units again
    world.run(SEC)
    cut_off(world)
    world.run_until(lambda: services.show(u("role")).active == "deactivating", "role stops")
    world.run(200 * MSEC)
    assert in_use(world, others) == (1 if "requires" in keys else len(others))
    world.run(5 * SEC)
    assert (world["b"].boots, world["b"].is_on) == (1, True)
    assert {services.show(one.unit).active for one in others} == {"inactive"}


def test_a_unit_that_needs_pid_1_does_not_wait_for_the_turn_of_another() -> None:
    others = [DB, *crowd(TURNS_MAX, 0)]
    world = running(replace(on("role", "b", "c", prefer="b:10"), stop_after=(others[-1].unit,)), *others)
    behave(world, "role", "b", has_stop_command=True, stop_usec=SEC)
    world["b"].reexecute(MSEC)  # the agent reads the units again
    world.run(SEC)
    cut_off(world)
    world.run(8 * SEC)
    assert (world["b"].boots, world["b"].is_on) == (1, True)
    assert {world["b"].services.show(one.unit).active for one in others} == {"inactive"}


def test_a_crowd_is_killed_early_if_no_unit_needs_pid_1() -> None:
    specs = [DB, *crowd(100, 0)]
    world = running(*specs)
    lease = node_of(world, "b").lease
    world["b"].services.hang()
    cut_off(world)
    world.run_until(lambda: not in_use(world, specs), "all are killed")
    assert (lease.age or 0) < lease.timing.kill_at - SEC // 2


def test_a_stop_command_may_use_the_time_after_the_kill_age() -> None:
    world = running(DB)
    behave(world, "db", "b", has_stop_command=True, stop_usec=2400 * MSEC)
    cut_off(world)
    becomes(world, lambda: where(world, "db") == "c", "c takes over")
    assert said(world["b"], MessageId.STOP_OVERDUE, "db")
    assert (world["b"].boots, world["b"].is_on) == (1, True)


@pytest.mark.parametrize("dependent", ["b", "a"])
def test_a_provider_does_not_wait_for_a_slow_dependent_until_the_reset(dependent: str) -> None:
    """The dependent runs on the same node, or on another node of the minority."""
    world = CheckedWorld(0, "abcde", (DB, on("web", dependent, requires="db", after="db")))
    world.form()
    world.run(5 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    behave(world, "db", "b", has_stop_command=True)
    behave(world, "web", stop_usec=90 * SEC, has_stop_command=dependent == "a")
    cut_off(world, "ab")
    world.run(8 * SEC)
    assert (world["b"].boots, world["b"].is_on, where(world, "db")) == (1, True, "c")


@pytest.mark.parametrize("is_starting", [False, True])
@pytest.mark.parametrize("outage_msec", [2500, 3400, 3700, 4000, 4300])
def test_a_unit_runs_again_after_a_renewal_around_the_kill(outage_msec: int, is_starting: bool) -> None:
    world = running(leased_on("db", "b"))
    behave(world, "db", "b", stop_usec=6 * SEC)
    if is_starting:
        systemctl(world, "b", "stop", "db")
        behave(world, "db", "b", start_usec=6 * SEC)
        world.systemctl("a", "start", u("db"))
        world.run(500 * MSEC)
    cut_off(world)
    world.run(outage_msec * MSEC)
    world.network.heal_all()
    world.run(20 * SEC)
    assert (where(world, "db"), world["b"].boots) == ("b", 1)
    assert (row(world, "db").failure, row(world, "db").fail_counts) == (None, {})


def test_a_kill_that_is_observed_after_the_renewal_is_no_failure() -> None:
    world = running(leased_on("db", "b"), lease=40 * SEC)
    systemctl(world, "b", "stop", "db")
    behave(world, "db", "b", start_usec=80 * SEC, stop_usec=80 * SEC)
    world.systemctl("a", "start", u("db"))
    world.run(500 * MSEC)
    cut_off(world)
    node = node_of(world, "b")
    world.run(node.lease.timing.kill_at - SEC)
    world["b"].news_usec = 40 * SEC
    world.run_until(lambda: bool(node.view.overdue), "db is killed")
    world.network.heal_all()
    world.run_until(lambda: node.lease.is_fresh, "the lease is renewed")
    premise(node.view.observed(u("db")).active == "deactivating", "the kill is not observed yet")
    behave(world, "db", "b", start_usec=MSEC)
    world["b"].news_usec = 2 * MSEC
    becomes(world, lambda: where(world, "db") == "b", "db runs again", 60 * SEC)
    assert (world["b"].boots, row(world, "db").failure, row(world, "db").fail_counts) == (1, None, {})


def test_without_a_running_watchdog_the_end_of_the_lease_is_no_proof() -> None:
    world = running(DB)
    world["b"].set_watchdog_running(is_running=False)
    world.run(SEC)
    assert said(world["b"], MessageId.WATCHDOG_MISSING)
    world["b"].freeze_agent(9 * SEC)
    world.run(8 * SEC)
    assert where(world, "db") == "b"
    world.run(5 * SEC)
    world["b"].set_watchdog_running(is_running=True)
    becomes(world, lambda: state(world).nodes[NodeName("b")].has_watchdog, "b announces it again")
    assert (where(world, "db"), world["b"].boots) == ("b", 1)


def test_no_exclusive_unit_starts_before_the_watchdog_runs() -> None:
    world = cluster(leased_on("db", "b"))
    world["b"].set_watchdog_running(is_running=False)
    world.systemctl("a", "start", u("db"))
    world.run(3 * SEC)
    assert where(world, "db") == ""
    world["b"].set_watchdog_running(is_running=True)
    becomes(world, lambda: where(world, "db") == "b", "db starts")


def test_a_long_daemon_reexec_resets_nothing() -> None:
    world = running(DB)
    world["b"].reexecute(12 * SEC)
    world.run(15 * SEC)
    assert (where(world, "db"), world["b"].boots) == ("b", 1)


@pytest.mark.parametrize("stop_sec", [1, 90])
@pytest.mark.parametrize("is_healed_early", [False, True])
def test_an_agent_that_restarts_without_a_quorum_prevents_the_reset(
    stop_sec: int, is_healed_early: bool
) -> None:
    world = running(DB, lease=11 * SEC)
    behave(world, "db", "b", stop_usec=stop_sec * SEC)
    cut_off(world)
    world.run(SEC)
    world["b"].kill_agent()
    world.run_until(lambda: not world["b"].watchdog.is_armed, "the watchdog is disarmed")
    assert (world["b"].is_on, where(world, "db")) == (True, "")
    world.run(0 if is_healed_early else 10 * SEC)
    world.network.heal_all()
    world.run(10 * SEC)
    assert (world["b"].boots, len(where(world, "db")), row(world, "db").fail_counts) == (1, 1, {})


def test_a_restarted_agent_does_not_forget_a_failed_stop_command() -> None:
    world = running(DB, lease=11 * SEC)
    behave(world, "db", "b", has_stop_command=True, is_unclean=True)
    cut_off(world)
    world["b"].kill_agent()
    world.run_until(lambda: not world["b"].is_on, "b is reset", 11_200 * MSEC)


def test_a_unit_without_its_annotation_is_recorded_for_the_next_agent() -> None:
    world = running(DB, lease=11 * SEC)
    world["b"].reload({})
    world.run(SEC)
    assert non_default_fields(saved_states_of(world["b"].run)[DB.unit]).get("unannotated_epoch")
    systemctl(world, "b", "stop", "db")
    world.run(SEC)
    assert saved_states_of(world["b"].run).get(DB.unit, SavedExclusiveRun()) == SavedExclusiveRun()


def test_a_shutdown_without_a_quorum_leaves_no_armed_watchdog() -> None:
    """The agent exits before the lease reaches the stop age. A reset would turn the poweroff into a boot."""
    world = running(DB, lease=11 * SEC)
    cut_off(world)
    world["b"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["b"].watchdog.is_armed or not world["b"].is_on, "b is down")
    assert (world["b"].is_on, where(world, "db")) == (True, "")


@pytest.mark.parametrize(("hang_sec", "stop_msec"), [(4, 2500), (8, 300)], ids=["early", "late"])
def test_the_successor_of_a_hung_agent_stops_the_units_in_time(hang_sec: int, stop_msec: int) -> None:
    world = running(DB, lease=11 * SEC)
    behave(world, "db", "b", has_stop_command=True, stop_usec=stop_msec * MSEC)
    world["b"].freeze_agent(60 * SEC)
    cut_off(world)
    world.run(hang_sec * SEC)
    world["b"].kill_agent()
    becomes(world, lambda: where(world, "db") == "c", "c takes over")
    assert (world["b"].boots, world["b"].is_on) == (1, True)


def test_an_armed_watchdog_stops_the_units_although_it_is_not_announced() -> None:
    world = running(DB)
    world["b"].set_watchdog_running(is_running=False)
    world.run(SEC)
    cut_off(world)
    world["b"].set_watchdog_running(is_running=True)
    premise(not state(world).nodes[NodeName("b")].has_watchdog, "the announcement is withdrawn")
    world.run(8 * SEC)
    assert (world["b"].boots, world["b"].is_on, where(world, "db")) == (1, True, "")
    world.network.heal_all()
    becomes(world, lambda: where(world, "db") == "b", "db runs again")


def test_a_stop_for_the_lease_continues_if_the_agent_dies_after_its_reply_to_the_hold() -> None:
    """b cannot reach the dependent's node, so the checker of I3 must accept that db stops first."""
    world = running(DB, leased_on("web", "a", requires="db", after="db"))
    machine, moved = world["b"], world["b"].moved

    def kill_after_the_hold(unit: UnitName, old: str, new: str) -> None:
        moved(unit, old, new)
        if (unit, new) == (hold_of(u("db")), "inactive"):
            machine.kill_agent()

    machine.moved = kill_after_the_hold  # type: ignore[method-assign]
    cut_off(world)
    world.run_until(lambda: not where(world, "db"), "db stops")
    assert machine.agent is None
    assert where(world, "web") == "a"
