# SPDX-License-Identifier: LGPL-2.1-or-later
"""The steps that take and release a disk, on a simulated one. tests/nodes/units has a real target."""

import contextlib
import itertools
import struct
from collections.abc import Callable

import pytest

from synod.early.disks.ioctls import read_nvme_report, request_number
from synod.early.disks.reservation import RefusedError, Status, SupersededError, key_of, release, take
from synod.sim.machine.storage import DiskPath, SharedDisk

OLD, NEW = key_of("cluster", 10), key_of("cluster", 20)
FOREIGN = key_of("another", 5)


@pytest.fixture
def disk() -> SharedDisk:
    return SharedDisk(wwid="naa.1")


def paths(disk: SharedDisk, node: str) -> list[DiskPath]:
    return [DiskPath(disk, f"{node}1"), DiskPath(disk, f"{node}2")]


def writers(disk: SharedDisk) -> list[str]:
    return [path for path in ("a1", "a2", "b1", "b2") if disk.accepts(path)]


def test_a_later_grant_shuts_out_all_paths_of_an_earlier_one_for_good(disk: SharedDisk) -> None:
    take(paths(disk, "a"), OLD)
    assert writers(disk) == ["a1", "a2"]
    take(paths(disk, "b"), NEW)
    with pytest.raises(SupersededError, match=f"{NEW:#x}"):
        take(paths(disk, "a"), OLD)
    release(paths(disk, "a"), OLD)
    assert writers(disk) == ["b1", "b2"]


def test_the_epochs_after_a_recovery_are_higher_keys_of_the_same_cluster(disk: SharedDisk) -> None:
    take(paths(disk, "a"), key_of("cluster", (1 << 40) - 1))
    take(paths(disk, "b"), key_of("cluster", 4_000_000_000 * 10**6))
    assert writers(disk) == ["b1", "b2"]


def test_the_mounts_of_one_node_share_its_highest_key(disk: SharedDisk) -> None:
    assert [take(paths(disk, "a"), key) for key in (OLD, NEW, OLD)] == [OLD, NEW, NEW]
    release(paths(disk, "a"), OLD)
    assert (disk.keys, disk.holder) == ({}, None)


@pytest.mark.parametrize("holder", [None, "a1", "b1"])
@pytest.mark.parametrize("key", [1, FOREIGN])
def test_a_disk_with_a_foreign_key_is_not_touched(disk: SharedDisk, key: int, holder: str | None) -> None:
    disk.keys, disk.holder = {holder or "a1": key}, holder
    with pytest.raises(RefusedError, match=f"foreign key {key:#x}"):
        take(paths(disk, "a"), NEW)
    release(paths(disk, "a"), NEW)
    assert (disk.keys, disk.holder) == ({holder or "a1": key}, holder)


def test_a_foreign_key_beside_the_reservation_is_reported_and_outlasts_the_release(disk: SharedDisk) -> None:
    take(paths(disk, "a"), OLD)
    disk.keys["c"] = FOREIGN
    with pytest.raises(RefusedError):
        take(paths(disk, "b"), NEW)
    assert writers(disk) == ["b1", "b2"]
    release(paths(disk, "b"), NEW)
    assert (disk.keys, disk.holder) == ({"c": FOREIGN}, None)


@pytest.mark.parametrize("lost", ["a1", "a2"])
def test_a_path_is_registered_when_it_returns_and_released_while_it_is_lost(
    disk: SharedDisk, lost: str
) -> None:
    disk.errors[lost] = OSError("no route")
    take(paths(disk, "a"), OLD)
    assert len(writers(disk)) == 1
    del disk.errors[lost]
    take(paths(disk, "a"), OLD, are_paths_new=False)
    assert writers(disk) == ["a1", "a2"]
    disk.errors[lost] = OSError("no route")
    release(paths(disk, "a"), OLD)
    assert (disk.keys, disk.holder) == ({}, None)


def test_a_lost_reservation_is_reported_once_and_taken_again(disk: SharedDisk) -> None:
    losses = []
    for _ in range(2):
        take(paths(disk, "a"), OLD, if_lost=lambda: losses.append(writers(disk)))
    assert (len(losses), len(losses[0]), writers(disk)) == (1, 4, ["a1", "a2"])


class PausedPath:
    """A path whose node is paused before one of its commands, while another node acts."""

    def __init__(self, path: DiskPath, before_command: Callable[[], None]) -> None:
        self._path, self._before_command = path, before_command

    def __getattr__(self, name: str) -> object:
        self._before_command()
        return getattr(self._path, name)


@pytest.mark.parametrize("was_held", [False, True])
@pytest.mark.parametrize("earlier", [take, release])
@pytest.mark.parametrize("is_earlier_paused", [False, True])
def test_the_later_grant_has_the_disk_wherever_either_node_is_paused(
    earlier: Callable[..., object], is_earlier_paused: bool, was_held: bool
) -> None:
    def attempt(step: Callable[..., object], own: list, key: int) -> None:
        with contextlib.suppress(SupersededError):
            step(own, key)

    def race(pause: int) -> bool:
        disk, commands = SharedDisk(wwid="naa.1"), itertools.count()
        if was_held:
            take(paths(disk, "a"), OLD)
        actors = [(take, paths(disk, "b"), NEW), (earlier, paths(disk, "a"), OLD)]
        (step, own, key), other = reversed(actors) if is_earlier_paused else actors

        def before_command() -> None:
            if next(commands) == pause:
                attempt(*other)

        attempt(step, [PausedPath(path, before_command) for path in own], key)
        was_paused = next(commands) > pause
        assert not was_paused or writers(disk) == ["b1", "b2"], pause
        return was_paused

    assert len(list(itertools.takewhile(race, itertools.count()))) >= 1


@pytest.mark.parametrize(
    ("machine", "number"),
    [("x86_64", 0x401870C8), ("aarch64", 0x401870C8), ("s390x", 0x401870C8), ("ppc64le", 0x801870C8)],
)
def test_the_number_of_an_ioctl_is_that_of_the_architecture(machine: str, number: int) -> None:
    assert request_number(200, 24, machine) == number


@pytest.mark.parametrize(("size", "key_offset"), [(24, 16), (64, 8)])
def test_both_forms_of_an_nvme_report_are_read(size: int, key_offset: int) -> None:
    report = bytearray(4096)
    report[5] = 2
    for host, key in enumerate((OLD, NEW), 1):
        struct.pack_into("<Q", report, host * size + key_offset, key)
    assert read_nvme_report(bytes(report), is_extended=size == 64) == Status((OLD, NEW), None)
    report[4], report[2 * size + 2] = 3, 1
    assert read_nvme_report(bytes(report), is_extended=size == 64) == Status((OLD, NEW), NEW)
