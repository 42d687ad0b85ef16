# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gate of a start is heard before its awaits, whichever process is the first to ask.

A gate's start request includes all providers. An await that came first would request only its own provider,
which might then be placed where the unit may not follow. Only PID 1 knows that a gate is still to ask.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection
from typing import Final
from weakref import WeakValueDictionary

from synod.agent.local.control_socket import Client
from synod.base.errors import SynodError
from synod.base.ids import UnitName

GATES_SEC: Final = 5.0
"""How long an await lets gates go first: longer than PID 1 may be busy."""
AGAIN_SEC: Final = 0.05
"""Between two questions while a gate is not heard: it may end without a word."""


class GateFirst:
    """Holds awaits back; ``gated`` asks PID 1 for the units whose gates have a start job."""

    def __init__(
        self, gated: Callable[[], Awaitable[Collection[UnitName]]], timeout_sec: float = GATES_SEC
    ) -> None:
        self._gated = gated
        self._timeout_sec = timeout_sec
        self._heard: WeakValueDictionary[UnitName, Client] = WeakValueDictionary()
        self._news = asyncio.Event()
        self._line = asyncio.Lock()
        """Passed on once in a turn of the loop: among hundreds, peers and the lease must be heard."""
        self._come = 0
        """Awaits so far."""
        self._cleared = 0
        """How many of them had come when PID 1 was asked, and named no gate that is still to be heard."""

    def heard(self, unit: UnitName, gate: Client) -> None:
        """Note that the node gets the question of a unit's gate."""
        self._heard[unit] = gate
        self._news.set()

    async def give_way(self) -> None:
        """Return when the await may proceed, when PID 1 cannot be asked, or after the timeout."""
        self._come = number = self._come + 1
        with contextlib.suppress(TimeoutError, SynodError):
            async with asyncio.timeout(self._timeout_sec), self._line:
                while self._cleared < number:
                    come = self._come
                    if await self._are_heard(await self._gated()):
                        self._cleared = come

    async def _are_heard(self, units: Collection[UnitName]) -> bool:
        try:
            async with asyncio.timeout(AGAIN_SEC):
                while not all((gate := self._heard.get(unit)) and gate.is_waiting for unit in units):
                    self._news.clear()
                    await self._news.wait()
        except TimeoutError:
            return False
        return True
