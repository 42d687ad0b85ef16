# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit runs only where the units of its ColocateWith= are (docs/safety.md, 5.8)."""

import pytest

from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import Drain, MoveTo, PauseAll, StopUnits
from synod.model.spec import UnitSpec
from synod.planner.units import plan
from tests.scenarios.helpers import (
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    spec,
    state,
    synodctl,
    systemctl,
    u,
    where,
)

DISK = spec("disk", prefer="a:20 b:10", failure_limit=1)
IP = spec("ip")
APP = spec("app", requires="disk ip", after="disk ip", colocate_with="disk ip")


def group(*specs: UnitSpec) -> CheckedWorld:
    """Return a cluster in which the units run on a."""
    world = cluster(*specs)
    world.run(3 * SEC)
    for one in reversed(specs) if specs[-1].requires else specs:
        assert systemctl(world, "a", "start", one.unit.removesuffix(".service")).status == 0
    assert places(world) == "a" * len(specs)
    return world


def places(world: CheckedWorld) -> str:
    return "".join("".join(world.active(unit)) or "-" for unit in world.specs)


@pytest.mark.parametrize("slow", ["disk", "ip", "app"])
@pytest.mark.parametrize("moved", ["disk", "ip"])
def test_a_move_of_either_unit_takes_the_group_along(moved: str, slow: str) -> None:
    world = group(DISK, IP, APP)
    behave(world, slow, stop_usec=2 * SEC)
    order = Order(world)
    assert synodctl(world, "a", MoveTo(unit=u(moved), node="c")).status == 0
    becomes(world, lambda: places(world) == "ccc", "all have moved")
    starts = sorted(line for line in order.lines if " activating" in line and "synod" not in line)
    assert starts == ["app activating c", "disk activating c", "ip activating c"]


@pytest.mark.parametrize("kept", ["ip", "app"])
def test_a_move_that_a_unit_cannot_follow_is_refused(kept: str) -> None:
    app = spec("app", requires="disk ip", colocate_with="disk ip", avoid_nodes="c" * (kept == "app"))
    world = group(DISK, spec("ip", avoid_nodes="c" * (kept == "ip")), app)
    call = synodctl(world, "a", MoveTo(unit=u("disk"), node="c"))
    assert call.status == ExitStatus.REFUSED
    assert f"'{kept}.service' would have to move too: AvoidNodes= names it" in call.answer
    world.run(3 * SEC)
    assert places(world) == "aaa"


def test_after_a_failure_the_group_goes_to_a_node_that_suits_all() -> None:
    world = group(DISK, spec("ip", avoid_nodes="b"), APP)
    world["a"].services.crash(u("disk"))
    becomes(world, lambda: places(world) == "ccc", "all have moved")


@pytest.mark.parametrize("slow", ["disk", "ip"])
def test_a_drain_keeps_the_group_together(slow: str) -> None:
    world = group(DISK, spec("ip", avoid_nodes="b"), APP)
    behave(world, slow, stop_usec=2 * SEC)
    synodctl(world, "b", Drain(node="a", is_drained=True))
    becomes(world, lambda: places(world) == "ccc", "all have moved")


def test_a_follower_without_another_node_stops() -> None:
    world = group(DISK, spec("app", colocate_with="disk", nodes="a"))
    world["a"].services.crash(u("disk"))
    becomes(world, lambda: places(world) == "b-", "the follower is down")


def test_a_follower_stops_and_returns_with_a_unit_that_it_does_not_require() -> None:
    world = group(DISK, spec("app", colocate_with="disk"))
    synodctl(world, "a", StopUnits(unit=u("disk"), is_waiting=True))
    becomes(world, lambda: places(world) == "--", "both are down")
    systemctl(world, "b", "start", "disk")
    becomes(world, lambda: places(world) == "aa", "both are back")


def test_a_move_during_a_pause_takes_the_follower_along() -> None:
    world = group(DISK, spec("app", requires="disk", after="disk", colocate_with="disk"))
    synodctl(world, "a", PauseAll(is_paused=True))
    assert synodctl(world, "a", MoveTo(unit=u("disk"), node="c")).status == 0
    becomes(world, lambda: places(world) == "cc", "both have moved")


def test_a_unit_that_ran_apart_before_its_annotation_does_not_start_there_again() -> None:
    disk = spec("disk", nodes="a")
    world = cluster(disk, spec("app", requires="disk", after="disk", prefer="c:5"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "app")
    world.run(SEC)
    app = spec("app", requires="disk", after="disk", prefer="c:5", colocate_with="disk")
    for machine in world.machines.values():
        machine.reload({disk.unit: disk, app.unit: app})
    world.run(3 * SEC)
    assert places(world) == "ac"
    systemctl(world, "a", "restart", "disk")
    becomes(world, lambda: where(world, "app") == "a", "it has joined the other unit")
    assert world["c"].services.runs(u("app")) == 1


def test_the_checker_notices_a_follower_that_is_left_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    world = group(DISK, IP, APP)
    monkeypatch.setattr(plan._Draft, "_take_along", lambda self, row: None)
    synodctl(world, "a", MoveTo(unit=u("disk"), node="c"))
    with pytest.raises(ViolationError, match="I9 colocation"):
        world.run(5 * SEC)


def test_a_follower_is_not_placed_beside_a_unit_that_is_being_stopped() -> None:
    """Each such grant would be revoked at once, for as long as the stop takes."""
    world = group(DISK, spec("app", colocate_with="disk"))
    behave(world, "disk", stop_usec=8 * SEC)
    before = state(world).applied
    synodctl(world, "a", StopUnits(unit=u("disk"), is_waiting=False))
    becomes(world, lambda: world["a"].services.show(u("disk")).is_gone, "disk has stopped")
    assert state(world).applied - before < 20
    assert systemctl(world, "a", "start", "disk").status == 0
    becomes(world, lambda: places(world) == "aa", "both run again")
