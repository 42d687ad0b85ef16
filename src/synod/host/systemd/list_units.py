# SPDX-License-Identifier: LGPL-2.1-or-later
"""Rows of ListUnitsByNames: who asks in one turn of the loop shares one call.

A start changes a unit, its hold and its mirrors together, and a call costs three processes more than a row.
Nobody gets a row that was asked for before he did. Source: org.freedesktop.systemd1(5).
"""

import asyncio
from collections.abc import Awaitable, Callable

from synod.base.ids import UnitName
from synod.host.systemd.bus import CallError, Reply
from synod.host.systemd.unitstate import ListedUnit, listed_unit


class Rows:
    """Reads units together; ``call`` asks PID 1 for some."""

    def __init__(self, call: Callable[[list[UnitName]], Awaitable[Reply]]) -> None:
        self._call = call
        self._units: list[UnitName] = []
        self._next: asyncio.Task[dict[UnitName, ListedUnit]] | None = None

    async def read(self, unit: UnitName) -> ListedUnit:
        """Return the row of a unit, or of the one whose alias it is; raises as Bus.call() does.

        Who is cancelled takes the others of his call along: readers end together.
        """
        self._units.append(unit)
        self._next = self._next or asyncio.get_running_loop().create_task(self._read_all())
        return (await self._next).get(unit) or listed_unit((await self._call([unit])).body[0][0])

    async def _read_all(self) -> dict[UnitName, ListedUnit]:
        units, self._units, self._next = self._units, [], None
        try:
            reply = await self._call(units)
        except CallError:
            return {}  # for the sake of one of them: each asks by itself
        return {row.unit: row for row in map(listed_unit, reply.body[0])}
