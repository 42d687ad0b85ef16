# SPDX-License-Identifier: LGPL-2.1-or-later
"""A grant ends, and the watchdog is disarmed, only when the unit's resource is proved to be free.

The simulator's checkers fail any of these runs in which a node holds a resource without a grant.
"""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import Drain, MoveTo, ResetFailures, StartUnits, StopUnits
from synod.engine.status.cluster import why
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.planner.whatif.counterfactual import counterfactual
from synod.planner.whatif.dry_run import DryRun
from synod.sim.machine.bus import BusError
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
    state,
    synodctl,
    systemctl,
    u,
    where,
)

MOUNT, ADDRESS, ROLE = "srv.mount", "synod-address@192.0.2.1-24", "primary"
HOUR = 3600 * SEC
OUTLIVING = {
    MOUNT: {"leak_usec": HOUR, "is_holder_killable": False},
    ADDRESS: {"leak_usec": HOUR},
    ROLE: {"needs_teardown": True, "is_unclean": True},
}


def running(name: str, *others: UnitSpec, **keys: object) -> CheckedWorld:
    """Return a cluster in which a unit runs on b, with a resource that will outlive it there."""
    world = cluster(on(name, "b", "c", **keys), *others)
    world.run(3 * SEC)
    behave(world, name, "b", **OUTLIVING[name])
    assert synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True)).status == 0
    world.run(SEC)
    assert where(world, name) == "b"
    return world


def drain(world: CheckedWorld) -> None:
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))


def cut_off(world: CheckedWorld) -> None:
    world.network.isolate(lambda name: name == "b", tuple(world.machines))


def is_held(world: CheckedWorld, name: str) -> bool:
    return world["b"].services.is_in_use(u(name))


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("name", OUTLIVING)
def test_nothing_but_the_end_of_the_resource_releases_the_grant(name: str) -> None:
    world = running(name)
    drain(world)
    world.run(10 * SEC)
    world["b"].services.reset_failed(u(name))
    synodctl(world, "a", ResetFailures(units=()))
    world["b"].kill_agent()
    world.run(30 * SEC)
    assert (where(world, name), is_held(world, name), world["b"].boots) == ("", True, 1)
    alarm = said(world["b"], MessageId.STOP_FAILED, name)[-1]
    assert ("reset-failed --force" in alarm) is (name == ROLE), "the others need no confirmation"
    if name == ROLE:
        world["b"].confirm_stopped(u(name))
    else:
        world["b"].services.resources.clean_up(u(name))
    becomes(world, lambda: where(world, name) == "c", "c takes over")


@pytest.mark.parametrize("name", OUTLIVING)
def test_a_resource_that_stays_reaches_on_stop_failure(name: str) -> None:
    world = running(name, fences_when_stuck=True)
    drain(world)
    becomes(world, lambda: where(world, name) == "c", "c takes over")
    assert world["b"].boots == 2


@pytest.mark.parametrize("has_new_agent", [False, True])
@pytest.mark.parametrize("name", OUTLIVING)
def test_a_node_that_is_cut_off_with_the_resource_is_reset(name: str, has_new_agent: bool) -> None:
    world = running(name)
    cut_off(world)
    if has_new_agent:
        world["b"].kill_agent()
    becomes(world, lambda: where(world, name) == "c", "c takes over")
    assert world["b"].boots == 2


@pytest.mark.parametrize("event", [drain, cut_off, lambda world: world["b"].shut_down(is_reboot=False)])
def test_the_holder_of_a_file_system_is_ended_without_a_reset(event) -> None:
    world = running(MOUNT, fences_when_stuck=True)
    behave(world, MOUNT, "b", is_holder_killable=True)
    event(world)
    becomes(world, lambda: where(world, MOUNT) == "c", "c takes over")
    assert (world["b"].boots, said(world["b"], MessageId.STOP_FAILED)) == (1, [])


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("is_busy", [False, True])
def test_a_shutdown_waits_until_the_users_of_a_mount_have_ended(is_busy: bool) -> None:
    world = running(MOUNT)
    behave(world, MOUNT, "b", is_holder_killable=True, holder_usec=5 * SEC, stuck=int(is_busy))
    world["b"].shut_down(is_reboot=False)
    becomes(world, lambda: where(world, MOUNT) == "c" and not world["b"].is_on, "c takes over")


