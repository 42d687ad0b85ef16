# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.verify.shared_disks, with a copy of what sysfs shows for each kind of disk."""

from pathlib import Path

import pytest

from synod.config.verify.linter import verify

DEVICES = {
    "sda": "pci0000:00/0000:00:1f.2/ata1/host0/target0:0:0/0:0:0:0/block/sda",
    "sdb": "platform/host2/session1/target2:0:0/2:0:0:0/block/sdb",
    "vdb": "pci0000:00/0000:00:05.0/virtio2/block/vdb",
    "dm-0": "virtual/block/dm-0",
    "dm-1": "virtual/block/dm-1",
}


@pytest.mark.parametrize(
    ("what", "settings", "instances", "code"),
    [
        ("/dev/sdb", "Type=xfs", "all", "shared-disk"),
        ("/dev/sdb", "", "2", "shared-disk"),
        ("/dev/vg/dm-1", "Type=ext4", "all", "shared-disk"),
        ("/dev/disk/by-id/wwn-0x5000", "Type=ext4", "all", "shared-disk"),
        ("/dev/vdb", "Type=ext4", "all", "maybe-shared-disk"),
        ("LABEL=absent", "Type=ext4", "all", "maybe-shared-disk"),
        ("/dev/sdb", "Type=gfs2", "all", ""),
        ("/dev/sdb", "Type=xfs", "1", ""),
        ("/dev/sdb", "Type=xfs\nOptions=ro,norecovery", "all", ""),
        ("/dev/sda", "Type=xfs", "all", ""),
        ("/dev/vg/dm-0", "Type=xfs", "all", ""),
        ("tmpfs", "Type=tmpfs", "all", ""),
    ],
)
def test_which_mounts_are_refused(
    tmp_path: Path, what: str, settings: str, instances: str, code: str
) -> None:
    for directory in "sys/class/block", "dev/vg", "etc/systemd/system":
        (tmp_path / directory).mkdir(parents=True)
    for name, path in DEVICES.items():
        (tmp_path / "sys/devices" / path / "slaves").mkdir(parents=True)
        (tmp_path / "sys/class/block" / name).symlink_to(f"../../devices/{path}")
    for volume, disk in ("dm-0", "sda"), ("dm-1", "sdb"):
        (tmp_path / "sys/class/block" / volume / "slaves" / disk).touch()
        (tmp_path / "dev/vg" / volume).symlink_to(f"../{volume}")
    text = f"[Mount]\nWhat={what}\nWhere=/srv\n{settings}\n[X-Synod]\nInstances={instances}\n"
    (tmp_path / "etc/systemd/system/srv.mount").write_text(text)
    assert "".join(found.code for found in verify(tmp_path) if "shared-disk" in found.code) == code
