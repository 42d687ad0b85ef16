# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes a start's gate request to the engine before its await requests, whichever arrives first.

A gate's start request includes all providers. An await that came first would request only its own provider,
which might then be placed on a node where the unit cannot follow. Only PID 1 knows that a gate's request is
still to come.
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
"""How long an await waits for gates. This is longer than PID 1 is expected to be busy."""
AGAIN_SEC: Final = 0.05
"""The interval between queries to PID 1 while a gate's request is missing. The gate may never send it."""


class GateFirst:
    """Delays awaits. ``gated`` queries PID 1 for the units whose gates have a start job."""

    def __init__(
        self, gated: Callable[[], Awaitable[Collection[UnitName]]], timeout_sec: float = GATES_SEC
    ) -> None:
        self._gated = gated
        self._timeout_sec = timeout_sec
        self._heard: WeakValueDictionary[UnitName, Client] = WeakValueDictionary()
        self._news = asyncio.Event()
        self._line = asyncio.Lock()
        """Lets a single await pass in each loop iteration, so that hundreds do not starve peers and lease.
        """
        self._come = 0
        """The number of awaits that have arrived."""
        self._cleared = 0
        """The number of awaits that had arrived before the last query which showed no missing gate."""

    def heard(self, unit: UnitName, gate: Client) -> None:
        """Record that the request of a unit's gate is being passed to the engine."""
        self._heard[unit] = gate
        self._news.set()

    def gates(self) -> list[Client]:
        """List the clients of the gates that wait for their replies."""
        return [gate for gate in self._heard.values() if gate.is_waiting]

    async def give_way(self) -> None:
        """Return when the await may proceed, when PID 1 cannot be queried, or after the timeout."""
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
