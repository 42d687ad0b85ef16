# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the units of this machine out of the imports."""

from pathlib import Path

import pytest

from tests.paths import ROOT


@pytest.fixture(autouse=True)
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the root directory of synodctl, which has the shipped templates and Debian's OCF agents."""
    vendor = tmp_path / "root/usr/lib/systemd/system"
    vendor.mkdir(parents=True)
    for name in "synod-address@.service", "synod-ocf@.service", "synod-ocf-promoted@.service":
        (vendor / name).write_text((ROOT / "units" / name).read_text())
    (tmp_path / "root/usr/lib/ocf").symlink_to("/usr/lib/ocf")
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path / "root"))
    return tmp_path / "root"
