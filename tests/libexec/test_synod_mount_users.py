# SPDX-License-Identifier: LGPL-2.1-or-later
"""libexec/synod-mount-users with real mounts and processes, in mount and PID namespaces of their own.

The kernel has a directory below /sys/fs/ext4 for as long as it has a file system, in whichever namespace.
"""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.paths import ROOT, SRC

pytestmark = pytest.mark.root

Play = Callable[..., dict[str, Any]]
PRIVATE, SANDBOX = "unshare --mount", "unshare --mount --propagation=slave"
BYSTANDERS = {"neighbour": ("", "cd other"), "sandbox": (SANDBOX, ":")}


@pytest.fixture
def play(tmp_path: Path) -> Iterator[Play]:
    image = tmp_path / "disk"
    subprocess.run(("mkfs.ext4", "-q", image, "8M"), check=True, capture_output=True)
    disk = subprocess.check_output(("losetup", "--find", "--show", image), text=True).strip()

    def play(**changes: object) -> dict[str, Any]:
        trial = {
            "mount": "mount $DISK 'a b'",
            "then": ":",
            "children": {},
            "unmount": "umount 'a b'",
            "afterwards": ":",
            "reply": 0,
            "is_other_recorded": False,
            "has_reports": False,
        } | changes
        alone = ("unshare", "--mount", "--pid", "--kill-child", "--mount-proc")
        if "--mount=" in str(trial["then"]):
            # Only a namespace with a higher id can be mounted, and Linux 6.18 counts ids for each processor.
            alone = ("taskset", "--cpu-list", str(min(os.sched_getaffinity(0))), *alone)
        done = subprocess.run(
            (*alone, sys.executable, "-m", "tests.libexec.mount_trial", json.dumps(trial)),
            cwd=tmp_path,
            env=os.environ | {"DISK": disk, "PYTHONPATH": f"{SRC}:{ROOT}"},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    yield play
    subprocess.run(("losetup", "--detach", disk), check=True)


def test_only_the_users_of_a_busy_bind_mount_are_ended(play: Play) -> None:
    children = {
        "source": ("", "cd other; exec 3>file"),
        "private": (PRIVATE, "cd 'a b'"),
        "directory": ("", "cd 'a b'; trap '' TERM HUP"),
        "deleted": ("", "exec 3>'a b/gone'; rm 'a b/gone'"),
        "below": ("", "cd 'a b/inner'"),
        "sandbox": (SANDBOX, "cd 'a b'"),
    }
    mount = "mkdir other/inner; mount --bind other 'a b'; mount -t tmpfs inner 'a b/inner'"
    outcome = play(mount=mount, children=children, unmount=":", afterwards="umount -R 'a b'")
    assert (outcome["survivors"], outcome["problem"]) == (["source", "private"], "")


MAPPER = "import mmap, sys; f = open('a b/f', 'w+b'); f.truncate(9); m = mmap.mmap(f.fileno(), 9)"
HOLDERS = {
    "user of a private copy": {"children": {"holder": (PRIVATE, "cd 'a b'")}},
    "volume": {"children": {"holder": (PRIVATE, "mount --bind 'a b' volume")}},
    "volume of a sandbox": {"children": {"holder": (SANDBOX, "mount --bind 'a b' volume")}},
    "lazy unmount": {"children": {"holder": ("", "exec 3>'a b/f'")}, "unmount": "umount -l 'a b'"},
    "mapped file": {
        "children": {
            "holder": ("", f'exec python3 -uc "{MAPPER}; import os; os.closerange(3, 9); input(chr(10))"')
        },
        "unmount": "umount -l 'a b'",
    },
    "user of a bind mount": {"then": "mount --bind 'a b' volume", "children": {"holder": ("", "cd volume")}},
    "bind mount": {"then": "mount --bind 'a b' volume"},
    "second mount": {"then": "mount $DISK volume"},
    "locked copy": {"children": {"holder": ("unshare --user --map-root-user --mount", ":")}},
    "namespace without a process": {
        "then": "mount --bind volume volume; mount --make-private volume; touch volume/ns; "
        "unshare --mount=volume/ns true"
    },
}


@pytest.mark.parametrize("kind", HOLDERS)
def test_the_file_system_leaves_the_node(play: Play, kind: str) -> None:
    trial = HOLDERS[kind] | {"children": BYSTANDERS | HOLDERS[kind].get("children", {})}
    assert play(**trial) == {"survivors": list(BYSTANDERS), "problem": None, "is_mounted": False}


@pytest.mark.parametrize("kind", HOLDERS)
def test_without_consent_the_record_stays_and_names_the_holder(play: Play, kind: str) -> None:
    outcome = play(**HOLDERS[kind], reply=1)
    assert (outcome["survivors"], outcome["is_mounted"]) == (list(HOLDERS[kind].get("children", ())), True)
    assert outcome["problem"].startswith("the file system of /dev/loop")


def test_a_lazy_unmount_of_btrfs_costs_only_its_user(play: Play, tmp_path: Path) -> None:
    """stat(2) shows another device than mountinfo does."""
    subprocess.run((ROOT / "tools/host-setup", "btrfs-progs"), check=True)
    os.truncate(tmp_path / "disk", 120 << 20)
    mount = "losetup -c $DISK; mkfs.btrfs -fq $DISK >&2; mount $DISK 'a b'"
    children = {**BYSTANDERS, "holder": ("", "btrfs -q subvolume create 'a b/sub'; exec 3>'a b/sub/f'")}
    outcome = play(mount=mount, children=children, unmount="umount -l 'a b'")
    assert (outcome["survivors"], outcome["problem"]) == (list(BYSTANDERS), None)


def test_a_namespace_that_has_only_inherited_the_mount_keeps_its_processes(play: Play) -> None:
    outcome = play(children={"idle": (PRIVATE, ":")})
    assert outcome == {"survivors": ["idle"], "problem": None, "is_mounted": False}


def test_a_device_that_something_else_claims_is_not_free(play: Play) -> None:
    claim = "import os, time; os.open(os.environ['DISK'], os.O_EXCL); open('claimed', 'w'); time.sleep(99)"
    wait = "for _ in $(seq 600); do [ -e claimed ] || sleep 0.1; done"
    outcome = play(unmount=f"umount 'a b'; python3 -c \"{claim}\" >/dev/null 2>&1 & {wait}")
    assert outcome["problem"].endswith("is still in use")


@pytest.mark.parametrize(
    "trial",
    [
        {"mount": "mount $DISK other; mount --bind other 'a b'"},
        {"then": "mount --bind 'a b' other", "is_other_recorded": True},
    ],
    ids=["the node's own", "another unit's"],
)
def test_a_file_system_that_stays_for_another_mount_keeps_its_users(play: Play, trial: dict) -> None:
    children = {**BYSTANDERS, "holder": (PRIVATE, "cd 'a b'")}
    assert play(**trial, children=children) == {
        "survivors": list(BYSTANDERS),
        "problem": None,
        "is_mounted": True,
    }


def test_an_earlier_mount_of_the_device_is_left_alone_and_blocks(play: Play) -> None:
    outcome = play(mount="mount $DISK other; mount $DISK 'a b'", children=BYSTANDERS)
    assert (outcome["survivors"], outcome["is_mounted"]) == (list(BYSTANDERS), True)
    assert "is also mounted on" in outcome["problem"]


def test_a_loop_device_that_keeps_a_mount_busy_is_named(play: Play) -> None:
    attach = "truncate -s 1M 'a b/image'; losetup --find --show 'a b/image' >loop"
    outcome = play(then=attach, unmount=":", afterwards="losetup --detach $(cat loop)", has_reports=True)
    assert "the loop device /dev/loop" in outcome["reports"]
