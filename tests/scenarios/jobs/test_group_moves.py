# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl move`` of a group, and ``--wait`` of ``move`` and ``drain``."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import AttributeRequest, Drain, MoveTo, PauseAll, StopUnits
from synod.model.spec import UnitSpec
from tests.scenarios.dependencies.test_colocation import APP, DISK, IP, group, places
from tests.scenarios.helpers import SEC, Order, becomes, behave, cluster, on, spec, synodctl, systemctl, u


def follower(name: str, of: str, **keys: object) -> UnitSpec:
    return spec(name, requires=of, after=of, colocate_with=of, **keys)


CHAIN = (DISK, follower("app", "disk"), follower("ip", "app"))
SHAPES = {
    "chain": CHAIN,
    "two-heads": (DISK, spec("app", after="disk"), follower("ip", "disk app")),
    "only-ordered": (
        DISK,
        spec("app", after="disk", colocate_with="disk"),
        spec("ip", after="app", colocate_with="disk"),
    ),
}


def move(world: CheckedWorld, name: str, node: str | None = None, *, wait: bool = True) -> Call:
    return synodctl(world, "b", MoveTo(unit=u(name), node=node, is_waiting=wait))


def drain(world: CheckedWorld) -> Call:
    return synodctl(world, "b", Drain(node="a", is_drained=True, is_waiting=True))


@pytest.mark.parametrize("moved", ["disk", "app", "ip"])
@pytest.mark.parametrize("shape", SHAPES)
def test_any_member_takes_the_group_along_in_order(shape: str, moved: str) -> None:
    world = group(*SHAPES[shape])
    behave(world, "app", stop_usec=2 * SEC, start_usec=2 * SEC)
    order = Order(world)
    assert (move(world, moved, "c").status, places(world)) == (0, "ccc")
    stops = [f"{name} {to} a" for name in ("ip", "app", "disk") for to in ("deactivating", "inactive")]
    starts = [f"{name} {to} c" for name in ("disk", "app", "ip") for to in ("activating", "active")]
    assert [line for line in order.lines if "synod" not in line] == stops + starts


def test_the_reply_says_what_moves() -> None:
    world = group(*CHAIN)
    assert move(world, "app", "a", wait=False).answer == "app.service is already on a."
    assert move(world, "app", wait=False).answer == "Moving app.service, disk.service, ip.service to b."


@pytest.mark.parametrize("keys", [{"avoid_nodes": "b"}, {"prefer": "c:15"}], ids=str)
def test_without_a_target_every_member_has_a_say(keys: dict[str, str]) -> None:
    world = group(*CHAIN[:2], follower("ip", "app", **keys))
    assert (move(world, "disk").status, places(world)) == (0, "ccc")


def test_without_a_suitable_node_the_refusal_has_a_reason_for_each() -> None:
    world = group(on("disk", "a", "b"), follower("app", "disk", avoid_nodes="b"))
    call = move(world, "app")
    reasons = "b: AvoidNodes= names it; c: for colocated disk.service: not in Nodes=a b"
    assert (call.status, call.answer) == (12, f"'app.service' cannot move off 'a' ({reasons})")
    becomes(world, lambda: places(world) == "aa", "nothing has moved")


def test_the_target_needs_room_for_the_whole_group() -> None:
    world = cluster(spec("disk", uses="cpu:2", prefer="a:1"), follower("app", "disk", uses="cpu:2"))
    for node, value in zip("abc", "434", strict=True):
        synodctl(world, "a", AttributeRequest(node=node, name="cpu", value=value))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "app")
    assert "lacks the capacity" in move(world, "app", "b").answer
    assert (move(world, "app").status, places(world)) == (0, "cc")


def test_a_group_moves_during_a_pause_but_a_drain_fails() -> None:
    world = group(DISK, IP, APP)
    synodctl(world, "a", PauseAll(is_paused=True))
    call = drain(world)
    assert call.status == ExitStatus.FAILURE
    assert "app.service stays on a: the cluster is paused" in call.answer
    assert (move(world, "app", "c").status, places(world)) == (0, "ccc")


@pytest.mark.parametrize("moved", ["disk", "app"])
def test_a_completed_oneshot_does_not_split_a_group(moved: str) -> None:
    world = cluster(DISK, follower("check", "disk"), follower("app", "check"))
    behave(world, "check", is_brief=True)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "app")
    becomes(world, lambda: places(world) == "a-a", "the group runs")
    assert (move(world, moved, "c").status, places(world)) == (0, "c-c")
    assert world["c"].services.runs(u("check")) == 1


def test_a_stopped_group_has_its_next_start_on_the_target() -> None:
    world = cluster(*CHAIN)
    world.run(3 * SEC)
    assert move(world, "app").status == ExitStatus.REFUSED
    assert move(world, "disk", "b").status == 0
    call = move(world, "app", "c")
    assert call.answer == "app.service is not running and was not started; its next start will be on c."
    assert (call.status, places(world)) == (0, "---")
    systemctl(world, "a", "start", "ip")
    assert places(world) == "ccc"


