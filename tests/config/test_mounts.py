# SPDX-License-Identifier: LGPL-2.1-or-later
"""The device of a mount unit, and whether its own start may create it."""

from pathlib import Path

import pytest

from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.mounts import mount_settings
from synod.config.specifiers import Host


@pytest.mark.parametrize(
    ("lines", "device", "is_on_demand"),
    [
        ("What=/dev/vg/%H", "/dev/vg/node1", False),
        ("What=UUID=12-ab", "/dev/disk/by-uuid/12-ab", False),
        ("What=nfs:/export", "", False),
        ("What=/dev/shm/image", "", False),
        ("What=/dev/pts\nOptions=bind", "", False),
        ("What=/dev/sda\n[Unit]\nRequires=systemd-fsck@dev-sda.service", "/dev/sda", False),
        ("What=/dev/sda\n[Unit]\nRequires=open-iscsi.service", "/dev/sda", True),
        ("What=/dev/sda\nOptions=noatime,x-systemd.device-timeout=5min", "/dev/sda", True),
        ("What=/dev/mapper/secret", "/dev/mapper/secret", True),
    ],
)
def test_the_device(tmp_path: Path, lines: str, device: str, is_on_demand: bool) -> None:
    links = tmp_path / "etc/systemd/system/dev-mapper-secret.device.requires"
    links.mkdir(parents=True)
    (links / "systemd-cryptsetup@secret.service").symlink_to("../systemd-cryptsetup@secret.service")
    (links.parent / r"srv-a\x2db.mount").write_text(f"[X-Synod]\n[Mount]\n{lines}\n")
    index, host = scan(tmp_path), Host(host_name="node1")
    found = mount_settings(load_unit(index, r"srv-a\x2db.mount", host), index, host)
    assert found is not None
    assert (found.where, found.device, found.is_on_demand) == ("/srv/a-b", device, is_on_demand)