def test_a_mount_that_stays_busy_does_not_prevent_a_shutdown() -> None:
    world = running(MOUNT)
    behave(world, MOUNT, "b", stuck=1000)
    world["b"].shut_down(is_reboot=False)
    world.run_until(lambda: not world["b"].is_on, "b is off", 30 * SEC)
    becomes(world, lambda: where(world, MOUNT) == "c", "c takes over")


@pytest.mark.parametrize("others", [0, 80 * SEC])
@pytest.mark.parametrize("is_drained", [False, True])
@pytest.mark.parametrize("name", OUTLIVING)
def test_a_poweroff_frees_a_resource_that_stays(name: str, is_drained: bool, others: int) -> None:
    """The units outside the cluster get their time to stop, and the machine stays off."""
    world = running(name)
    if is_drained:
        drain(world)
        world.run(10 * SEC)
    ends: list[None] = []
    world["b"].shut_down(is_reboot=False, done=lambda: ends.append(None), others=others, tail=3 * SEC)
    world.run_until(lambda: where(world, name) == "c", "c takes over", others + 30 * SEC)
    assert (len(ends), world["b"].is_on) == (1, False)


@pytest.mark.parametrize("delay", [0, 1, 2, 3, 5, 7, 8, 9, 11])
@pytest.mark.parametrize("event", [cut_off, lambda world: world["b"].kill_agent(), lambda world: None])
@pytest.mark.parametrize("name", OUTLIVING)
def test_a_shutdown_that_hangs_with_the_resource_allows_no_second_copy(name: str, event, delay: int) -> None:
    world = running(name)
    world["b"].shut_down(is_reboot=False, tail=HOUR)
    world.run(delay * SEC + 50 * MSEC)
    event(world)
    world.run(40 * SEC)
    assert where(world, name) != "c" or not is_held(world, name)


@pytest.mark.parametrize("name", OUTLIVING)
def test_a_shutdown_that_hangs_with_the_resource_ends_with_a_reset(name: str) -> None:
    world = running(name)
    world["b"].shut_down(is_reboot=False, tail=HOUR)
    becomes(world, lambda: where(world, name) == "c", "c takes over")
    assert world["b"].boots == 2


@pytest.mark.parametrize("delay", range(4, 14))
def test_a_poweroff_does_not_end_the_self_fencing_without_a_takeover(delay: int) -> None:
    world = running(ROLE, fences_when_stuck=True)
    drain(world)
    world.run(delay * SEC)
    world["b"].shut_down(is_reboot=False, tail=SEC)
    becomes(world, lambda: where(world, ROLE) == "c", "c takes over")


def test_why_suggests_no_move_while_a_stop_has_failed() -> None:
    world = running(MOUNT, on("writer", "b", "c", requires=MOUNT, after=MOUNT, colocate_with=MOUNT))
    assert synodctl(world, "a", StartUnits(unit=u("writer"), is_waiting=True)).status == 0
    synodctl(world, "a", MoveTo(unit=u("writer"), node=NodeName("c")))
    world.run(15 * SEC)
    node = node_of(world, "a")
    for name in MOUNT, "writer":
        assert counterfactual(DryRun(encode_state(node.state)), u(name)).found is None
        assert "cannot be stopped on b" in why(node, u(name))["text"]


def test_kill_mount_users_no_spares_the_holder() -> None:
    world = running(MOUNT, kills_mount_users=False)
    behave(world, MOUNT, "b", is_holder_killable=True)
    drain(world)
    world.run(30 * SEC)
    assert (where(world, MOUNT), is_held(world, MOUNT)) == ("", True)
    assert "still in use by a container" in said(world["b"], MessageId.STOP_FAILED, MOUNT)[-1]


