# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends jobs to PID 1 in limited bursts, so that it polls its sockets in between.

PID 1 accepts all waiting calls before it runs any job, and then runs all jobs without polling its sockets
(manager_dispatch_run_queue() of systemd). Most jobs fork. Meanwhile PID 1 processes no ping of the watchdog,
which resets the node after less than five seconds (docs/safety.md, 3.6).
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from synod.base.errors import SynodError

BURST: Final = 16
"""Jobs in one burst. A watchdog ping may wait for all: 25 ms each on a busy node with 1,000 units."""
REST_SEC: Final = 0.01
"""The pause after a burst. PID 1 runs its jobs only when it has nothing else to do."""
TIMEOUT_SEC: Final = 5.0
"""Limits the pause if PID 1 or the bus does not reply. The job calls will then report the error."""


class RateLimit:
    """The rate limiter. ``ping`` must return when PID 1 has replied."""

    def __init__(self, ping: Callable[[], Awaitable[None]]) -> None:
        self._ping = ping
        self._turn = asyncio.Lock()
        self._calls = 0
        """The number of calls since the last pause."""
        self._last = 0.0

    async def admit(self) -> None:
        """Wait until another job may be enqueued, which is usually immediately. Callers keep their order."""
        async with self._turn:
            now = asyncio.get_running_loop().time
            if now() - self._last >= REST_SEC:
                self._calls = 0
            elif self._calls >= BURST:
                await self._rest()
                self._calls = 0
            self._calls, self._last = self._calls + 1, now()

    async def _rest(self) -> None:
        with contextlib.suppress(SynodError, TimeoutError):
            async with asyncio.timeout(TIMEOUT_SEC):
                await self._ping()  # PID 1 has accepted the calls
                await asyncio.sleep(REST_SEC)
                await self._ping()  # PID 1 has run their jobs
