# SPDX-License-Identifier: LGPL-2.1-or-later
import json
import os
import shutil
from pathlib import Path

import pytest

from synod.config.verify.linter import verify
from synod.host.paths import Paths
from tests.cli.scripted_agent import Synodctl
from tests.paths import ROOT


def write(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


SERVICE = "[Service]\nType=notify\nTimeoutStopSec=20\nExecStart=/bin/db\n"


def test_nothing_to_say_is_silence_and_0(root: Path, synodctl: Synodctl) -> None:
    write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\n")
    ran = synodctl("verify")
    assert (ran.status, ran.out, ran.err) == (0, "", "")
    assert synodctl("verify", "--json=short").out == "[]\n"


def test_an_error_is_exit_1_and_one_line_with_its_place(root: Path, synodctl: Synodctl) -> None:
    file = write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\nInstances=0\n")
    ran = synodctl("verify")
    assert ran.status == 1
    assert ran.out == (
        f"{file}:6: error: bad-value: db.service: Instances=0: write a number from 1 to 1024, or all\n"
    )


def test_a_warning_is_exit_0(root: Path, synodctl: Synodctl) -> None:
    file = write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\nLossPolicy=stop\n")
    ran = synodctl("verify")
    assert ran.status == 0
    assert ran.out.startswith(f"{file}:6: warning: no-effect: db.service: ")


def test_a_member_warns_of_a_stop_that_may_outlast_its_lease(root: Path, synodctl: Synodctl) -> None:
    file = write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\n")
    write(root / "etc/systemd/system/each.service", f"{SERVICE}[X-Synod]\nInstances=all\n")
    write(root / "etc/systemd/system/job.service", "[Service]\nType=oneshot\nExecStart=/bin/x\n[X-Synod]\n")
    write(root / "etc/hostname", "node1\n")
    write(root / "etc/synod/member", "")
    (line,) = synodctl("verify").out.splitlines()
    assert line.startswith(f"{file}:3: warning: slow-stop: db.service: TimeoutStopSec=20: ")
    assert "after 3.9s" in line
    settings = write(root / "etc/synod/synod.conf", "[Cluster]\nLeaseSec=65\n")
    assert synodctl("verify").out == ""
    settings.unlink()
    for agent, keeps_watchdog in ("fence_apc", False), ("fence_virsh", True), ("fence_sbd", True):
        write(root / "etc/synod/fence.d/a.fence", f"[Device]\nAgent={agent}\nNodes=node*\n").chmod(0o600)
        assert ("slow-stop" in synodctl("verify").out) == keeps_watchdog, agent


def test_the_shipped_units_cause_no_finding(root: Path, synodctl: Synodctl) -> None:
    shutil.copytree(ROOT / "units", root / "usr/lib/systemd/system", dirs_exist_ok=True)
    write(root / "etc/synod/member", "")
    assert verify(root) == []
    write(root / "etc/systemd/system/multi-user.target.wants/synod-address@192.0.2.1-24.service", "")
    assert synodctl("verify").out == ""
    write(root / "etc/systemd/system/synod-address@.service.d/a.conf", "[Service]\nTimeoutStopSec=1h\n")
    assert "slow-stop: synod-address@192.0.2.1-24.service" in synodctl("verify").out


def test_a_remark_about_many_units_is_one_line(root: Path, synodctl: Synodctl) -> None:
    text = "[Service]\nType=notify\nExecStart=/bin/x\n[X-Synod]\n"
    files = [write(root / f"etc/systemd/system/{name}.service", text) for name in ("a", "b", "c")]
    ran = synodctl("verify")
    assert ran.out.startswith(f"{files[0]}:4: info: no-stop-timeout: a.service: ")
    assert ran.out.endswith("; add TimeoutStopSec= (and 2 more)\n")
    assert ran.out.count("\n") == 1
    assert synodctl("verify", *map(str, files)).out.count("\n") == 3
    assert len(json.loads(synodctl("verify", "--json=short").out)) == 3


def test_files_are_checked_alone(root: Path, synodctl: Synodctl, tmp_path: Path) -> None:
    write(root / "etc/systemd/system/bad.service", f"{SERVICE}[X-Synod]\nInstances=0\n")
    draft = write(tmp_path / "draft/db.service", f"{SERVICE}[X-Synod]\nJoinsNamespaceOf=x.service\n")
    ran = synodctl("verify", str(draft))
    assert ran.status == 1
    assert ran.out.startswith(f"{draft}:6: error: unsupported-key: db.service: ")
    assert ran.out.count("\n") == 1


def test_a_missing_file_is_a_finding(root: Path, synodctl: Synodctl) -> None:
    ran = synodctl("verify", "/nowhere/db.service")
    assert (ran.status, ran.out) == (1, "/nowhere/db.service: error: unreadable: no such file\n")


def test_json(root: Path, synodctl: Synodctl) -> None:
    file = write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\nInstances=0\n")
    ran = synodctl("verify", "--json=pretty")
    assert ran.status == 1
    assert json.loads(ran.out) == [
        {
            "code": "bad-value",
            "severity": "error",
            "file": str(file),
            "line": 6,
            "unit": "db.service",
            "message": "Instances=0: write a number from 1 to 1024, or all",
            "hint": "",
        }
    ]


def test_the_whole_machine_can_be_checked(synodctl: Synodctl, root: Path) -> None:
    """Whatever units this machine has, none makes a traceback; SYNOD_ROOT is only for the agent's socket."""
    for directory in ("etc/systemd/system", "usr/lib/systemd/system"):
        real = Path("/") / directory
        if real.is_dir():
            (root / directory).parent.mkdir(parents=True, exist_ok=True)
            (root / directory).symlink_to(real)
    assert synodctl("verify").status in (0, 1)


def test_fence_devices_are_judged_by_their_agents_metadata(root: Path, synodctl: Synodctl) -> None:
    text = "[Device]\nAgent=fence_ipmilan\nNodes=node1 node2\n[Options]\nip=192.0.2.1\n"
    file = write(root / "etc/synod/fence.d/ipmi.fence", text)
    file.chmod(0o600)
    ran = synodctl("verify")
    assert ran.status == 1
    assert ran.out == (
        f"{file}:3: error: bad-fence-device: [Device] Nodes=: fence_ipmilan ignores the port, and would"
        " switch off the same machine for every node; write a file for each node, with Nodes=NAME\n"
    )
    draft = write(root / "draft.fence", text.replace(" node2", ""))
    draft.chmod(0o600)
    ran = synodctl("verify", str(draft))
    assert (ran.status, ran.out) == (0, "")


def member_with_a_slow_stop(root: Path) -> Path:
    """Return its empty directory of fence devices."""
    write(root / "etc/systemd/system/db.service", f"{SERVICE}[X-Synod]\n")
    write(root / "etc/synod/member", "")
    (directory := root / "etc/synod/fence.d").mkdir()
    return directory


def test_hidden_devices_are_not_taken_for_missing(root: Path, synodctl: Synodctl) -> None:
    """InaccessiblePaths= shows root an empty directory."""
    member_with_a_slow_stop(root)
    assert "slow-stop" in synodctl("verify").out
    write(Paths(root=root).fence_configured, "")
    ran = synodctl("verify")
    assert (ran.status, ran.out) == (0, "")


@pytest.mark.root
@pytest.mark.parametrize("name", ["", "a.fence"])
def test_unreadable_devices_are_a_warning(
    root: Path, synodctl: Synodctl, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    directory = member_with_a_slow_stop(root)
    assert "slow-stop" in synodctl("verify").out
    write(directory / "a.fence", "")
    for path in (root, *root.rglob("*")):
        path.chmod(0o700 if path == directory / name else 0o755)
    monkeypatch.chdir(root)  # its parents are only for root
    monkeypatch.setenv("SYNOD_ROOT", "/proc/self/cwd")
    os.seteuid(65534)
    try:
        ran = synodctl("verify")
    finally:
        os.seteuid(0)
    assert (ran.status, ran.out.count("\n")) == (0, 1), ran
    assert ran.out.endswith("doubtful-fence-device: cannot be read: Permission denied; check it as root\n")