def test_a_provider_waits_until_the_file_system_is_free() -> None:
    world = running(MOUNT, on("volume", "b", "c"), requires="volume", after="volume", colocate_with="volume")
    behave(world, MOUNT, "b", leak_usec=8 * SEC)
    drain(world)
    world.run(7 * SEC)
    assert (where(world, MOUNT), where(world, "volume")) == ("", "b")
    becomes(world, lambda: where(world, MOUNT) == where(world, "volume") == "c", "both move")


def test_a_mount_that_is_a_part_is_proved_too() -> None:
    world = CheckedWorld(0, "abc", [on("app", "b", "c")])
    for machine in world.machines.values():
        machine.files.parts[u("app")] = (u(MOUNT),)
        machine.files.load(machine.specs)
    world.form()
    world.run(3 * SEC)
    behave(world, MOUNT, "b", leak_usec=20 * SEC, is_holder_killable=False)
    assert synodctl(world, "a", StartUnits(unit=u("app"), is_waiting=True)).status == 0
    drain(world)
    world.run(15 * SEC)
    assert (where(world, MOUNT), is_held(world, MOUNT)) == ("", True)
    becomes(world, lambda: where(world, MOUNT) == "c", "c takes over")


def test_a_failed_start_whose_teardown_fails_is_not_tried_elsewhere() -> None:
    world = cluster(on(ROLE, "b", "c"))
    world.run(3 * SEC)
    behave(world, ROLE, "b", needs_teardown=True, failures=1)
    world.synodctl("a", StartUnits(unit=u(ROLE), is_waiting=False))
    world.run(30 * SEC)
    assert (where(world, ROLE), is_held(world, ROLE)) == ("", True)
    world["b"].confirm_stopped(u(ROLE))
    becomes(world, lambda: where(world, ROLE) != "", "it is started again")


@pytest.mark.parametrize("has_new_agent", [False, True])
@pytest.mark.parametrize("is_batch", [False, True])
def test_a_failed_start_is_not_forgotten_while_its_stop_is_unproved(
    is_batch: bool, has_new_agent: bool
) -> None:
    world = cluster(on(ROLE, "b", "c", prefer="b:10"))
    world.run(3 * SEC)
    behave(world, ROLE, is_brief=is_batch)
    behave(world, ROLE, "b", needs_teardown=True, failures=1)
    world.synodctl("a", StartUnits(unit=u(ROLE), is_waiting=False))
    world.run(10 * SEC)
    world["b"].services.reset_failed(u(ROLE))
    if has_new_agent:
        world["b"].kill_agent()
    world.run(10 * SEC)
    world["b"].confirm_stopped(u(ROLE))
    world.run(10 * SEC)
    runs = sum(world[node].services.runs(u(ROLE)) for node in "bc")
    assert (runs, bool(where(world, ROLE))) == ((1, False) if is_batch else (2, True))


def test_a_batch_unit_that_succeeds_after_a_failed_teardown_is_not_repeated() -> None:
    world = cluster(on("job", "b"))
    behave(world, "job", needs_teardown=True, is_brief=True, failures=1)
    for _ in range(2):  # as by its timer
        world.systemctl("b", "start", u("job"))
        world.run(10 * SEC)
    assert (world["b"].services.runs(u("job")), is_held(world, "job")) == (2, False)


@pytest.mark.parametrize("name", ["synod-ocf@db", "synod-ocf-promoted@db"])
def test_the_failed_stop_of_an_ocf_resource_is_repeated(name: str) -> None:
    world = cluster(on(name, "b", "c", prefer="b:10"))
    world.run(3 * SEC)
    behave(world, name, "b", **OUTLIVING[ROLE])
    assert start(world, "synodctl", name).status == 0
    drain(world)
    world.run(30 * SEC)
    assert (where(world, name), is_held(world, name)) == ("", True)
    behave(world, name, "b", is_unclean=False)
    becomes(world, lambda: where(world, name) == "c", "c takes over")
    assert world["b"].services.runs(u(name)) == 1


