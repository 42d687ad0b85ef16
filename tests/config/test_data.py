# SPDX-License-Identifier: LGPL-2.1-or-later
"""The paths for data in the files of a service."""

from pathlib import Path

import pytest

from synod.base.ids import UnitName
from synod.config.data import DataSettings, data_settings
from synod.config.load import LoadedUnit, parse_unit
from synod.config.specifiers import Host

NOTHING = {"state": (), "writable": (), "named": (), "user": ""}
CASES = {
    "StateDirectory=db/%i 'a b':link seed::ro": {"state": ("/var/lib/db/17-main", "/var/lib/a b")},
    "StateDirectory=db\nStateDirectory=\nUser=root": {},
    "ReadWritePaths=-/var/lib/db -/var/log/db /run/db /etc/db / %t/x": {"writable": ("/var/lib/db",)},
    "BindPaths=/data:/in\nBindReadOnlyPaths=/dev/log:/var/lib/db/dev/log": {"writable": ("/data",)},
    "[Unit]\nRequiresMountsFor=/etc/db/%I /mnt/x %S/db/%I": {"writable": ("/var/lib/db/17/main",)},
    "WorkingDirectory=-/opt/db\nUser=%p": {"named": ("/opt/db",), "user": "db"},
    "ExecStart=/opt/bin/db --dir=/srv/db -c /etc/db.conf http://a/b": {"named": ("/srv/db",)},
}


def load(directory: Path, text: str, name: str = "db@17-main.service") -> LoadedUnit:
    (directory / "unit").write_text(text)
    return parse_unit(directory / "unit", [], unit=UnitName(name))


@pytest.mark.parametrize("lines", CASES)
def test_the_settings(tmp_path: Path, lines: str) -> None:
    unit = load(tmp_path, f"[X-Synod]\n[Service]\n{lines}\n")
    assert data_settings(unit, Host()) == DataSettings(**NOTHING | CASES[lines])


@pytest.mark.parametrize("key", ["Instances=all", "AllowOverlap=yes"])
def test_units_without_grants_are_not_watched(tmp_path: Path, key: str) -> None:
    assert data_settings(load(tmp_path, f"[X-Synod]\n{key}\n[Service]\nStateDirectory=db\n"), Host()) is None


def test_the_resource_agent_for_file_systems_makes_a_mount_of_the_cluster(tmp_path: Path) -> None:
    text = "[X-OCF]\nAgent=ocf:heartbeat:Filesystem\nParameter=directory=/srv/cache/\n"
    settings = data_settings(load(tmp_path, f"{text}[X-Synod]\n", "synod-ocf@fs.service"), Host())
    assert settings is not None
    assert settings.mounted == ("/srv/cache",)
