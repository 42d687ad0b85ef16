# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mount cannot finish: each end that nobody has requested is a failure, and is recovered."""

import pytest

from synod.base.health import Health
from synod.engine.protocol.requests import Drain, HealthCheckFailed, MoveTo, PauseAll
from synod.model.commands import Desired
from tests.scenarios.helpers import MSEC, SEC, Order, becomes, behave, cluster, row, state, synodctl, u
from tests.scenarios.units.mounts import (
    DATA,
    alarms,
    behaviour,
    mount,
    places,
    running,
    set_disk,
    shown,
    start,
)

pytestmark = pytest.mark.sweep(keep=2)
SECTIONS = pytest.mark.parametrize("section", ["X-Synod", "Unit"])


@SECTIONS
def test_after_umount_the_service_stops_and_returns_with_the_mount(section: str) -> None:
    world = running(section=section)
    behave(world, "db", stop_usec=5 * SEC)
    order = Order(world)
    world["b"].services.finish(DATA)
    world.run(2 * SEC)
    assert alarms(world) == ["'data.mount' has failed on b: it was unmounted without a stop request."]
    becomes(world, lambda: places(world) == ("b", "b") and not alarms(world), "both are back")
    assert order.index("db inactive") < order.index("data.mount active") < order.index("db activating")
    assert shown(world)[0] is Health.WARNING
    assert not row(world, "db").fail_counts


def test_a_mount_that_keeps_ending_moves() -> None:
    world = running(mount(failure_limit=2))
    for _ in range(2):
        world["b"].services.finish(DATA)
        world.run(3 * SEC)
    assert places(world) in (("a", "a"), ("c", "c"))


def test_an_umount_while_no_agent_runs_is_recovered() -> None:
    world = running()
    world["b"].kill_agent()
    world["b"].services.finish(DATA)
    becomes(world, lambda: places(world) == ("b", "b"), "both are back")
    assert world["b"].services.runs(u("db")) == 2


@SECTIONS
@pytest.mark.parametrize("kill_after_msec", [None, 0, 10, 30, 50])
def test_the_loss_of_the_device_moves_the_group(section: str, kill_after_msec: int | None) -> None:
    world = running(mount(failure_limit=1), section=section)
    set_disk(world, "b", size_bytes=0)
    if kill_after_msec is not None:
        world.run(kill_after_msec * MSEC)
        world["b"].kill_agent()
    becomes(world, lambda: places(world) in (("a", "a"), ("c", "c")), "the group has moved")
    assert "its device /dev/data" in shown(world)[1]
    assert row(world, "db").desired is Desired.STARTED
    assert not row(world, "db").fail_counts


def test_a_stop_by_systemctl_is_still_a_request() -> None:
    world = running()
    world.wait(world.systemctl("b", "stop", DATA))
    world.run(10 * SEC)
    assert (places(world), state(world).rows[DATA].desired) == (("", ""), Desired.STOPPED)


def test_a_failed_stop_after_a_failed_check_is_repeated() -> None:
    world = running(mount(failure_limit=1))
    behaviour(world, "b").stuck = 2
    synodctl(world, "b", HealthCheckFailed(unit=DATA, reason="exit status 1"))
    becomes(world, lambda: places(world) in (("a", "a"), ("c", "c")), "the group has moved")
    assert world["b"].services.runs(u("db")) == 1


def test_a_pause_defers_the_recovery() -> None:
    world = running()
    synodctl(world, "a", PauseAll(is_paused=True))
    world["b"].services.finish(DATA)
    world.run(10 * SEC)
    assert (places(world), shown(world)[0]) == (("", "b"), Health.CRITICAL)
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: places(world) == ("b", "b"), "the mount is back")


def test_a_per_node_mount_returns_with_its_device() -> None:
    world = cluster(mount(instances=None))
    set_disk(world, "abc")
    start(world)
    world.run(2 * SEC)
    world.wait(world.systemctl("c", "stop", DATA))
    world.run(2 * SEC)
    set_disk(world, "bc", size_bytes=0)
    world.run(5 * SEC)
    assert ("".join(world.active(DATA)), shown(world)[0]) == ("a", Health.WARNING)
    set_disk(world, "bc")
    world.run(5 * SEC)
    assert "".join(world.active(DATA)) == "ab"


def test_a_per_node_mount_returns_after_umount_but_not_after_a_stop() -> None:
    world = cluster(mount(instances=None))
    start(world)
    world.run(2 * SEC)
    world["b"].services.finish(DATA)
    world.wait(world.systemctl("c", "stop", DATA))
    world.run(10 * SEC)
    assert "".join(world.active(DATA)) == "ab"


@pytest.mark.parametrize("move", [Drain(node="b", is_drained=True), MoveTo(unit=DATA, node="c")])
def test_a_move_during_the_stop_of_a_lost_mount_does_not_hide_the_failure(move: Drain | MoveTo) -> None:
    world = running()
    behave(world, "db", stop_usec=5 * SEC)
    world["b"].services.finish(DATA)
    world.run(SEC)
    assert synodctl(world, "a", move).status == 0
    becomes(world, lambda: places(world) in (("a", "a"), ("c", "c")), "the group has moved")
    health, reason = shown(world)
    assert health is Health.WARNING
    assert "it has failed on b: it was unmounted" in reason
