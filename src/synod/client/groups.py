# SPDX-License-Identifier: LGPL-2.1-or-later
"""Process groups for asyncio and for blocking programs; see GROUPS in synod(3)."""

import asyncio
import contextlib
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from typing import Final, Self

from synod.base.errors import SynodError, UsageError
from synod.client.arguments import check_timeout
from synod.client.connection import CALL_SEC
from synod.client.errors import LimitExceededError, MembershipEndedError
from synod.loop.tasks import spawn
from synod.net import group_frames
from synod.net.frames import FrameDecoder, encode_frame
from synod.net.group_frames import LENGTH_BYTES, MESSAGE_BYTES_MAX, Change, Kind, Member, Reason

INTERFACE: Final = "org.synod1.Groups"
BUFFER_BYTES: Final = 64 << 10
"""The size of a read, and how much Group.send() collects before it waits for the socket."""
_LEAVE: Final = encode_frame(Kind.LEAVE, b"")


@dataclass(slots=True)
class Message:
    """A message of a member."""

    sender: Member
    data: bytes


class _Membership:
    """The part of both kinds of groups that does not wait."""

    me: Member
    """This member."""

    def __init__(self, name: str, descriptor: int) -> None:
        self.name = name
        self._socket = socket.socket(fileno=descriptor)
        self._decoder = FrameDecoder()
        self._events: deque[Message | Change] = deque()
        self._senders: dict[int, Member] = {}
        self._end: MembershipEndedError | None = None
        """Raised after the last of the events."""
        self._has_left = False

    def _read(self) -> None:
        """Decode the bytes of a readable socket."""
        try:
            data = self._socket.recv(BUFFER_BYTES)
        except OSError:
            data = b""
        if not data:
            self._ended(Reason.NODE_LOST, "synod-groups.service has ended")
        for kind, payload in self._decoder.feed(data):
            if kind == Kind.MESSAGES:
                sender, messages = group_frames.decode_messages(payload)
                self._events.extend(map(Message, repeat(self._senders[sender]), messages))
            elif kind == Kind.CHANGE:
                self._changed(group_frames.decode_change(payload))
            elif kind == Kind.END:
                self._ended(*group_frames.decode_end(payload))

    def _changed(self, change: Change) -> None:
        if not self._senders:
            self.me = change.member
        self._senders = {member.id: member for member in change.members}
        self._events.append(change)
        if self.me.id not in self._senders:
            self._ended(change.reason, "this member has left")

    def _ended(self, reason: Reason, text: str) -> None:
        self._end = self._end or self._error(reason, text)

    def _error(self, reason: Reason | None, text: str) -> MembershipEndedError:
        return MembershipEndedError(f"the membership of group '{self.name}' has ended: {text}", reason)

    def _write_error(self) -> MembershipEndedError:
        return self._end or self._error(None, "receive() gives the remaining events and the reason")

    def _join_timeout(self) -> SynodError:
        return SynodError(f"cannot join group '{self.name}' within {CALL_SEC:g} s; see: synodctl status")

    def _check(self, messages: Sequence[bytes]) -> int:
        """Return the size of messages in a block, or raise the reason why none of them is sent."""
        if self._has_left:
            raise UsageError(f"cannot send to group '{self.name}' after leaving it")
        size = 0
        for data in messages:
            if type(data) is not bytes:
                raise UsageError(f"a message must be bytes, not {type(data).__name__}")
            if len(data) > MESSAGE_BYTES_MAX:
                raise LimitExceededError(f"a message may have {MESSAGE_BYTES_MAX} bytes, not {len(data)}")
            size += LENGTH_BYTES + len(data)
        return size


def _send_frames(messages: Sequence[bytes]) -> bytes:
    if sum(map(len, messages)) + LENGTH_BYTES * (len(messages) - 1) <= MESSAGE_BYTES_MAX:
        return encode_frame(Kind.SEND, group_frames.encode_block(messages)) if messages else b""
    half = len(messages) // 2
    return _send_frames(messages[:half]) + _send_frames(messages[half:])


