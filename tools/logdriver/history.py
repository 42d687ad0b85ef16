# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events delivered since the last snapshot, for readers that each proceed at their own pace.

All readers share one list, so a slow reader costs no memory. A reader that falls behind a snapshot gets the
snapshot instead of the entries that it has missed.
"""

import asyncio
from bisect import bisect_left
from collections.abc import AsyncIterator, Iterator
from typing import assert_never

from logdriver.batch import unpack
from logdriver.ordered import Entry, Event, Position
from synod.base.ids import Index
from synod.log.protocol.effects import Committed, Install, QuorumLost, QuorumRegained, ViewChange

Row = Committed | ViewChange | QuorumLost | QuorumRegained


class History:
    """The part of the log that is still available as single entries."""

    def __init__(self) -> None:
        self._base: Install | None = None
        self._rows: list[Row] = []
        self._indices: list[Index] = []  # index of each row; a quorum event has the previous row's index
        self._dropped = 0  # number of rows that snapshots have replaced
        self._quorum: QuorumLost | QuorumRegained = QuorumLost()
        self._readers: list[asyncio.Future[None]] = []
        self._is_closed = False

    def add(self, row: Row) -> None:
        """Append the next delivered event."""
        match row:
            case Committed() | ViewChange():
                self._indices.append(row.index)
            case QuorumLost() | QuorumRegained():
                self._quorum = row
                self._indices.append(self._indices[-1] if self._indices else self._base_index)
            case _:
                assert_never(row)
        self._rows.append(row)
        self._wake()

    def begin_with(self, base: Install) -> None:
        """Replace the rows up to the snapshot's index with the snapshot."""
        count = bisect_left(self._indices, base.index + 1)
        del self._rows[:count]
        del self._indices[:count]
        self._dropped += count
        self._base = base
        self._wake()

    def close(self) -> None:
        """End each reader once it has read all rows."""
        self._is_closed = True
        self._wake()

    @property
    def _base_index(self) -> Index:
        return self._base.index if self._base is not None else Index(0)

    async def read(self, after: Position) -> AsyncIterator[Event]:
        """Yield the events after a position, until close() is called."""
        while True:
            if self._base is not None and self._lacks_base(after):
                after = Position(self._base.index, 0, self._base.term)
                yield self._base
            yield self._quorum
            news = self._end
            number = self._dropped + bisect_left(self._indices, after.index)
            while not self._is_overtaken(after, number):
                if number == self._end:
                    if self._is_closed:
                        return
                    await self._more()
                    continue
                row = self._rows[number - self._dropped]
                number += 1
                if isinstance(row, QuorumLost | QuorumRegained):
                    if number > news:  # skip older quorum events: the reader began with the current state
                        yield row
                    continue
                for position, event in _events(row):
                    if position > after:
                        after = position
                        yield event

    def _is_overtaken(self, after: Position, number: int) -> bool:
        """Whether a snapshot has replaced the next row, or is ahead of the reader's position."""
        return number < self._dropped or self._lacks_base(after)

    def _lacks_base(self, after: Position) -> bool:
        return self._base is not None and after.index < self._base.index

    @property
    def _end(self) -> int:
        return self._dropped + len(self._rows)

    async def _more(self) -> None:
        reader: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._readers.append(reader)
        await reader

    def _wake(self) -> None:
        readers, self._readers = self._readers, []
        for reader in readers:
            if not reader.done():
                reader.set_result(None)


def _events(row: Committed | ViewChange) -> Iterator[tuple[Position, Event]]:
    if isinstance(row, ViewChange):
        yield Position(row.index, 0, row.term), row
        return
    for slot, payload in enumerate(unpack(row.payload)):
        position = Position(row.index, slot, row.term)
        yield position, Entry(position=position, req=row.req, payload=payload)
