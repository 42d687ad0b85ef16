# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which states of real sbd disks give a proof. The tests write most marks themselves."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from synod.base.errors import SynodError
from synod.fence.disk.method import Boot, Reading, Settings, digest, read_settings
from synod.fence.disk.sbd import Sbd
from synod.lab.process import wait_until
from tests.paths import ROOT

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.sweep(keep=0), pytest.mark.real_clock]

TARGET = Boot(node="a", id="boot-1")
MSGWAIT_SEC = 8
Disks = Callable[..., list[str]]


def sbd(disk: str, *arguments: str) -> str:
    return subprocess.check_output(("sbd", "-R", "-d", disk, *arguments), text=True)


def slot(disk: str) -> str:
    return sbd(disk, "list").split()[2]


def send(disk: str, message: str, sender: str) -> None:
    argv = ("sbd", "-R", "-d", disk, "-n", sender, "message", TARGET.node, message)
    with subprocess.Popen(argv, process_group=0) as child:
        is_written = wait_until(lambda: f"{message}\t{sender}" in sbd(disk, "list"), timeout=60, poll=0.1)
        os.killpg(child.pid, 9)
    assert is_written


def prepare(disks: list[str], marked: int, boot: str = TARGET.id) -> Settings:
    for number, disk in enumerate(disks):
        sbd(disk, "-1", "3", "-2", "0", "-4", str(MSGWAIT_SEC), "create")
        sbd(disk, "allocate", TARGET.node)
        if number < marked:
            send(disk, "clear", f"synod-{len(disks)}-{digest(boot, 16)}")
    return settings(disks)


def settings(disks: list[str]) -> Settings:
    return read_settings({"devices": ",".join(disks)})


@pytest.fixture
def method() -> Sbd:
    return Sbd()


