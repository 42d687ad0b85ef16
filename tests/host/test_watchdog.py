# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which devices in sysfs count as a hardware watchdog."""

from pathlib import Path

from synod.host.paths import Paths
from synod.host.watchdog import HardwareWatchdog


def add(root: Path, **files: str) -> None:
    devices = root / "sys/class/watchdog"
    device = devices / f"watchdog{len(list(devices.glob('*')))}"
    device.mkdir(parents=True)
    for name, text in files.items():
        (device / name).write_text(f"{text}\n")


def read(root: Path, *, is_wanted: bool = True) -> tuple[str, int]:
    return HardwareWatchdog(Paths(root=root), is_wanted=is_wanted).read()


def test_only_a_running_device_that_is_not_softdog_counts(tmp_path: Path) -> None:
    assert read(tmp_path) == ("none", 0)
    add(tmp_path)
    add(tmp_path, state="active", identity="Software Watchdog", timeout="60")
    assert read(tmp_path) == ("none", 0)
    add(tmp_path, state="inactive", identity="iTCO_wdt", timeout="60")
    assert read(tmp_path) == ("inactive", 0)
    add(tmp_path, state="active", identity="wdat_wdt", timeout="30")
    add(tmp_path, state="active", identity="i6300ESB timer", timeout="5")
    assert read(tmp_path) == ("active", 30_000_000)
    assert read(tmp_path, is_wanted=False) == ("ignored", 0)


def test_a_container_does_not_report_the_device_of_its_host(tmp_path: Path) -> None:
    add(tmp_path, state="active", identity="wdat_wdt", timeout="30")
    (tmp_path / "run/systemd").mkdir(parents=True)
    (tmp_path / "run/systemd/container").touch()
    assert read(tmp_path) == ("none", 0)