def start(world: CheckedWorld, program: str, name: str) -> Call:
    """Start a unit from the node a, and wait for the result."""
    if program == "systemctl":
        return systemctl(world, "a", "start", name)
    return synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("program", ["systemctl", "synodctl"])
def test_each_start_request_runs_a_batch_unit_once_more_where_its_teardown_has_failed(program: str) -> None:
    world = cluster(on("job", "b", "c", prefer="b:10"))
    world.run(3 * SEC)
    behave(world, "job", needs_teardown=True, is_brief=True, failures=2)
    for runs, status in enumerate([ExitStatus.FAILURE, ExitStatus.FAILURE, ExitStatus.SUCCESS], 1):
        assert start(world, program, "job").status == status
        world["b"].kill_agent()
        world.run(10 * SEC)
        assert [world[node].services.runs(u("job")) for node in "bc"] == [runs, 0]
    assert (is_held(world, "job"), state(world).alarms) == (False, [])


def test_a_start_request_waits_for_the_agent_of_the_node_with_the_failed_teardown() -> None:
    world = cluster(on("job", "b"))
    behave(world, "job", needs_teardown=True, is_brief=True, failures=1)
    assert "start it again to repeat its stop on b" in start(world, "synodctl", "job").answer
    world["b"].kill_agent()
    assert start(world, "synodctl", "job").status == 0
    assert world["b"].services.runs(u("job")) == 2


def test_a_role_whose_stop_has_failed_can_be_started_from_another_node() -> None:
    world = running(ROLE)
    synodctl(world, "a", StopUnits(unit=u(ROLE), is_waiting=False))
    world.run(SEC)
    assert (start(world, "synodctl", ROLE).status, where(world, ROLE)) == (0, "b")


@pytest.mark.parametrize("node", "ab")
def test_a_start_request_repeats_the_stop_that_blocks_a_move(node: str) -> None:
    world = running(ROLE)
    drain(world)
    world.run(20 * SEC)
    behave(world, ROLE, "b", is_unclean=False)
    assert (world["b"].services.runs(u(ROLE)), where(world, ROLE)) == (1, "")
    assert systemctl(world, node, "start", ROLE).status == 0
    becomes(world, lambda: where(world, ROLE) == "c", "the move continues")
    assert world["b"].services.runs(u(ROLE)) == 2


@pytest.mark.parametrize("name", [MOUNT, ADDRESS])
def test_a_restart_passes_the_check_and_counts_as_no_failure(name: str) -> None:
    world = running(name)
    behave(world, name, "b", leak_usec=0)
    order = Order(world)
    assert world.wait(world.systemctl("b", "restart", u(name))).status == 0
    world.run(10 * SEC)
    assert (where(world, name), order.lines.count(f"{name} active b")) == ("b", 1)
    assert said(world["b"], MessageId.UNIT_STOPPED) == []


@pytest.mark.parametrize("delay_msec", [0, 3, 6, 10, 15, 25, 40, 60, 90])
@pytest.mark.parametrize("node", "bc")
@pytest.mark.parametrize("error", BusError, ids=lambda error: error.value)
def test_a_move_survives_every_class_of_bus_error(error: BusError, node: str, delay_msec: int) -> None:
    world = running(MOUNT)
    behave(world, MOUNT, "b", is_holder_killable=True)
    world.synodctl("a", Drain(node=NodeName("b"), is_drained=True))
    world.run(delay_msec * MSEC)
    world[node].fail_bus(error, 2 * SEC)
    becomes(world, lambda: where(world, MOUNT) == "c", "c takes over")
    assert world["b"].boots == 1
