# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's clocks: wall time, PID 1's monotonic timestamps, the machine's ids, and a coalescing timer.

An idle agent spends most of its CPU time on cold caches, so a wakeup costs more than the periodic task that
it runs. The timers of all periodic tasks therefore expire together.
"""

import asyncio
import hashlib
import os
import time
from pathlib import Path
from typing import Final
from uuid import UUID

from synod.base.usec import Usec
from synod.host.paths import Paths
from synod.log.wal.files import reporting
from synod.loop.clock import now

_ORIGIN_SEC: Final = time.monotonic()
"""The time from which periods are counted. It differs between agents that share a host's clock."""


def wall_clock() -> Usec:
    """Return the time of day. Unlike CLOCK_BOOTTIME it grows across boots, unless the clock is set back."""
    return Usec(time.time_ns() // 1000)


def from_monotonic(stamp: int) -> Usec | None:
    """Convert a CLOCK_MONOTONIC timestamp of PID 1 to CLOCK_BOOTTIME; None for 0, which means never.

    If the machine was suspended since the timestamp, the result is too late by that time.
    """
    age = time.monotonic_ns() // 1000 - stamp
    return Usec(now() - age) if stamp else None


def boot_id(paths: Paths, soft_reboots: int = 0) -> str:
    """Return this node's incarnation: the boot id and the number of soft-reboots. Raises StorageError.

    PID 1 passes the boot id in $SYNOD_BOOT_ID. In a container with systemd 252, the /proc of a sandboxed
    service has the id of the host, which stays the same when the container boots. Version 0.1.0 used that
    id. It is kept after an upgrade until the next boot, because a new id would end the node's grants.
    """
    text = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    own = str(UUID(os.environ.get("SYNOD_BOOT_ID", text)))
    if own != text and (paths.own_boot_id.exists() or not paths.may_run_units.exists()):
        with reporting(f"creating '{paths.own_boot_id}'"):
            paths.own_boot_id.touch()
        text = own
    return f"{text}.{soft_reboots}"


def hardware_id() -> str:
    """Return a digest of the firmware's product UUID, which a copy of the disk lacks; "" without one.

    The UUID itself is readable only by root, so it is kept out of the log.
    """
    try:
        return hashlib.sha256(Path("/sys/class/dmi/id/product_uuid").read_bytes()).hexdigest()[:16]
    except OSError:
        return ""


class CoalescedTimer:
    """A periodic timer. It shares its wakeups with each timer whose period divides ``seconds``."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds

    def expiry_after(self, moment: float) -> float:
        """Return the end of the period that contains ``moment``, in seconds of CLOCK_MONOTONIC.

        The result is at least half a period away, because a late task may have just sent a probe.
        """
        return moment + max(self._seconds - (moment - _ORIGIN_SEC) % self._seconds, self._seconds / 2)

    async def take(self) -> None:
        """Sleep for at least half a period, and at most a whole period."""
        over, loop = asyncio.Event(), asyncio.get_running_loop()
        timer = loop.call_at(self.expiry_after(loop.time()), over.set)
        try:
            await over.wait()
        finally:
            timer.cancel()
