# SPDX-License-Identifier: LGPL-2.1-or-later
"""The method ``events`` of the agent's sockets, which streams the events after a cursor (synod-events(7)).

The agent sends the line ``{"events": [...], "cursor": CURSOR, "node": ITS_NODE}`` at once, and again
whenever the cursor has advanced. So a line without events means that the replicated state has changed in
another way. The stream has a final reply only if the reader is cut off, or the node leaves its cluster.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from synod.agent.local.control_socket import Client
from synod.api.replies import EventBatch, EventInfo
from synod.base.errors import RefusedError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC
from synod.engine.status.event_history import EventHistory
from synod.log.wal.times import moments
from synod.loop.tasks import spawn
from synod.model.events.records import Cursor, Event, parse_cursor

READERS_MAX: Final = 512
"""The most streams. Gates and holds need the agent's other connections."""
STALL_SEC: Final = 30.0
"""How long the socket of a reader may stay full."""
TIME_SHARE: Final = 0.05
"""The share of a processor that all streams together may use."""


class EventStreams:
    """The readers of one member's events. Each has a cursor into the history, and no queue of its own."""

    def __init__(self, history: EventHistory, log: Path, stall_sec: float = STALL_SEC) -> None:
        """``log`` is the path of this node's write-ahead log."""
        self._history = history
        self._log = log
        self._stall_sec = stall_sec
        self._readers = 0
        self._change = asyncio.Event()
        self._turn, self._next_turn_at = asyncio.Lock(), 0.0
        self._moments: dict[int, float] = {}
        self._dated_until = 0

    def notice(self) -> None:
        """Wake the readers, because the history has changed."""
        if self._readers:
            self._change.set()
            self._change = asyncio.Event()

    def serve(self, client: Client, cursor: str) -> None:
        """Begin a stream. Raises UsageError for an invalid cursor, and RefusedError at READERS_MAX."""
        if self._readers >= READERS_MAX:
            raise RefusedError(f"{READERS_MAX} programs already read this node's events; end one of them")
        spawn(self._serve(client, parse_cursor(cursor)))
        self._readers += 1

    async def _serve(self, client: Client, cursor: Cursor) -> None:
        stream = spawn(self._stream(client, cursor), client.fail)
        try:
            await client.wait_closed()
        finally:
            stream.cancel()
            self._readers -= 1

    async def _stream(self, client: Client, cursor: Cursor) -> None:
        sent = None
        while client.is_waiting:
            change = self._change
            async with self._paced():
                events, cursor = self._history.read(cursor)
            if cursor != sent:
                sent = cursor
                await self._read_moments(events)
                async with self._paced():
                    data = list(map(self._data, events))
                    client.send(EventBatch(events=data, cursor=str(cursor), node=self._history.name))
            if not await client.drain(self._stall_sec):
                text = f"the agent has cut this reader off, because it read nothing for {self._stall_sec:g}s"
                client.answer(ExitStatus.TIMEOUT, text)
            elif not events:
                await change.wait()

    @asynccontextmanager
    async def _paced(self) -> AsyncIterator[None]:
        """Run a block in turn with the other streams, so that together they stay within TIME_SHARE."""
        async with self._turn:
            await asyncio.sleep(max(self._next_turn_at - time.monotonic(), 0))
            began = time.thread_time()
            yield
            self._next_turn_at = time.monotonic() + (time.thread_time() - began) / TIME_SHARE

    async def _read_moments(self, events: list[Event]) -> None:
        """Read the times of replayed entries from the log's time stamps, as ``synodctl why --at`` does."""
        last = max((event.index for event in events if not event.time), default=0)
        if last > self._dated_until:
            self._moments = await asyncio.to_thread(moments, self._log)  # the disk may be stalled
            self._dated_until = max([last, *self._moments])

    def _data(self, event: Event) -> EventInfo:
        moment = event.time or int(self._moments.get(event.index, 0) * USEC_PER_SEC)
        return {**event.as_data(), "time": moment}
