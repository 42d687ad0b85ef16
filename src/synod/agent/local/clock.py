# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's clocks: wall time, PID 1's monotonic timestamps, the machine's ids, and a coalescing timer.

The timer may expire a little early when the agent is awake anyway. An idle agent spends most of its CPU time
on cold caches, so a wakeup of its own costs more than the periodic task that it runs.
"""

import asyncio
import hashlib
import math
import time
from pathlib import Path
from typing import Final

from synod.base.usec import Usec
from synod.log.runtime.clock import now

EARLY: Final = 0.8
"""The fraction of its period after which a coalesced timer may expire."""


def wall_clock() -> Usec:
    """Return the time of day. Unlike CLOCK_BOOTTIME it grows across boots, unless the clock is set back."""
    return Usec(time.time_ns() // 1000)


def from_monotonic(stamp: int) -> Usec | None:
    """Convert a CLOCK_MONOTONIC timestamp of PID 1 to CLOCK_BOOTTIME; None for 0, which means never.

    If the machine was suspended since the timestamp, the result is too late by that time.
    """
    age = time.monotonic_ns() // 1000 - stamp
    return Usec(now() - age) if stamp else None


def boot_id(soft_reboots: int = 0) -> str:
    """Return this node's incarnation: the kernel's boot id and the number of soft-reboots."""
    text = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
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
    """The timer of a single periodic task. ``seconds`` is the longest period."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._loop = asyncio.get_running_loop()
        self._over = asyncio.Event()
        self._may_end_at = math.inf

    async def take(self) -> None:
        """Sleep for one period, or until a wakeup near the end of the period."""
        self._over.clear()
        self._may_end_at = self._loop.time() + EARLY * self._seconds
        timer = self._loop.call_later(self._seconds, self._over.set)
        try:
            await self._over.wait()
        finally:
            timer.cancel()

    def note_wakeup(self) -> None:
        """End the sleep early if EARLY of the period has passed, since the agent is awake anyway."""
        if self._loop.time() >= self._may_end_at:
            self._over.set()
