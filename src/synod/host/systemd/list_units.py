# SPDX-License-Identifier: LGPL-2.1-or-later
"""Batches the unit reads of one event loop iteration into a single call of ListUnitsByNames.

A start changes a unit, its hold and its mirrors together. An extra row is much cheaper than an extra call,
which involves three processes. A caller never gets a row from a call that was sent before its request.
Source: org.freedesktop.systemd1(5).
"""

import asyncio
from collections.abc import Awaitable, Callable

from synod.base.ids import UnitName
from synod.host.systemd.bus import CallError, Reply
from synod.host.systemd.unitstate import ListedUnit, listed_unit


class Rows:
    """Reads units in batches. ``call`` sends ListUnitsByNames to PID 1."""

    def __init__(self, call: Callable[[list[UnitName]], Awaitable[Reply]]) -> None:
        self._call = call
        self._units: list[UnitName] = []
        self._next: asyncio.Task[dict[UnitName, ListedUnit]] | None = None

    async def read(self, unit: UnitName) -> ListedUnit:
        """Return the row of a unit, following an alias. Raises the errors of Bus.call().

        Cancelling a caller cancels its whole batch. That is acceptable because all readers end together.
        """
        self._units.append(unit)
        self._next = self._next or asyncio.ensure_future(self._read_all())  # its callers get its error
        return (await self._next).get(unit) or listed_unit((await self._call([unit])).body[0][0])

    async def _read_all(self) -> dict[UnitName, ListedUnit]:
        units, self._units, self._next = self._units, [], None
        try:
            reply = await self._call(units)
        except CallError:
            return {}  # a single bad name fails the whole call, so each caller retries separately
        return {row.unit: row for row in map(listed_unit, reply.body[0])}
