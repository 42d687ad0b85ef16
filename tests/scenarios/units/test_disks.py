# SPDX-License-Identifier: LGPL-2.1-or-later
"""Devices that are missing, in use or of another size, and I/O checks that fail."""

from dataclasses import replace

import pytest

from synod.base.health import Health
from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.requests import Drain, MoveTo, ResetFailures, StopUnits
from synod.engine.status.cluster import why
from synod.model.attributes import INFINITY
from synod.model.snapshot import encode_state
from synod.planner.whatif.counterfactual import counterfactual
from synod.planner.whatif.dry_run import DryRun
from tests.scenarios.helpers import SEC, becomes, behave, node_of, spec, state, synodctl, u, where
from tests.scenarios.units.mounts import (
    DATA,
    MIB,
    alarms,
    formed,
    mount,
    places,
    running,
    set_disk,
    shown,
    start,
)

pytestmark = pytest.mark.sweep(keep=2)
ELSEWHERE = (("a", "a"), ("c", "c"))
HUNG = "/dev/sda does not answer"


def move(node: str) -> MoveTo:
    return MoveTo(unit=DATA, node=NodeName(node), is_waiting=True)


@pytest.mark.parametrize("score", [100, INFINITY])
def test_a_node_without_the_device_is_tried_last(score: int) -> None:
    world = formed(mount(prefer=f"b:{score} c:1"), a=64, b=0, c=64)
    began = world.clock.now
    assert (start(world).status, places(world)[0]) == (0, "c")
    assert world.clock.now - began < SEC
    assert shown(world) == (Health.WARNING, "data.mount runs on c; its device /dev/data is missing on b")
    assert "its device /dev/data is missing on b" in str(why(node_of(world, "a"), DATA))


def test_why_suggests_no_move_to_a_node_without_the_device() -> None:
    world = formed(mount(), a=0, b=64, c=0)
    assert (start(world).status, places(world)[0]) == (0, "b")
    assert counterfactual(DryRun(encode_state(state(world))), DATA).found is None


def test_a_vanished_device_moves_the_group_at_the_first_failure() -> None:
    world = running(mount(stickiness=INFINITY))
    set_disk(world, "b", size_bytes=0)
    becomes(world, lambda: places(world) in ELSEWHERE, "the group has moved", 2 * SEC)


@pytest.mark.parametrize("expiry_sec", [600, 10])
def test_a_start_without_any_device_fails_soon_and_is_repeated_when_one_appears(expiry_sec: int) -> None:
    world = formed(mount(failure_expire_usec=expiry_sec * SEC), a=0, b=0, c=0)
    began, call = world.clock.now, start(world, u("db"))
    assert call.status
    assert "its device /dev/data is missing on" in call.answer
    assert world.clock.now - began < 20 * SEC
    assert (shown(world)[0], world["b"].services.runs(DATA)) == (Health.CRITICAL, 0)
    world.run(20 * SEC)
    set_disk(world, "c")
    becomes(world, lambda: places(world) == ("c", "c"), "the group runs where the device is")


def test_systemctl_start_names_the_missing_device_and_does_not_stop_the_unit() -> None:
    world = formed(mount(nodes="b"), a=0, b=0, c=0)
    world.systemctl("b", "start", DATA)
    world.run(15 * SEC)
    assert any("its device /dev/data is missing on b" in text for _, text, *_ in world["b"].journal)
    set_disk(world, "b")
    becomes(world, lambda: places(world)[0] == "b", "it is mounted")


def test_a_device_that_a_local_unit_creates_is_awaited() -> None:
    world = formed()
    set_disk(world, "abc", size_bytes=0, is_on_demand=True)
    world.clock.after(30 * SEC, lambda: set_disk(world, "b", is_on_demand=True))
    assert (start(world).status, places(world)[0]) == (0, "b")
    world.run(SEC)
    assert shown(world)[0] is Health.OK


