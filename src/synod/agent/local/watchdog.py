# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells the engine whether the watchdog's process runs (docs/safety.md, 3.3).

The evidence is the process's own heartbeat, not the state of its unit: PID 1 may hang, and it reports a
process that is frozen or traced as active.
"""

from collections.abc import Callable
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.events import Event, WatchdogChecked
from synod.host.watchdog import WatchdogFiles

HEARTBEAT_AGE_USEC_MAX: Final = Usec(USEC_PER_SEC)
"""Four periods of the heartbeat."""
MISSES_MAX: Final = 3
"""The number of checks in a row that must find an old heartbeat.

A single check is not enough: after a pause of the machine, the agent may run before the watchdog does.
"""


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
