# SPDX-License-Identifier: LGPL-2.1-or-later
"""A sleep that ends a little early when the agent is awake anyway.

An idle agent spends most of its time on caches that have gone cold: to wake for a chore costs more than the
chore.
"""

import asyncio
import math
from typing import Final

EARLY: Final = 0.8
"""The share of its time after which a nap may end."""


class Nap:
    """Of one task, again and again; ``seconds`` is the longest."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._loop = asyncio.get_running_loop()
        self._over = asyncio.Event()
        self._may_end_at = math.inf

    async def take(self) -> None:
        """Sleep."""
        self._over.clear()
        self._may_end_at = self._loop.time() + EARLY * self._seconds
        timer = self._loop.call_later(self._seconds, self._over.set)
        try:
            await self._over.wait()
        finally:
            timer.cancel()

    def stir(self) -> None:
        """Note that the agent is awake."""
        if self._loop.time() >= self._may_end_at:
            self._over.set()
