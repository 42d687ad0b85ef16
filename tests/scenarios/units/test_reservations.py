# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mount reserves its disks, and starts only on the file system that it had. The disk is the judge."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.health import Health
from synod.base.ids import NodeName, UnitName
from synod.early.disks.reservation import RefusedError, key_of
from synod.engine.protocol.events import DiskSeen
from synod.engine.protocol.requests import ConfirmOff, Drain, MoveTo, ResetFailures, StopUnits
from synod.model.disks import Disk
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.sim.machine.storage import SharedDisk, Volume
from tests.scenarios.helpers import SEC, becomes, row, spec, state, synodctl, u, where
from tests.scenarios.units.mounts import DATA, MIB, mount, set_disk, shown, start

pytestmark = pytest.mark.sweep(keep=4)
B, OTHER, VG = NodeName("b"), UnitName("other.mount"), u("vg")
IN_VG = {"prefer": "", "requires": "vg", "after": "vg", "colocate_with": "vg"}


class Bed:
    """Three virtual machines with their mounts on one disk. It records who could write at each start."""

    def __init__(self, *specs: UnitSpec, part_of: UnitName | None = None, uuids: str = "111") -> None:
        self.world = world = CheckedWorld(0, "abc", specs or (mount(),))
        self.disk, self.starts = SharedDisk(wwid="naa.1"), list[tuple[str, str, str]]()
        mounts = [one.unit for one in specs if one.unit == OTHER]
        for (name, machine), uuid in zip(world.machines.items(), uuids, strict=True):
            machine.set_virtual()
            if part_of:
                machine.files.parts[part_of] = (DATA,)
                machine.files.load(machine.specs)
            for unit in (DATA, *mounts):
                machine.storage.volumes[unit] = Volume(file_system=uuid, disks=(self.disk,))
                size = 0 if VG in machine.specs and unit == DATA else 64 * MIB
                seen = Disk(unit=unit, path=f"/dev/{unit.partition('.')[0]}", name=unit, size_bytes=size)
                machine.set_disk(DiskSeen(disk=seen, part_of=part_of))
            self._follow(name)
        world.form()
        world.run(3 * SEC)

    def _follow(self, name: str) -> None:
        machine, inner = self.world[name], self.world[name].moved

        def moved(unit: UnitName, old: str, new: str) -> None:
            inner(unit, old, new)
            if unit in (DATA, OTHER, VG) and old in ("inactive", "failed") and new.startswith("activ"):
                self.starts.append((unit, name, self.writers))
            if unit == VG and new in ("active", "inactive"):
                size = 64 * MIB if new == "active" else 0
                self.world.clock.after(1, lambda: set_disk(self.world, name, size_bytes=size))

        machine.moved = moved  # type: ignore[method-assign]

    @property
    def writers(self) -> str:
        return "".join(filter(self.disk.accepts, "abc"))

    def run(self, *units: UnitName) -> "Bed":
        for unit in units or (DATA,):
            assert start(self.world, unit).status == 0
        self.world.run(2 * SEC)
        return self

    def stop(self, unit: UnitName = DATA) -> None:
        assert synodctl(self.world, "a", StopUnits(unit=unit, is_waiting=True)).status == 0
        self.world.run(2 * SEC)

    def mounted(self, nodes: str = "abc", unit: UnitName = DATA) -> str:
        return "".join(node for node in self.world.active(unit) if node in nodes)

    def wait_for_takeover(self, seconds: int = 15) -> str:
        becomes(self.world, lambda: bool(self.mounted("ac")), "another node has mounted it", seconds * SEC)
        return self.mounted("ac")


def test_the_disk_follows_a_move_and_is_free_after_a_stop() -> None:
    bed = Bed().run()
    assert bed.disk.keys == {"b": key_of(state(bed.world).cluster_id, row(bed.world, DATA).grants[0].epoch)}
    assert shown(bed.world) == (Health.OK, "data.mount runs on b")
    assert decode_state(encode_state(state(bed.world))).rows[DATA] == row(bed.world, DATA)
    assert synodctl(bed.world, "a", MoveTo(unit=DATA, node=NodeName("c"), is_waiting=True)).status == 0
    bed.stop()
    assert (bed.starts, bed.disk.keys) == ([(DATA, "b", "b"), (DATA, "c", "c")], {})


