# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells the engine whether the watchdog's process and a hardware watchdog run (docs/safety.md, 3.3, 3.12).

The evidence for the process is its heartbeat, not the state of its unit: PID 1 may hang, and it reports a
process that is frozen or traced as active.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.events import Event, HardwareRead, WatchdogChecked
from synod.host.virtualization import kind_of_machine
from synod.host.watchdog import HardwareWatchdog, WatchdogFiles

HEARTBEAT_AGE_USEC_MAX: Final = Usec(USEC_PER_SEC)
"""Four periods of the heartbeat."""
MISSES_MAX: Final = 3
"""The number of checks in a row that must find an old heartbeat.

A single check is not enough: after a pause of the machine, the agent may run before the watchdog does.
"""
HARDWARE_SEC: Final = 2
"""The interval between two reads of sysfs, which does not signal a change."""


class WatchdogMonitor:
    """Feeds WatchdogChecked whenever the result changes."""

    def __init__(self, files: WatchdogFiles, feed: Callable[[Event], None]) -> None:
        self._files = files
        self._feed = feed
        self._misses = 0
        self._is_running: bool | None = None

    def check(self, now: Usec) -> None:
        """Read the heartbeat. Call this at the start, and then about twice a second."""
        heartbeat = self._files.heartbeat
        is_running = heartbeat is not None and now - heartbeat <= HEARTBEAT_AGE_USEC_MAX
        self._misses = 0 if is_running else self._misses + 1
        if is_running != self._is_running and (is_running or self._misses >= MISSES_MAX):
            self._is_running = is_running
            self._feed(WatchdogChecked(is_running=is_running))


async def watch_hardware(hardware: HardwareWatchdog, feed: Callable[[Event], None]) -> None:
    """Feed HardwareRead now, and whenever the timeout of the hardware watchdog changes."""
    machine, last = await asyncio.to_thread(kind_of_machine), None
    while True:
        _, timeout = hardware.read()
        if timeout != last:
            last = timeout
            feed(HardwareRead(timeout_usec=timeout, machine=machine))
        await asyncio.sleep(HARDWARE_SEC)