def test_a_device_that_exists_only_under_its_provider_is_no_defect_and_follows_a_failback() -> None:
    volume = spec("lv", prefer="b:10", fails_back=True)
    world = formed(mount(prefer="", requires="lv", after="lv", colocate_with="lv"), volume, a=0, b=0, c=0)
    size = [64 * MIB]
    for machine in world.machines.values():

        def moved(unit: UnitName, old: str, new: str, inner=machine.moved, name=machine.name) -> None:  # type: ignore[no-untyped-def]
            inner(unit, old, new)
            if unit == u("lv") and new in ("active", "inactive"):
                size_bytes = size[0] if new == "active" else 0
                world.clock.after(SEC, lambda: set_disk(world, name, size_bytes=size_bytes, identity="lv"))

        machine.moved = moved  # type: ignore[method-assign]
    assert (start(world, u("db")).status, places(world), shown(world)[0]) == (0, ("b", "b"), Health.OK)
    world.run(SEC)
    size[0] *= 2  # the volume is grown while it is inactive
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    becomes(world, lambda: places(world) in ELSEWHERE, "the group has moved")
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=False))
    becomes(world, lambda: places(world) == ("b", "b") and where(world, "lv") == "b", "the group is back")
    assert shown(world)[0] is Health.OK


@pytest.mark.parametrize("node", ["b", "c"])
def test_a_device_in_use_on_any_node_is_mounted_nowhere_until_it_is_free(node: str) -> None:
    world = formed()
    set_disk(world, node, user="mounted on /mnt")
    world.run(SEC // 10 if node == "c" else 0)  # on the chosen node, the report need not be committed
    call = start(world)
    assert call.status
    assert f"its device /dev/data is in use on {node} (mounted on /mnt)" in call.answer
    assert [machine.services.runs(DATA) for machine in world.machines.values()] == [0, 0, 0]
    set_disk(world, node)
    becomes(world, lambda: places(world)[0] == "b", "it is mounted")


def test_a_restart_mounts_a_device_in_use_only_when_it_is_free() -> None:
    world = running()
    set_disk(world, "c", user="mounted on /mnt")
    world.run(SEC)
    world.systemctl("b", "restart", DATA)
    world.run(10 * SEC)
    assert [machine.services.runs(DATA) for machine in world.machines.values()] == [0, 1, 0]
    set_disk(world, "c")
    becomes(world, lambda: places(world) == ("b", "b"), "it is mounted")


def test_a_start_right_after_the_end_of_a_use_succeeds() -> None:
    world = formed()
    set_disk(world, "c", user="mounted on /mnt")
    world.run(SEC)
    world.clock.after(SEC // 2, lambda: set_disk(world, "c"))
    assert start(world, u("db")).status == 0


def test_a_use_beside_the_mount_is_critical_and_outlasts_the_loss_of_its_node() -> None:
    world = running()
    set_disk(world, "c", user="mounted on /mnt")
    world.run(SEC)
    assert (places(world), shown(world)[0]) == (("b", "b"), Health.CRITICAL)
    world["c"].power_cut()
    world["b"].services.finish(DATA)
    world.run(40 * SEC)
    assert places(world) == ("", "")
    assert "synodctl confirm-off c" in shown(world)[1]


def test_a_late_view_of_the_own_mount_does_not_disturb_a_move() -> None:
    world = running()
    set_disk(world, "b", user="mounted in another namespace, or lazily unmounted")
    world.clock.after(SEC // 2, lambda: set_disk(world, "b"))
    applied = state(world).rows[DATA].disks[NodeName("b")]
    assert synodctl(world, "a", move("c")).status == 0
    assert state(world).rows[DATA].disks[NodeName("b")] is applied


def test_the_majority_decides_about_the_size() -> None:
    world = formed(a=64, b=32, c=64)
    assert (start(world).status, places(world)[0]) == (0, "a")
    assert "its device /dev/data has 64 MiB on a, c but 32 MiB on b" in shown(world)[1]
    assert "but 32 MiB on b" in synodctl(world, "a", move("b")).answer
    assert (places(world)[0], world["b"].services.runs(DATA)) == ("a", 0)


def test_without_a_majority_nothing_is_mounted() -> None:
    world = formed(mount(nodes="b c"), a=0, b=32, c=64)
    assert "its device /dev/data has 32 MiB on b but 64 MiB on c" in start(world).answer
    assert places(world)[0] == ""
    set_disk(world, "b")
    becomes(world, lambda: places(world)[0] == "b", "it is mounted")


@pytest.mark.parametrize("rescanned", ["b", "c"])
def test_a_grown_disk_still_fails_over(rescanned: str) -> None:
    world = running(mount(nodes="b c"))
    set_disk(world, "bc", identity="wwn")
    world.run(SEC)
    set_disk(world, rescanned, identity="wwn", size_bytes=128 * MIB)
    world.run(SEC)
    assert (places(world), shown(world)[0]) == (("b", "b"), Health.WARNING)
    world["b"].power_cut()
    becomes(world, lambda: places(world) == ("c", "c"), "c has taken over")


def test_another_disk_is_refused_at_a_failover_until_the_administrator_accepts_it() -> None:
    world = running(mount(nodes="b c"))
    set_disk(world, "c", size_bytes=128 * MIB)
    world["b"].power_cut()
    world.run(40 * SEC)
    synodctl(world, "a", ResetFailures(units=(DATA,)))
    assert "has 128 MiB on c, but had 64 MiB when it was last mounted" in start(world).answer
    synodctl(world, "a", StopUnits(unit=DATA, is_waiting=True))
    synodctl(world, "a", ResetFailures(units=(DATA,)))
    assert (start(world).status, places(world)[0]) == (0, "c")


@pytest.mark.parametrize("keys", [{}, {"nodes": "c"}])
def test_two_mounts_of_a_device_are_never_on_two_nodes(keys: dict[str, str]) -> None:
    logs = UnitName("logs.mount")
    world = formed(mount(), mount(logs, prefer="c:10", **keys))
    set_disk(world, "abc", unit=logs)
    assert start(world).status == 0
    call = start(world, logs)
    assert "".join(world.active(logs)) == ("" if keys else "b")
    assert bool(call.status) == bool(keys)


def test_two_colocated_mounts_of_a_device_move_together() -> None:
    logs = UnitName("logs.mount")
    world = running(mount(), replace(mount(logs, prefer=""), colocate_with=(DATA,)))
    set_disk(world, "abc", unit=logs)
    assert start(world, logs).status == 0
    world["b"].behaviours[logs].stop_usec = 5 * SEC
    call = world.synodctl("a", move("c"))
    world.run(4 * SEC)
    assert places(world)[0] == ""
    assert (world.wait(call).status, places(world), "".join(world.active(logs))) == (0, ("c", "c"), "c")


def test_a_failed_check_moves_the_group() -> None:
    world = running()
    set_disk(world, "b", fault="cannot read /dev/sda: Input/output error")
    becomes(world, lambda: places(world) in ELSEWHERE, "the group has moved", 2 * SEC)
    assert "its I/O check failed (cannot read /dev/sda: Input/output error)" in shown(world)[1]


@pytest.mark.parametrize("fences", [True, False])
def test_a_stop_that_hangs_with_the_disk_reaches_on_stop_failure(fences: bool) -> None:
    world = running(mount(fences_when_stuck=fences))
    behave(world, "db", "b", stop_usec=360 * SEC, has_stop_command=True)
    set_disk(world, "b", fault=HUNG, is_hung=True)
    world.run(12 * SEC)
    assert any(text.startswith(f"'data.mount' cannot be stopped on b: {HUNG}") for text in alarms(world))
    assert shown(world)[0] is Health.CRITICAL
    world.run(15 * SEC)
    assert (places(world) in ELSEWHERE) == fences


def test_a_hung_disk_is_only_reported_while_no_other_node_could_take_over() -> None:
    world = running(mount(nodes="b", fences_when_stuck=True))
    set_disk(world, "b", fault=HUNG, is_hung=True)
    world.run(40 * SEC)
    assert (places(world), world["b"].boots, shown(world)[0]) == (("b", "b"), 1, Health.CRITICAL)
    set_disk(world, "b")
    becomes(world, lambda: shown(world)[0] is Health.OK, "the disk works again")


def test_nothing_is_reported_again_after_a_restart_of_the_agent_or_a_move() -> None:
    world = running()
    before = dict(node_of(world, "a").state.rows[DATA].disks)
    world["c"].kill_agent()
    world.run(5 * SEC)
    assert synodctl(world, "a", move("c")).status == 0
    world.run(5 * SEC)
    assert all(disk is before[node] for node, disk in node_of(world, "a").state.rows[DATA].disks.items())
