# SPDX-License-Identifier: LGPL-2.1-or-later
"""The two files that the agent shares with libexec/synod-watchdog, which documents them.

tmpfiles.d allocates both at boot, and they are overwritten in place, so they work while /run is full.
"""

import contextlib
import os
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.host.paths import Paths

DEVICES: Final = Path("/sys/class/watchdog")
WIDTH: Final = 20
"""The number of digits. It is fixed, so that a write replaces the whole previous value."""


class WatchdogFiles:
    """The watchdog's deadline and its heartbeat, in microseconds of CLOCK_BOOTTIME."""

    def __init__(self, paths: Paths) -> None:
        self._deadline = paths.watchdog_deadline
        self._heartbeat = paths.watchdog_heartbeat

    @property
    def deadline(self) -> Usec | None:
        """When the watchdog resets the machine; None if it is disarmed."""
        return _read(self._deadline)

    @property
    def heartbeat(self) -> Usec | None:
        """When the watchdog's process last read the deadline; None if it was stopped or has never run."""
        return _read(self._heartbeat)

    def set_deadline(self, until: Usec | None) -> None:
        """Arm the watchdog or move its deadline; None disarms it. Raises StorageError."""
        try:
            descriptor = os.open(self._deadline, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644)
            try:
                os.write(descriptor, b"%0*d\n" % (WIDTH, until or 0))
            finally:
                os.close(descriptor)
        except OSError as error:
            raise StorageError(f"cannot write '{self._deadline}': {error.strerror}") from error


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


def hardware_timeout(devices: Path = DEVICES) -> Usec | None:
    """Return the shortest timeout of the running hardware watchdogs; None if there is none.

    softdog does not count, because it needs a running kernel too. Source: the kernel's
    Documentation/ABI/testing/sysfs-class-watchdog.
    """
    timeouts = []
    for device in devices.glob("*"):
        with contextlib.suppress(OSError, ValueError):
            files = (device / key for key in ("state", "identity", "timeout"))
            state, name, seconds = (file.read_text(encoding="ascii").strip() for file in files)
            if state == "active" and name != "Software Watchdog":
                timeouts.append(Usec(int(seconds) * USEC_PER_SEC))
    return min(timeouts, default=None)
