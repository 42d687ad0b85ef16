# SPDX-License-Identifier: LGPL-2.1-or-later
"""Units that other generators write: mounts from /etc/fstab, and Quadlet's services."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.paths import ROOT

GENERATORS = "usr/lib/systemd/system-generators"
DROPIN = "zzzz-synod.conf"
GRANT = "ConditionPathExists=/run/synod/grant/"


def generate(tmp_path: Path, files: dict[str, str]) -> tuple[Path, Path]:
    """Run the generator on a root with these files; return its normal and its early directory."""
    root, normal, early = (tmp_path / name for name in ("root", "normal", "early"))
    for name, text in {"etc/synod/member": "x\n", **files}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    (root / GENERATORS).mkdir(parents=True, exist_ok=True)
    if f"{GENERATORS}/systemd-fstab-generator" not in files:
        (root / GENERATORS / "systemd-fstab-generator").symlink_to(f"/{GENERATORS}/systemd-fstab-generator")
    normal.mkdir()
    early.mkdir()
    command = [ROOT / "generators/synod-generator", normal, early, early]
    subprocess.run(command, env={"SYNOD_ROOT": str(root)}, check=True, timeout=30)
    return normal, early


def lines(normal: Path, unit: str) -> list[str]:
    return (normal / f"{unit}.d" / DROPIN).read_text().splitlines()


def annotation(unit: str) -> dict[str, str]:
    return {f"etc/systemd/system/{unit}.d/cluster.conf": "[X-Synod]\n"}


def test_an_fstab_entry_is_detached_from_the_boot(tmp_path: Path) -> None:
    fstab = "data /srv/data tmpfs defaults 0 0\nother /srv/other tmpfs defaults 0 0\n"
    normal, early = generate(tmp_path, {"etc/fstab": fstab, **annotation("srv-data.mount")})
    names = sorted(path.name for path in early.iterdir())
    assert names == ["local-fs.target.requires", "srv-data.mount", "srv-data.mount.d"]
    copy = (early / "srv-data.mount").read_text()
    assert ("Where=/srv/data" in copy, "local-fs.target" in copy) == (True, False)
    masks = (early / "local-fs.target.requires").iterdir()
    assert [(path.name, str(path.readlink())) for path in masks] == [("srv-data.mount", "/dev/null")]
    assert {"DefaultDependencies=no", "Before=umount.target"} <= set(lines(normal, "srv-data.mount"))
    assert "Wants=synod-gate@srv-data.mount.service" in lines(normal, "multi-user.target")


def test_a_network_file_system_with_noauto(tmp_path: Path) -> None:
    fstab = "server:/export /srv/data nfs noauto 0 0\n"
    normal, early = generate(tmp_path, {"etc/fstab": fstab, **annotation("srv-data.mount")})
    assert "remote-fs.target" not in (early / "srv-data.mount").read_text()
    assert "Wants=network-online.target" in lines(normal, "srv-data.mount")
    assert not (normal / "multi-user.target.d").exists()


def test_a_unit_file_in_etc_keeps_its_precedence(tmp_path: Path) -> None:
    unit = {"etc/systemd/system/srv-data.mount": "[X-Synod]\n[Mount]\nWhat=own\nWhere=/srv/data\n"}
    _, early = generate(tmp_path, {"etc/fstab": "data /srv/data tmpfs defaults 0 0\n", **unit})
    assert not (early / "srv-data.mount").exists()


def test_mounts_in_the_file_system_are_parts(tmp_path: Path) -> None:
    fstab = (
        "data /srv/data tmpfs defaults 0 0\nlog /srv/data/log tmpfs defaults 0 0\n"
        "/srv/data/www /var/www none bind,noauto 0 0\nnear /srv/data-2 tmpfs defaults 0 0\n"
    )
    normal, _ = generate(tmp_path, {"etc/fstab": fstab, **annotation("srv-data.mount")})
    parts = ["srv-data-log.mount srv-data.mount", "var-www.mount srv-data.mount"]
    assert (normal / "synod-parts").read_text().splitlines() == parts
    wanted = [line for line in lines(normal, "srv-data.mount") if line.startswith("Wants=srv")]
    assert wanted == ["Wants=srv-data-log.mount"]


def test_an_fstab_entry_that_is_a_part_of_a_service_is_detached_too(tmp_path: Path) -> None:
    files = {
        "etc/fstab": "data /srv/data tmpfs defaults 0 0\nlog /srv/data/log tmpfs defaults 0 0\n",
        "etc/systemd/system/db.service": "[X-Synod]\n",
        "etc/systemd/system/srv-data.mount.d/db.conf": (
            "[Unit]\nPartOf=db.service\nRequires=systemd-fsck@dev-sdx.service\n"
        ),
    }
    normal, early = generate(tmp_path, files)
    for mount in "srv-data.mount", "srv-data-log.mount":
        assert "local-fs.target" not in (early / mount).read_text()
        assert (early / "local-fs.target.requires" / mount).is_symlink()
        assert f"Wants={mount}" in lines(normal, "db.service")
    assert f"{GRANT}db.service" in lines(normal, "systemd-fsck@dev-sdx.service")


def test_an_instance_that_wants_a_part_keeps_the_gate_of_its_template(tmp_path: Path) -> None:
    files = {
        "etc/systemd/system/db@.service": "[X-Synod]\n[Service]\nRestart=always\n",
        "etc/systemd/system/srv.mount": "[Unit]\nPartOf=db@a.service\n",
        "etc/systemd/system/local-fs.target.wants/srv.mount": "",
    }
    normal, _ = generate(tmp_path, files)
    assert set(lines(normal, "db@a.service")) == {*lines(normal, "db@.service"), "Wants=srv.mount"}


def test_the_mount_of_an_annotated_automount_is_a_part(tmp_path: Path) -> None:
    fstab = "data /srv/data tmpfs x-systemd.automount 0 0\n"
    normal, early = generate(tmp_path, {"etc/fstab": fstab, **annotation("srv-data.automount")})
    assert {f"{GRANT}srv-data.automount", "DefaultDependencies=no"} <= set(lines(normal, "srv-data.mount"))
    assert "DefaultDependencies=no" in lines(normal, "srv-data.automount")
    assert (early / "local-fs.target.requires/srv-data.automount").is_symlink()


def test_a_passive_node_neither_checks_nor_formats_the_device(tmp_path: Path) -> None:
    """The units are written by hand, because systemd-fstab-generator ignores devices in a container."""
    files = {
        "etc/systemd/system/srv-data.mount": "[Unit]\nRequires=systemd-fsck@dev-sdx.service\n[X-Synod]\n",
        "etc/systemd/system/dev-sdy.swap": "[X-Synod]\n",
        "etc/systemd/system/dev-sdy.swap.requires/systemd-mkswap@dev-sdy.service": "",
        "etc/systemd/system/swap.target.wants/dev-sdy.swap": "",
    }
    normal, early = generate(tmp_path, files)
    for service, unit in ("fsck@dev-sdx", "srv-data.mount"), ("mkswap@dev-sdy", "dev-sdy.swap"):
        assert {GRANT + unit, f"PartOf={unit}"} <= set(lines(normal, f"systemd-{service}.service"))
    assert "DefaultDependencies=no" in lines(normal, "dev-sdy.swap")
    assert (early / "swap.target.wants/dev-sdy.swap").is_symlink()


@pytest.mark.parametrize("is_enabled", [True, False])
def test_a_check_that_an_ungated_mount_needs_at_boot_is_no_part(tmp_path: Path, is_enabled: bool) -> None:
    check = "[Unit]\nRequires=systemd-fsck@dev-sdx.service\n"
    files = {"etc/systemd/system/srv.mount": f"{check}[X-Synod]\n", "etc/systemd/system/home.mount": check}
    if is_enabled:
        files["etc/systemd/system/local-fs.target.requires/home.mount"] = ""
    normal, _ = generate(tmp_path, files)
    assert (normal / "systemd-fsck@dev-sdx.service.d").exists() != is_enabled


def test_the_boot_does_not_wait_for_the_growth_of_a_gated_file_system(tmp_path: Path) -> None:
    files = {
        "etc/fstab": "data /srv ext4 x-systemd.growfs 0 0\n",
        "usr/lib/systemd/system/systemd-growfs@.service": "[Unit]\nBindsTo=%i.mount\n",
    }
    normal, early = generate(tmp_path, {**files, **annotation("srv.mount")})
    assert f"{GRANT}srv.mount" in lines(normal, "systemd-growfs@srv.service")
    preview = normal / "synod-preview"
    for path in (*preview.glob("systemd-growfs@*.service"), *preview.glob("local-fs.target.d/*growfs*")):
        copy = (early / path.relative_to(preview)).read_text()
        assert not re.search("^(Before=.*local-fs|After=.*growfs)", copy, re.MULTILINE)
        assert ("Before=shutdown.target" in copy) == (path.suffix == ".service")


def test_an_ordering_in_a_drop_in_of_the_target_is_removed(tmp_path: Path) -> None:
    """A script stands in for a newer systemd-fstab-generator, which instantiates templates for quotas."""
    script = (
        '#!/bin/sh\n/bin/mkdir "$1/local-fs.target.d"\nfor n in srv home; do\n'
        'printf "[Unit]\\nAfter=quotaon@$n.service\\n" >"$1/local-fs.target.d/$n.conf"\ndone\n'
    )
    files = {
        f"{GENERATORS}/systemd-fstab-generator": script,
        "usr/lib/systemd/system/quotaon@.service": "[Unit]\nBindsTo=%i.mount\n",
    }
    _, early = generate(tmp_path, {**files, **annotation("srv.mount")})
    copies = {path.name: path.read_text() for path in early.glob("local-fs.target.d/*")}
    assert copies == {"srv.conf": "[Unit]\n"}


def test_the_output_of_quadlet_is_gated(tmp_path: Path) -> None:
    """Debian 12 has no Quadlet, so a script stands in for it. tests/nodes runs the real generator."""
    files = {
        "etc/containers/systemd/box.container": "[X-Synod]\n[Service]\nRestart=always\n",
        f"{GENERATORS}/podman-system-generator": (
            '#!/bin/sh\n/bin/cp "${QUADLET_UNIT_DIRS%%/run/*}"/etc/containers/systemd/* "$2/box.service"\n'
        ),
    }
    normal, _ = generate(tmp_path, files)
    assert (normal / "synod-units").read_text() == "box.service\n"
    assert lines(normal, "box.service")[-1].startswith("ExecCondition=")
    assert not (normal / "box.service").exists()


def test_a_fallback_drop_in_is_generated_until_the_agent_has_written_it(tmp_path):
    files = {
        "new.service": "[X-Synod]\n",
        "old.service": "[X-Synod]\n",
        "old.service.d/zzzz-synod-fallback.conf": "[Unit]\n",
        "each.service": "[X-Synod]\nInstances=all\n",
        "db@.service": "[X-Synod]\n",
        "db@plain.service": "[Unit]\n",
    }
    _, early = generate(tmp_path, {f"etc/systemd/system/{name}": text for name, text in files.items()})
    assert {path.parent.stem: path.read_text().splitlines()[2:] for path in early.glob("*/*")} == {
        "new.service": ["ConditionPathExists=/run/synod/grant/new.service"],
        "db@.service": ["ConditionPathExists=/run/synod/grant/db@%i.service"],
        "db@plain.service": [],
    }
