# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adapts dbus-fast, the asynchronous D-Bus library. Other modules use only the names that are exported here.

The library does not fail a call that is made after a disconnect (see bus.py).
"""

import asyncio
import contextlib
import io
import os
import socket
import struct
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final

from dbus_fast import BusType, Message, MessageFlag, MessageType, Variant
from dbus_fast._private.unmarshaller import Unmarshaller
from dbus_fast.aio.message_bus import MessageBus
from dbus_fast.errors import AuthError, InvalidAddressError

__all__ = [
    "AuthError",
    "BusType",
    "Connection",
    "InvalidAddressError",
    "Message",
    "MessageFlag",
    "MessageType",
    "PeerConnection",
    "Variant",
    "plain",
]

_AUTH_LINE_BYTES_MAX = 4096

UNREQUESTED_BYTES_MAX: Final = 64 << 10
"""The limit on a signal or a call, which any user may be able to send. PID 1's signals have 1 or 2 KiB."""
TURN_BYTES: Final = 64 << 10
"""How much is read in one iteration of the loop, so that a busy connection does not starve other work."""

_HEADER_BYTES: Final = 16
_REPLY_TYPES: Final = (MessageType.METHOD_RETURN.value, MessageType.ERROR.value)
_FDS_MAX: Final = 16


class _Frames:
    """Splits a connection's bytes into messages, and discards large unrequested messages without decoding.

    The library decodes every message, of up to 128 MiB, and reads until the socket is empty. That would let
    another user stop the loop that renews the lease. Replies may be large, because the bus delivers only
    those that this connection has requested. Source: D-Bus Specification, "Message Format".
    """

    def __init__(self, connection: socket.socket, oversized: Callable[[Message], None]) -> None:
        self._connection = connection
        self._oversized = oversized
        self._begin()

    def _begin(self) -> None:
        self._data = bytearray()
        self._kept: int | None = None
        """How many bytes of an oversized message are kept: the header of a call, or none."""
        self._fds: list[int] = []
        self._missing, self._is_in_header = _HEADER_BYTES, True

    def read(self) -> Iterator[Message]:
        """Yield the messages that about TURN_BYTES complete. Raises EOFError or OSError at the end."""
        budget = TURN_BYTES
        while budget > 0:
            try:
                # Never read beyond the message, so that descriptors arrive with the message that has them.
                data, fds, _, _ = socket.recv_fds(self._connection, min(self._missing, TURN_BYTES), _FDS_MAX)
            except BlockingIOError:
                return
            if not data:
                raise EOFError
            budget, self._missing = budget - len(data), self._missing - len(data)
            self._fds += fds
            self._data += data
            if self._kept is not None:
                del self._data[self._kept :]
            if not self._missing and self._is_in_header:
                self._measure()
            if not self._missing and (message := self._finish()) is not None:
                yield message

    def _measure(self) -> None:
        header = self._data
        kind, body, fields = struct.unpack("<xBxxI4xI" if header[:1] == b"l" else ">xBxxI4xI", header)
        self._missing, self._is_in_header = fields + -fields % 8 + body, False
        if kind not in _REPLY_TYPES and self._missing > UNREQUESTED_BYTES_MAX:
            needs_reply = kind == MessageType.METHOD_CALL.value and fields <= UNREQUESTED_BYTES_MAX
            self._kept = _HEADER_BYTES + self._missing - body if needs_reply else 0
            header[4:8] = bytes(4)  # the length of the body

    def _finish(self) -> Message | None:
        data, fds, is_oversized = self._data, self._fds, self._kept is not None
        self._begin()
        message = _decode(data) if data else None
        if message is not None and is_oversized:
            self._oversized(message)
            message = None
        if message is not None and message.message_type is MessageType.METHOD_RETURN:
            message.unix_fds = fds
        else:
            for descriptor in fds:
                os.close(descriptor)
        return message


def _decode(data: bytearray) -> Message | None:
    """Decode a message. Drop a call or a signal that the library rejects: any user may have sent it."""
    stream: Any = io.BytesIO(data)
    try:
        message: Message | None = Unmarshaller(stream).unmarshall()
    except Exception:
        if data[1] in _REPLY_TYPES:
            raise
        return None
    return message


