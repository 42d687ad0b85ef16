# SPDX-License-Identifier: LGPL-2.1-or-later
"""fence_synod_libvirt against a stand-in for virsh, whose answers have the form of libvirt 9.0."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from synod.fence.libvirt import METADATA
from synod.fence.metadata import parse_metadata
from synod.fence.rules import verdict

VIRSH = """#!/bin/sh
cd "$(dirname "$0")"
[ "$1" = --connect=test:///default ] || { echo "error: failed to connect to the hypervisor" >&2; exit 1; }
case $2 in
domstate) printf '%s\\n\\n' "$(cat state)" ;;
dominfo) printf 'Name:           n1\\nManaged save:   %s\\n' "$(cat saved)" ;;
destroy) echo 'shut off (destroyed)' >state ;;
start) echo 'running (booted)' >state ;;
esac
"""


def guest(folder: Path, state: str, saved: str = "no") -> None:
    for name, text in ("virsh", VIRSH), ("state", state), ("saved", saved):
        (folder / name).write_text(text)
    (folder / "virsh").chmod(0o755)


def run(folder: Path, action: str, uri: str = "test:///default") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        (sys.executable, "-c", "from synod.fence.libvirt import main; main()"),
        input=f"action={action}\nplug=n1\nuri={uri}\n",
        env={"PATH": f"{folder}:/usr/bin:/bin", "PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize(
    ("state", "saved", "status"),
    [
        ("paused (user)", "no", 0),
        ("pmsuspended (unknown)", "no", 0),
        ("in shutdown (user)", "no", 0),
        ("shut off (crashed)", "no", 2),
        ("shut off (unknown)", "no", 2),
        ("shut off (unknown)", "yes", 1),
        ("shut off (saved)", "no", 1),
        ("shut off (migrated)", "no", 1),
    ],
)
def test_only_a_guest_that_cannot_continue_is_off(
    tmp_path: Path, state: str, saved: str, status: int
) -> None:
    guest(tmp_path, state, saved)
    assert run(tmp_path, "status").returncode == status


def test_a_paused_guest_is_destroyed_and_then_booted(tmp_path: Path) -> None:
    guest(tmp_path, "paused (user)")
    assert [run(tmp_path, action).returncode for action in ("off", "status", "on")] == [0, 2, 0]
    assert (tmp_path / "state").read_text() == "running (booted)\n"


def test_a_guest_that_has_moved_is_not_started_a_second_time(tmp_path: Path) -> None:
    guest(tmp_path, "shut off (migrated)")
    assert "on another host" in run(tmp_path, "on").stderr
    assert (tmp_path / "state").read_text() == "shut off (migrated)"


def test_a_hypervisor_that_does_not_answer_proves_nothing(tmp_path: Path) -> None:
    guest(tmp_path, "shut off (destroyed)")
    done = run(tmp_path, "status", "test:///other")
    assert (done.returncode, done.stderr) == (1, "error: failed to connect to the hypervisor\n")


def test_the_device_is_not_auxiliary() -> None:
    assert verdict(parse_metadata(METADATA)) == ""
