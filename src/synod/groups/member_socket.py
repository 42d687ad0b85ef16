# SPDX-License-Identifier: LGPL-2.1-or-later
"""The daemon's end of a member's socket.

It uses no asyncio transport. A transport closes at a failed write, and would lose the last messages of a
process that has sent them and exited.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Final

from synod.base.codec import MalformedError
from synod.groups.core.backlog import FRAME_OVERHEAD_BYTES, TOTAL_BYTES_MAX, Backlog
from synod.groups.core.messages import Data, Join, Leave
from synod.loop.clock import now
from synod.net.frames import FrameDecoder
from synod.net.group_frames import SEND_FRAME_BYTES_MAX, Kind, Reason, merge_blocks

READ_BYTES: Final = 128 << 10
"""The messages of one read become one batch. A larger batch is cheaper, but delays the other members."""
_CHECKS_PER_LIMIT: Final = 32
"""Adding up the backlogs visits every socket, so it happens only after this fraction of the limit."""


class MemberSocket:
    """Reads the items of a member, and writes its frames. ``written`` is called when the backlog shrank."""

    def __init__(
        self, connection: socket.socket, join: Join, written: Callable[["MemberSocket"], None]
    ) -> None:
        self.join = join
        self.backlog = Backlog()
        self.member_id: int | None = None
        """Known once the member's join was delivered."""
        self._connection, self._written = connection, written
        self._decoder = FrameDecoder(SEND_FRAME_BYTES_MAX)
        self._loop = asyncio.get_running_loop()
        self._flushed, self._finished = asyncio.Event(), asyncio.Event()
        self._flushed.set()

    @property
    def is_finished(self) -> bool:
        """Whether the last frame has been queued."""
        return self._finished.is_set()

    async def read(self) -> bytes:
        """Return the next bytes, or none if the socket was closed."""
        try:
            return await self._loop.sock_recv(self._connection, READ_BYTES)
        except OSError:
            return b""

    def parse(self, data: bytes) -> tuple[Data | None, Leave | None]:
        """Return the messages and the leave that a result of read() completes. Raises MalformedError."""
        client, blocks = self.join.client, []
        leave = None if data else Leave(client, Reason.PROCESS_ENDED)
        for kind, payload in self._decoder.feed(data):
            if kind == Kind.LEAVE:
                leave = Leave(client, Reason.LEFT)
                break
            if kind != Kind.SEND:
                raise MalformedError(f"a frame of the kind {kind}")
            blocks.append(payload)
        return Data(client, merge_blocks(blocks)) if blocks else None, leave

    def write(self, frame: bytes) -> None:
        """Queue a frame, and write as much as the socket takes."""
        self.backlog.append(frame, now())
        if self._flushed.is_set():
            self._flush()
            if self.backlog:
                self._flushed.clear()
                self._loop.add_writer(self._connection, self._writable)

    def finish(self) -> None:
        """Record that no frame follows. The member's further writes fail with EPIPE."""
        self._finished.set()
        self._connection.shutdown(socket.SHUT_RD)

    async def wait_flushed(self) -> None:
        """Wait until the socket has taken the last frame, or the member has closed it."""
        try:
            await self._finished.wait()
            while await self.read():
                pass  # a member that waits for room in the socket would never get to read
            await self._flushed.wait()
        finally:
            self._loop.remove_writer(self._connection)

    def _writable(self) -> None:
        self._flush()
        if not self.backlog:
            self._loop.remove_writer(self._connection)
            self._flushed.set()
        self._written(self)

    def _flush(self) -> None:
        try:
            while self.backlog:
                self.backlog.advance(self._connection.send(self.backlog.head()), now())
        except BlockingIOError:
            pass
        except OSError:
            self.backlog = Backlog()


class MemoryLimit:
    """Limits the sum of all backlogs, so that readers cannot get the daemon killed for its memory.

    It outlasts a Session, because the socket of an ended membership keeps its backlog until that is read.
    """

    def __init__(self, bytes_max: int = TOTAL_BYTES_MAX) -> None:
        self.sockets: set[MemberSocket] = set()
        self._bytes_max = bytes_max
        self._unchecked = 0

    def count(self, frame: bytes) -> list[MemberSocket]:
        """Count a delivered frame, and return the sockets whose backlogs must be dropped: the largest."""
        self._unchecked += len(frame) + FRAME_OVERHEAD_BYTES
        if self._unchecked < self._bytes_max // _CHECKS_PER_LIMIT:
            return []
        self._unchecked = total = 0
        ordered = sorted(self.sockets, key=lambda member: member.backlog.size)
        sizes: dict[MemberSocket | str, int] = {}
        for index, member in enumerate(ordered):
            # The current members of a group share their frames, so only their largest backlog counts.
            owner = member if member.is_finished else member.join.group
            total += member.backlog.size - sizes.get(owner, 0)
            sizes[owner] = member.backlog.size
            if total > self._bytes_max:
                return ordered[index:]
        return []