def test_a_stopped_member_stays_stopped() -> None:
    world = group(*CHAIN)
    synodctl(world, "a", StopUnits(unit=u("app"), is_waiting=True))
    assert (move(world, "app", "c").status, places(world)) == (0, "c--")
    systemctl(world, "a", "start", "app")
    becomes(world, lambda: places(world) == "ccc", "all run")


@pytest.mark.parametrize("second", "ab")
def test_a_second_move_replaces_the_first(second: str) -> None:
    world = group(*CHAIN)
    behave(world, "disk", stop_usec=5 * SEC)
    first = world.synodctl("a", MoveTo(unit=u("app"), node="c", is_waiting=True))
    world.run(2 * SEC)
    assert (move(world, "ip", second).status, places(world)) == (0, second * 3)
    assert world.wait(first).status == ExitStatus.FAILURE


@pytest.mark.parametrize("broken", ["disk", "app", "ip"])
@pytest.mark.parametrize("shape", ["chain", "two-heads"])
def test_a_failure_on_the_target_fails_the_wait_after_the_recovery(shape: str, broken: str) -> None:
    world = group(*SHAPES[shape])
    behave(world, broken, "c", failures=100)
    call = move(world, "app", "c")
    assert (call.status, places(world)) in ((1, "aaa"), (1, "bbb")), call.answer
    assert f"{broken}.service runs on {places(world)[0]}, not on c, where it failed" in call.answer
    behave(world, broken, "c", failures=0)
    assert (move(world, "disk", "c").status, places(world)) == (0, "ccc")


def test_the_loss_of_the_target_fails_the_wait() -> None:
    world = group(*CHAIN)
    behave(world, "app", start_usec=3 * SEC)
    call = world.synodctl("b", MoveTo(unit=u("app"), node="c", is_waiting=True))
    world.run(SEC)
    world["c"].power_cut()
    assert (world.wait(call).status, places(world)) == (ExitStatus.FAILURE, "aaa")


def test_a_stop_that_does_not_end_times_out() -> None:
    world = group(spec("disk", prefer="a:1", dependency_timeout_usec=3 * SEC))
    behave(world, "disk", stop_usec=8 * SEC)
    call = move(world, "disk", "c")
    assert call.status == ExitStatus.TIMEOUT
    assert call.answer.endswith("the units may still move: waiting for disk.service to stop on a")
    becomes(world, lambda: places(world) == "c", "it has moved")


def test_a_wait_includes_a_dependent_on_another_node() -> None:
    world = cluster(DISK, on("web", "b", requires="disk", after="disk"))
    world.run(3 * SEC)
    systemctl(world, "a", "start", "web")
    behave(world, "web", start_usec=3 * SEC)
    assert (move(world, "disk", "c").status, places(world)) == (0, "cb")


def test_a_start_first_move_ends_when_the_old_instance_is_gone() -> None:
    world = group(spec("vm", prefer="a:1", starts_first=True), spec("ip", colocate_with="vm"))
    behave(world, "vm", start_usec=3 * SEC, stop_usec=3 * SEC)
    assert (move(world, "ip", "c").status, places(world)) == (0, "cc")
    assert world["a"].services.show(u("vm")).is_gone


@pytest.mark.parametrize("ending", ["crash", "finish"])
def test_followers_move_if_the_old_instance_ends_before_the_new_one_is_up(ending: str) -> None:
    """The source of a live migration may exit as soon as the virtual machine has left."""
    vm = spec("vm", prefer="a:1", starts_first=True)
    world = group(vm, spec("ip", colocate_with="vm"), spec("route", colocate_with="ip"))
    behave(world, "vm", start_usec=3 * SEC)
    world.run(SEC)
    move(world, "vm", "c", wait=False)
    world.run(SEC)
    getattr(world["a"].services, ending)(u("vm"))
    world.run(10 * SEC)
    assert places(world) == "ccc"
    world["c"].power_cut()
    becomes(world, lambda: places(world) in ("aaa", "bbb"), "the group still fails over")


@pytest.mark.parametrize("slow", ["disk", "ip", "app"])
def test_a_drain_waits_until_the_group_is_up(slow: str) -> None:
    world = group(DISK, spec("ip", avoid_nodes="b"), APP)
    behave(world, slow, stop_usec=2 * SEC, start_usec=2 * SEC)
    assert (drain(world).status, places(world)) == (0, "ccc")
    assert drain(world).status == 0


def test_a_drain_reports_a_unit_without_another_node_after_the_others_have_moved() -> None:
    world = group(DISK, on("app", "a"))
    behave(world, "disk", start_usec=4 * SEC)
    call = drain(world)
    assert (call.status, places(world)) == (ExitStatus.FAILURE, "b-")
    assert call.answer.startswith("no node may run app.service")