class Group(_Membership):
    """A membership, from Client.join_group(). ``async for`` yields its events up to its own leave."""

    def __init__(self, name: str, descriptor: int) -> None:
        super().__init__(name, descriptor)
        self._socket.setblocking(False)
        self._loop = asyncio.get_running_loop()
        self._unsent: list[bytes] = []
        self._unsent_bytes = 0
        self._writer: asyncio.Task[None] | None = None
        self._is_broken = False
        self._was_read = asyncio.Event()

    async def __aenter__(self) -> Self:
        try:
            await asyncio.wait_for(self._wait_for_events(), CALL_SEC)
        except BaseException as error:
            await self._close()
            if isinstance(error, TimeoutError):
                raise self._join_timeout() from None
            raise
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None and self._end is None:
                await self.leave()
        finally:
            await self._close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message | Change:
        try:
            return self._events.popleft() if self._events else await self.receive()
        except MembershipEndedError as error:
            if error.reason == Reason.LEFT:
                raise StopAsyncIteration from None
            raise

    async def send(self, *messages: bytes) -> None:
        """Queue messages of up to 1 MiB each, after waiting for flow control. If cancelled, it queues none.

        A message is ordered when this member receives it. Raises LimitExceededError, which is definite, and
        MembershipEndedError.
        """
        while self._unsent_bytes >= BUFFER_BYTES and self._writer is not None:
            await asyncio.wait([self._writer])
        size = self._check(messages)
        if self._is_broken or self._end is not None:
            raise self._write_error()
        self._unsent += messages
        self._unsent_bytes += size
        self._writer = self._writer or spawn(self._write())

    async def receive(self) -> Message | Change:
        """Return the next event. If cancelled, it loses none. Raises MembershipEndedError after the last."""
        await self._wait_for_events()
        return self._events.popleft()

    async def leave(self) -> None:
        """Leave after the queued messages. The last event is this leave. Raises MembershipEndedError."""
        if not self._has_left:
            self._has_left = True
            self._writer = self._writer or spawn(self._write())
        while self._writer is not None:
            await asyncio.wait([self._writer])
        if self._is_broken:
            raise self._write_error()

    async def _write(self) -> None:
        """Write everything that was queued until the loop ran this task."""
        frames, has_left = _send_frames(self._unsent), self._has_left
        self._unsent, self._unsent_bytes = [], 0
        try:
            await self._loop.sock_sendall(self._socket, frames + _LEAVE if has_left else frames)
        except OSError:
            self._is_broken = True
        has_more = (self._unsent or self._has_left != has_left) and not self._is_broken
        self._writer = spawn(self._write()) if has_more else None

    async def _wait_for_events(self) -> None:
        while not self._events:
            if self._end is not None:
                raise self._end
            self._was_read.clear()
            self._loop.add_reader(self._socket.fileno(), self._readable)
            await self._was_read.wait()

    def _readable(self) -> None:
        self._loop.remove_reader(self._socket.fileno())
        self._read()
        self._was_read.set()

    async def _close(self) -> None:
        self._ended(Reason.LEFT, "this member has left")
        self._has_left = True
        self._loop.remove_reader(self._socket.fileno())
        self._was_read.set()
        with self._socket:
            if (writer := self._writer) is not None:
                self._writer, self._is_broken = None, True
                writer.cancel()
                await asyncio.wait([writer])


class BlockingGroup(_Membership):
    """A membership, from BlockingClient.join_group(). Any thread may send, while one thread receives."""

    def __init__(self, name: str, descriptor: int) -> None:
        super().__init__(name, descriptor)
        self._socket.setblocking(True)
        self._writing = threading.Lock()
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)

    def __enter__(self) -> Self:
        try:
            self._events.appendleft(self.receive(CALL_SEC))
        except BaseException as error:
            self._socket.close()
            if isinstance(error, TimeoutError):
                raise self._join_timeout() from None
            raise
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            if kind is None and self._end is None:
                self.leave()
        finally:
            self._ended(Reason.LEFT, "this member has left")
            self._socket.shutdown(socket.SHUT_RDWR)  # wakes the other threads
            self._socket.close()

    def __iter__(self) -> Iterator[Message | Change]:
        try:
            while True:
                yield self.receive()
        except MembershipEndedError as error:
            if error.reason != Reason.LEFT:
                raise

    @property
    def has_events(self) -> bool:
        """Whether receive() has an event without reading from the socket."""
        return bool(self._events)

    def send(self, *messages: bytes) -> None:
        """See Group.send(). Each call is a write, so one call with many messages is much faster."""
        with self._writing:
            self._check(messages)
            self._write(_send_frames(messages))

    def receive(self, timeout_sec: float | None = None) -> Message | Change:
        """See Group.receive(). Raises TimeoutError after ``timeout_sec``; the membership continues."""
        check_timeout(timeout_sec)
        deadline = None if timeout_sec is None else time.monotonic() + timeout_sec
        while not self._events:
            if self._end is not None:
                raise self._end
            if not self._poll.poll(None if deadline is None else max(0, deadline - time.monotonic()) * 1000):
                raise TimeoutError(f"no event in group '{self.name}' within {timeout_sec} s")
            self._read()
        return self._events.popleft()

    def leave(self) -> None:
        """See Group.leave()."""
        with self._writing:
            if not self._has_left:
                self._has_left = True
                self._write(_LEAVE)

    def _write(self, frames: bytes) -> None:
        try:
            self._socket.sendall(frames, socket.MSG_NOSIGNAL)
        except OSError:
            raise self._write_error() from None
        except BaseException:
            # A signal handler has raised. The next frame would be taken for the rest of this one.
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_WR)
            raise