@pytest.mark.parametrize("is_part", [False, True])
def test_a_paused_guest_is_shut_out_until_it_is_back_even_if_its_successor_stops(is_part: bool) -> None:
    unit = u("db") if is_part else DATA
    bed = (Bed(spec("db", prefer="b:10"), part_of=unit) if is_part else Bed()).run(unit)
    bed.world["b"].hang_kernel(60 * SEC, is_pause=True)
    successor = bed.wait_for_takeover()
    bed.stop(unit)
    bed.world.run(20 * SEC)
    assert (bed.starts[1:], bed.writers) == ([(DATA, successor, successor)], successor)
    becomes(bed.world, lambda: bool(bed.mounted("b") == "" or bed.writers != successor), "b runs", 60 * SEC)
    assert bed.writers == successor
    becomes(bed.world, lambda: not bed.disk.keys, "the disk is free")


@pytest.mark.parametrize("error", [OSError("no route"), RefusedError("no reservations")], ids=str)
def test_a_node_that_cannot_preempt_does_not_mount(error: OSError) -> None:
    bed = Bed().run()
    bed.world["b"].power_cut()
    bed.disk.errors = dict.fromkeys("ac", error)
    bed.world.run(40 * SEC)
    assert len(bed.starts) == 1
    assert f"cannot reserve the disk naa.1: {error}; b may still write" in shown(bed.world)[1]
    del bed.disk.errors["c"]
    assert (bed.wait_for_takeover(300), bed.starts[1:]) == ("c", [(DATA, "c", "c")])


def test_a_volume_group_can_write_when_it_starts() -> None:
    bed = Bed(mount(**IN_VG), spec("vg", prefer="b:10")).run()
    bed.world["b"].power_cut()
    node = bed.wait_for_takeover()
    assert bed.starts == [(VG, "b", "abc"), (DATA, "b", "b"), (VG, node, node), (DATA, node, node)]


def test_two_mounts_of_one_node_keep_the_disk_until_the_last_has_stopped() -> None:
    bed = Bed(mount(), mount(OTHER, prefer="", colocate_with=DATA)).run(DATA, OTHER)
    bed.stop(OTHER)
    bed.world.run(10 * SEC)
    assert (bed.writers, bed.mounted()) == ("b", "b")
    bed.run(OTHER)
    synodctl(bed.world, "a", Drain(node=B, is_drained=True))
    becomes(bed.world, lambda: bed.mounted("ac") == bed.mounted("ac", OTHER) != "", "both have moved")
    bed.stop(OTHER)
    bed.stop()
    assert [writers for _, _, writers in bed.starts] == [node for _, node, _ in bed.starts]
    assert bed.disk.keys == {}


@pytest.mark.parametrize("keys", [{"prefer": "c:100"}, {"prefer": "", "instances": 2}], ids=str)
def test_a_disk_that_another_unit_may_use_elsewhere_is_not_taken(keys: dict[str, object]) -> None:
    bed = Bed(mount(), mount(OTHER, **keys)).run(DATA, OTHER)
    assert {writers for _, _, writers in bed.starts} == {bed.writers} == {"abc"}
    assert "other.mount is on the same disk" in shown(bed.world)[1]


def test_a_disk_is_given_up_for_another_use_and_taken_again_under_the_running_mount() -> None:
    bed = Bed().run()
    bed.world["c"].storage.volumes[DATA].sharer = "/dev/sda2: mounted on /mnt"
    becomes(bed.world, lambda: bed.writers == "abc", "the disk is free")
    assert "another use on c (/dev/sda2: mounted on /mnt)" in shown(bed.world)[1]
    bed.world["c"].storage.volumes[DATA].sharer = ""
    becomes(bed.world, lambda: bed.writers == "b", "the disk is reserved")
    assert len(bed.starts) == 1