@pytest.fixture
def new_disks(tmp_path: Path) -> Iterator[Disks]:
    subprocess.run((ROOT / "tools/host-setup", "sbd"), check=True)
    devices: list[str] = []

    def attach(count: int, sector: int = 512) -> list[str]:
        for number in range(count):
            (image := tmp_path / str(number)).write_bytes(bytes(4 << 20))
            argv = ("losetup", "--find", "--show", f"--sector-size={sector}", image)
            done = subprocess.run(argv, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                pytest.skip(f"no loop device: {done.stderr.strip()}")
            devices.append(done.stdout.strip())
        return devices

    yield attach
    for device in devices:
        subprocess.run(("blockdev", "--setrw", device), check=True)
        subprocess.run(("losetup", "--detach", device), check=True)


def test_a_majority_of_marked_disks_gives_a_proof_after_msgwait(method: Sbd, new_disks: Disks) -> None:
    disks = new_disks(3)
    chosen, begin = prepare(disks, marked=2), time.monotonic()
    method.fence(chosen, TARGET)
    assert time.monotonic() - begin >= MSGWAIT_SEC
    assert list(map(slot, disks)) == ["reset", "reset", "clear"]


@pytest.mark.parametrize("sector", [512, 4096])
def test_a_fencing_needs_few_requests(method: Sbd, new_disks: Disks, sector: int) -> None:
    """On a distant disk, each takes tens of milliseconds. One "sbd list" makes more than 255."""
    (disk,) = new_disks(1, sector)
    chosen, counters = prepare([disk], marked=1), Path("/sys/block", Path(disk).name, "stat")
    before = int(counters.read_text().split()[0])
    method.locate(chosen, TARGET, 20)
    method.fence(chosen, TARGET)
    assert int(counters.read_text().split()[0]) - before < 255
    assert slot(disk) == "reset"


def test_a_disk_that_has_lost_its_header_is_not_taken_for_unmarked(method: Sbd, new_disks: Disks) -> None:
    (disk,) = new_disks(1)
    with pytest.raises(SynodError, match="has lost its sbd header"):
        method.read(disk)


@pytest.mark.parametrize(
    ("count", "marked", "boot", "listed"),
    [(1, 0, TARGET.id, 1), (1, 1, "boot-0", 1), (3, 1, TARGET.id, 3), (3, 3, TARGET.id, 1)],
    ids=["no mark", "another boot", "a minority", "a part of its disks"],
)
def test_a_boot_that_may_not_watch_gets_no_message(
    method: Sbd, new_disks: Disks, count: int, marked: int, boot: str, listed: int
) -> None:
    disks = new_disks(count)
    prepare(disks, marked, boot)
    with pytest.raises(SynodError, match="'a' does not watch these disks"):
        method.fence(settings(disks[:listed]), TARGET)
    assert set(map(slot, disks)) == {"clear"}


def test_a_disk_that_hangs_does_not_delay_the_majority(
    method: Sbd, new_disks: Disks, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    chosen, pid_file = prepare(new_disks(3), marked=0), tmp_path / "hangs"
    hang = f'case "$*" in *"{chosen.disks[0]} "*) echo $$ >{pid_file}; exec sleep 600;; esac'
    (tmp_path / "sbd").write_text(f'#!/bin/sh\n{hang}\nexec {shutil.which("sbd")} "$@"\n')
    (tmp_path / "sbd").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    method.check(chosen)
    pid = int(pid_file.read_text())
    status = Path(f"/proc/{pid}/status")
    assert wait_until(lambda: "State:\tS" in status.read_text(), timeout=5, poll=0.05), "it has timed out"
    os.kill(pid, 9)


def test_a_message_that_was_not_written_is_no_proof(method: Sbd, new_disks: Disks) -> None:
    chosen = prepare(new_disks(1), marked=1)
    subprocess.run(("blockdev", "--setro", *chosen.disks), check=True)
    with pytest.raises(SynodError, match="cannot be written"):
        method.fence(chosen, TARGET)


def test_a_message_that_is_removed_during_msgwait_is_no_proof(method: Sbd, new_disks: Disks) -> None:
    (disk,) = new_disks(1)
    with ThreadPoolExecutor() as pool:
        fencing = pool.submit(method.fence, prepare([disk], marked=1), TARGET)
        assert wait_until(lambda: slot(disk) == "reset", timeout=60, poll=0.1)
        send(disk, "clear", "administrator")
        assert isinstance(fencing.exception(60), SynodError)


def test_the_advice_for_a_header_is_accepted_when_followed(method: Sbd, new_disks: Disks) -> None:
    first, second = new_disks(2)

    def follow(problem: str, *disks: str) -> None:
        with pytest.raises(SynodError, match=problem) as raised:
            method.check(settings([*disks]))
        subprocess.run(str(raised.value).partition("run: ")[2].split(), check=True, capture_output=True)
        method.check(settings([*disks]))

    follow("has no sbd header", first)
    for options in (("-1", "1", "-4", "20"), ("-1", "3", "-4", "6"), ("-1", "20", "-4", "39")):
        sbd(second, *options, "create")
        follow("do not fit", second)
    follow("differ", first, second)


def test_no_advice_overwrites_a_file_system(method: Sbd, new_disks: Disks) -> None:
    disks = new_disks(1)
    subprocess.run(("mkfs.ext2", "-q", *disks), check=True)
    with pytest.raises(SynodError, match="holds ext2") as raised:
        method.check(settings(disks))
    assert "create" not in str(raised.value)


def test_msgwait_must_fit_into_the_time_limit(method: Sbd, new_disks: Disks) -> None:
    chosen = prepare(new_disks(1), marked=1)
    with pytest.raises(SynodError, match="set TimeoutSec=13 or more"):
        method.locate(chosen, TARGET, 12)
    method.locate(chosen, TARGET, 13)


def watch(method: Sbd, disk: str) -> None:
    """Let TARGET mark a disk on which it has no slot yet, and another node has the first."""
    sbd(disk, "-1", "3", "-2", "0", "-4", str(MSGWAIT_SEC), "create")
    sbd(disk, "allocate", "other")
    assert method.prepare(settings([disk]), TARGET) == 3
    assert method.read(disk) is Reading.UNMARKED
    method.mark(disk)
    assert method.read(disk) is Reading.MARKED


@pytest.mark.parametrize(("sector", "message"), [(512, "reset"), (4096, "off")])
def test_a_node_reads_a_message_in_its_slot(
    method: Sbd, new_disks: Disks, monkeypatch: pytest.MonkeyPatch, sector: int, message: str
) -> None:
    (disk,) = new_disks(1, sector)
    watch(method, disk)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", "/nonexistent")  # an unchanged slot needs no program
        patch.delattr("fcntl.ioctl")  # the numbers of its requests differ between architectures
        assert method.read(disk) is Reading.MARKED
    send(disk, message, "administrator")
    assert method.read(disk) is Reading.FENCED


def test_the_message_for_an_earlier_boot_resets_no_node(method: Sbd, new_disks: Disks) -> None:
    chosen = prepare(new_disks(1), marked=0)
    send(*chosen.disks, "reset", f"synod-1-{digest('boot-0', 16)}")
    method.prepare(chosen, TARGET)
    assert method.read(*chosen.disks) is Reading.UNMARKED


def test_a_new_header_with_a_shorter_wait_gets_no_mark(method: Sbd, new_disks: Disks) -> None:
    (disk,) = new_disks(1)
    sbd(disk, "create")
    method.prepare(settings([disk]), TARGET)
    sbd(disk, "-1", "3", "-4", "7", "create")
    with pytest.raises(SynodError, match="have changed"):
        method.mark(disk)
    assert sbd(disk, "list") == ""


def test_a_slot_is_found_whatever_the_case_of_its_name(method: Sbd, new_disks: Disks) -> None:
    """sbd 1.5.2 ignores the case, so "allocate" adds no slot to a disk that another cluster has used."""
    (disk,) = new_disks(1)
    sbd(disk, "-1", "3", "-2", "0", "-4", str(MSGWAIT_SEC), "create")
    sbd(disk, "allocate", "NODE1")
    boot = Boot(node="Node1", id="boot-1")
    method.prepare(settings([disk]), boot)
    method.mark(disk)
    assert method.read(disk) is Reading.MARKED
    assert method.locate(settings([disk]), boot, 20) == MSGWAIT_SEC