class Connection(MessageBus):
    """A message bus connection that limits what it decodes, and detects a close during authentication.

    The library reads the handshake until a line ends, and treats end-of-file as "no data yet". It then
    spins without yielding, which blocks the whole event loop. dbus-daemon closes a connection immediately
    when it has too many or is shutting down.
    """

    def __init__(self, address: str | None, *, needs_unix_fds: bool) -> None:
        """Prepare a connection to ``address``, by default the system bus.

        If the bus is absent, OSError is raised either here or, with dbus-fast 5 and later, by connect().
        """
        library: Any = super()  # Any, because the library's releases differ in their type annotations
        try:
            library.__init__(bus_address=address, bus_type=BusType.SYSTEM, negotiate_unix_fd=needs_unix_fds)
        except OSError:
            self._close_socket()
            raise
        self.ended: asyncio.Future[None] = self._disconnect_future
        """Done when the connection has ended, also by close()."""
        self.ended.add_done_callback(_observe)
        self.ended.add_done_callback(self._fail_unsent)
        self.on_oversized: Callable[[Message], None] = lambda _: None
        """Receives each call above UNREQUESTED_BYTES_MAX, without its arguments."""
        self._unsent: deque[tuple[memoryview, list[int], asyncio.Future[None]]] = deque()

    @property
    def _socket(self) -> socket.socket:
        """The library's socket, once connect() has created it."""
        assert self._sock is not None
        return self._sock

    def send(self, msg: Message) -> Any:
        """Send a message; return a future that completes when the write has succeeded or failed."""
        msg.serial = msg.serial or self.next_serial()
        written = self._loop.create_future()
        written.add_done_callback(_observe)
        if self.ended.done():
            written.set_exception(ConnectionResetError("the connection to the bus has ended"))
            return written
        # Not the library's writer. In dbus-fast 1.84 it sends queued messages last in, first out, and
        # disconnects at EAGAIN (tools/findings/dbus-fast-full-socket-disconnects.sh).
        self._unsent.append((memoryview(msg._marshall(bool(msg.unix_fds))), msg.unix_fds, written))
        if len(self._unsent) == 1:
            self._write()
        return written

    def _write(self, is_polling: bool = False) -> None:
        try:
            while self._unsent:
                data, fds, written = self._unsent[0]
                count = socket.send_fds(self._socket, [data], fds) if fds else self._socket.send(data)
                if count < len(data):
                    self._unsent[0] = data[count:], [], written
                    continue
                self._unsent.popleft()
                if not written.done():
                    written.set_result(None)
        except BlockingIOError:
            self._loop.add_writer(self._socket.fileno(), self._write, True)
        except OSError as error:
            self._fail_unsent()
            self._finalize(error)
        else:
            if is_polling:
                self._loop.remove_writer(self._socket.fileno())

    def _fail_unsent(self, _: object = None) -> None:
        while self._unsent:
            if not (written := self._unsent.popleft()[2]).done():
                written.set_exception(ConnectionResetError("the connection to the bus has ended"))

    async def _authenticate(self) -> None:
        library: Any = super()
        await library._authenticate()
        # The library adds its reader next. Replace that reader before the loop polls the socket.
        self._loop.call_soon(self._replace_reader)

    def _replace_reader(self) -> None:
        if not self.ended.done():
            frames = _Frames(self._socket, lambda call: self.on_oversized(call))
            self._loop.add_reader(self._socket.fileno(), self._read, frames)

    def _read(self, frames: _Frames) -> None:
        try:
            for message in frames.read():
                self._receive(message)
        except Exception as error:  # noqa: BLE001 (a decoder's error ends the connection, not the agent)
            self._finalize(error)

    def _receive(self, message: Message) -> None:
        self._process_message(message)

    async def _auth_readline(self) -> str:
        line = b""
        while not line.endswith(b"\r\n"):
            chunk = await self._loop.sock_recv(self._socket, 1024)
            if not chunk or len(line) > _AUTH_LINE_BYTES_MAX:
                raise ConnectionResetError("the bus closed the connection during authentication")
            line += chunk
        return line[:-2].decode()

    def close(self) -> None:
        """Close the socket now, in whatever state it is; the library leaves that to garbage collection."""
        # dbus-fast 5 has no socket before connect() or after a failed connect(). If the library has closed
        # the socket, the descriptor's number may already belong to another socket.
        if self._sock is not None and self._sock.fileno() >= 0:
            self._loop.remove_reader(self._socket.fileno())
            self._loop.remove_writer(self._socket.fileno())
            with contextlib.suppress(OSError):
                self._sock.shutdown(socket.SHUT_RDWR)
        self._close_socket()
        self.ended.cancel()

    def _close_socket(self) -> None:
        if self._sock is not None:
            assert self._stream is not None
            with contextlib.suppress(OSError):
                self._stream.close()
            self._sock.close()


class PeerConnection(Connection):
    """A connection to a server that is no message bus."""

    _is_named = False

    async def _authenticate(self) -> None:
        # With BEGIN, as sd-bus sends it. The first message then cannot arrive in the same read as that line.
        uid = str(os.getuid()).encode().hex()
        await self._loop.sock_sendall(self._socket, f"\0AUTH EXTERNAL {uid}\r\nBEGIN\r\n".encode())
        line = b""
        while not line.endswith(b"\r\n"):  # byte by byte, because a signal may follow
            byte = await self._loop.sock_recv(self._socket, 1)
            if not byte or len(line) > _AUTH_LINE_BYTES_MAX:
                raise ConnectionResetError("the peer closed the connection during authentication")
            line += byte
        if not line.startswith(b"OK"):
            raise AuthError("the peer refused the authentication")
        self._loop.call_soon(self._replace_reader)

    def _receive(self, message: Message) -> None:
        if message.message_type is MessageType.ERROR and not self._is_named:
            # The library insists on a unique name, and only a bus knows its call of Hello.
            self._is_named, message.message_type, message.body = True, MessageType.METHOD_RETURN, [":0.0"]
        self._process_message(message)


def _observe(future: asyncio.Future[None]) -> None:
    """Retrieve a future's exception, so that asyncio does not log it. The disconnect is reported instead."""
    if not future.cancelled():
        future.exception()


def plain(value: Any) -> Any:
    """Strip every Variant from a message body, however deep. A struct becomes a list."""
    if isinstance(value, Variant):
        return plain(value.value)
    if isinstance(value, list | tuple):  # dbus-fast 5 delivers a struct as a tuple
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    return value