@pytest.mark.parametrize("obstacle", ["foreign key", "no reservations", "not on c"])
def test_a_disk_that_cannot_be_reserved_is_mounted_and_waits_for_a_real_proof(obstacle: str) -> None:
    bed = Bed()
    if obstacle == "foreign key":
        bed.disk.keys["x"] = 7
    else:
        bed.disk.errors = dict.fromkeys("c" if obstacle == "not on c" else "abc", RefusedError("no"))
    bed.world.run(5 * SEC)
    bed.run().world["b"].power_cut()
    bed.world.run(30 * SEC)
    assert bed.starts == [(DATA, "b", "abc")]
    synodctl(bed.world, "a", ConfirmOff(node=B))
    bed.wait_for_takeover()


def test_a_newer_key_keeps_the_mount_down_and_is_named() -> None:
    bed = Bed()
    bed.disk.keys["x"] = key = key_of(state(bed.world).cluster_id, 10**6)
    assert start(bed.world).status != 0
    bed.world.run(10 * SEC)
    assert (bed.starts, bed.disk.keys) == ([], {"x": key})
    assert f"the disk naa.1: it has the key {key:#x} of a later grant" in shown(bed.world)[1]


def test_a_new_agent_keeps_the_reservation_and_restores_a_lost_one() -> None:
    bed = Bed().run()
    applied = state(bed.world).rows[DATA].disks[B]
    bed.world["b"].kill_agent()
    bed.world.run(5 * SEC)
    assert (bed.writers, row(bed.world, DATA).disks[B]) == ("b", applied)
    bed.disk.keys, bed.disk.holder = {}, None
    becomes(bed.world, lambda: bed.writers == "b", "the disk is reserved again")
    assert len(bed.starts) == 1


def test_a_unit_that_loses_its_annotation_leaves_no_key() -> None:
    bed = Bed().run()
    for machine in bed.world.machines.values():
        machine.reload({})
    bed.world.run(3 * SEC)
    bed.world.systemctl("b", "stop", DATA)
    becomes(bed.world, lambda: not bed.disk.keys, "the disk is free")


@pytest.mark.parametrize("kind", ["plain", "provider", "part"])
def test_a_mount_waits_for_the_node_that_has_its_file_system(kind: str) -> None:
    specs = {"plain": (), "provider": (mount(**IN_VG), spec("vg", prefer="b:10"))}.get(kind)
    unit = u("db") if specs is None else DATA
    bed = (
        Bed(*specs, uuids="213")
        if specs is not None
        else Bed(spec("db", prefer="b:10"), part_of=unit, uuids="213")
    )
    bed.run(unit).world["b"].power_cut()
    bed.world.run(60 * SEC)
    assert [node for one, node, _ in bed.starts if one == DATA] == ["b"]
    assert len(bed.starts) < 12
    bed.world["b"].power_on()
    becomes(bed.world, lambda: bed.mounted() == "b", "it is back on b", 120 * SEC)


def test_another_file_system_is_named_beforehand_and_accepted_after_a_reset() -> None:
    bed = Bed(uuids="112").run()
    health, reason = shown(bed.world)
    assert health is Health.WARNING
    assert "/dev/data has the file system 2 on c, but had 1" in reason
    bed.stop()
    for machine in bed.world.machines.values():
        machine.storage.volumes[DATA].file_system = "2"
    bed.world.run(5 * SEC)
    assert start(bed.world).status != 0
    bed.stop()
    synodctl(bed.world, "a", ResetFailures(units=(DATA,)))
    assert (bed.run().mounted(), shown(bed.world)[0]) == ("b", Health.OK)


def test_disposable_data_starts_on_any_file_system() -> None:
    bed = Bed(replace(mount(), stays_with_data=False), uuids="213").run()
    bed.world["b"].power_cut()
    bed.wait_for_takeover()


def test_a_device_that_comes_within_the_start_job_is_checked_as_soon_as_it_is_there() -> None:
    bed = Bed(mount(prefer="b:100 c:10"), uuids="112").run()
    set_disk(bed.world, "c", size_bytes=0, is_on_demand=True)
    set_disk(bed.world, "a", size_bytes=0, is_on_demand=True)
    bed.world.run(SEC)
    synodctl(bed.world, "a", Drain(node=B, is_drained=True))
    bed.world.run(3 * SEC)
    set_disk(bed.world, "ac", is_on_demand=True)
    becomes(bed.world, lambda: where(bed.world, DATA) == "a", "it is on the right file system")
