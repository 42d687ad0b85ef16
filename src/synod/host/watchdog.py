# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files that the agent shares with libexec/synod-watchdog, and the state of the hardware watchdog.

That program documents the files. tmpfiles.d allocates them at boot, and they are overwritten in place, so
they work while /run is full.
"""

import contextlib
import os
from enum import StrEnum
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.host.paths import Paths

WIDTH: Final = 20
"""The number of digits. It is fixed, so that a write replaces the whole previous value."""


class WatchdogFiles:
    """The watchdog's deadline and its heartbeat, in microseconds of CLOCK_BOOTTIME."""

    def __init__(self, paths: Paths) -> None:
        self._deadline = paths.watchdog_deadline
        self._ticket_deadline = paths.watchdog_ticket_deadline
        self._heartbeat = paths.watchdog_heartbeat

    @property
    def deadline(self) -> Usec | None:
        """When the watchdog resets the machine; None if it is disarmed."""
        return _read(self._deadline)

    @property
    def ticket_deadline(self) -> Usec | None:
        """When the watchdog resets the machine because a ticket expires, or None."""
        return _read(self._ticket_deadline)

    @property
    def heartbeat(self) -> Usec | None:
        """When the watchdog's process last read the deadline; None if it was stopped or has never run."""
        return _read(self._heartbeat)

    def set_deadline(self, until: Usec | None) -> None:
        """Arm the watchdog or move its deadline; None disarms it. Raises StorageError."""
        _write(self._deadline, until)

    def set_ticket_deadline(self, until: Usec | None) -> None:
        """Do the same for the ticket leases. Raises StorageError."""
        _write(self._ticket_deadline, until)


def _write(path: Path, until: Usec | None) -> None:
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644)
        try:
            os.write(descriptor, b"%0*d\n" % (WIDTH, until or 0))
        finally:
            os.close(descriptor)
    except OSError as error:
        raise StorageError(f"cannot write '{path}': {error.strerror}") from error


def _read(path: Path) -> Usec | None:
    try:
        descriptor = os.open(path, os.O_RDONLY)  # a file object would cost more than the read
        try:
            text = os.read(descriptor, WIDTH).strip()
        finally:
            os.close(descriptor)
    except OSError:
        return None
    return (Usec(int(text)) or None) if text.isdigit() else None


class HardwareUse(StrEnum):
    """Whether the cluster relies on this machine's hardware watchdog, or why it does not."""

    ACTIVE = "active"
    IGNORED = "ignored"
    """It runs, but WaitForHardwareWatchdog= is off."""
    INACTIVE = "inactive"
    """No program has started it."""
    NONE = "none"


class HardwareWatchdog:
    """Reads the state of the hardware watchdogs from sysfs. Opening a device would start it.

    Source: the kernel's Documentation/ABI/testing/sysfs-class-watchdog.
    """

    def __init__(self, paths: Paths, *, is_wanted: bool) -> None:
        self._devices = paths.root / "sys/class/watchdog"
        self._is_container = (paths.root / "run/systemd/container").exists()  # the devices are its host's
        self._is_wanted = is_wanted

    def read(self) -> tuple[HardwareUse, Usec]:
        """Return the use, and the timeout as the driver has rounded it. That is 0 unless the use is ACTIVE.

        Of several running devices the longest timeout counts, because not each may be wired to the reset.
        softdog does not count, because it needs a running kernel.
        """
        timeouts = []
        for device in () if self._is_container else self._devices.glob("*"):
            with contextlib.suppress(OSError, ValueError):
                files = (device / key for key in ("state", "identity", "timeout"))
                state, name, seconds = (file.read_text(encoding="ascii").strip() for file in files)
                if name != "Software Watchdog":
                    timeouts.append(int(seconds) if state == "active" else 0)
        if not any(timeouts):
            return HardwareUse.INACTIVE if timeouts else HardwareUse.NONE, Usec(0)
        if not self._is_wanted:
            return HardwareUse.IGNORED, Usec(0)
        return HardwareUse.ACTIVE, Usec(max(timeouts) * USEC_PER_SEC)
