# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which devices in sysfs count as a hardware watchdog."""

from pathlib import Path

from synod.host.watchdog import hardware_timeout


def add(devices: Path, **files: str) -> None:
    device = devices / f"watchdog{len(list(devices.iterdir()))}"
    device.mkdir()
    for name, text in files.items():
        (device / name).write_text(f"{text}\n")


def test_only_a_running_device_that_is_not_softdog_counts(tmp_path: Path) -> None:
    assert hardware_timeout(tmp_path / "absent") is None
    add(tmp_path)
    add(tmp_path, state="inactive", identity="iTCO_wdt", timeout="5")
    add(tmp_path, state="active", identity="Software Watchdog", timeout="5")
    assert hardware_timeout(tmp_path) is None
    add(tmp_path, state="active", identity="IPMI", timeout="30")
    assert hardware_timeout(tmp_path) == 30_000_000
