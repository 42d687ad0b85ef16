# SPDX-License-Identifier: LGPL-2.1-or-later
"""Imports the asynchronous D-Bus library: dbus-fast, or its predecessor dbus-next as a fallback.

Both offer the same low-level names, and other modules use only those that are re-exported here.
``SYNOD_DBUS=next`` selects dbus-next, for tests. In measurements, dbus-next needs ten times the CPU time for
signals. Neither library fails a call that is made after a disconnect (see bus.py).
"""

import asyncio
import contextlib
import os
import socket
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dbus_fast import BusType, Message, MessageFlag, MessageType, Variant
    from dbus_fast.aio.message_bus import MessageBus
    from dbus_fast.errors import AuthError, InvalidAddressError
elif os.environ.get("SYNOD_DBUS") == "next":
    from dbus_next import BusType, Message, MessageFlag, MessageType, Variant
    from dbus_next.aio import MessageBus
    from dbus_next.errors import AuthError, InvalidAddressError
else:
    try:
        from dbus_fast import BusType, Message, MessageFlag, MessageType, Variant
        from dbus_fast.aio import MessageBus
        from dbus_fast.errors import AuthError, InvalidAddressError
    except ModuleNotFoundError:
        from dbus_next import BusType, Message, MessageFlag, MessageType, Variant
        from dbus_next.aio import MessageBus
        from dbus_next.errors import AuthError, InvalidAddressError

__all__ = [
    "AuthError",
    "BusType",
    "Connection",
    "InvalidAddressError",
    "Message",
    "MessageFlag",
    "MessageType",
    "Variant",
    "plain",
]

_AUTH_LINE_BYTES_MAX = 4096


class Connection(MessageBus):
    """A message bus connection that detects when the bus closes it during authentication.

    Both libraries read the handshake until a line ends, and treat end-of-file as "no data yet". They then
    spin without yielding, which blocks the whole event loop. dbus-daemon closes a connection immediately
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

    def send(self, msg: Message) -> Any:
        """Send a message; return a future that completes when the write has succeeded or failed."""
        msg.serial = msg.serial or self.next_serial()
        written = self._loop.create_future()
        written.add_done_callback(_observe)
        if self.ended.done():
            written.set_exception(ConnectionResetError("the connection to the bus has ended"))
            return written
        # Not the library's send(): when a write fails, dbus-fast 5 sets the error on the future, closes the
        # socket, and then raises OSError for the closed descriptor instead of returning the future.
        with contextlib.suppress(OSError):
            self._writer.schedule_write(msg, written)
        return written

    async def _auth_readline(self) -> str:
        line = b""
        while not line.endswith(b"\r\n"):
            chunk = await self._loop.sock_recv(self._sock, 1024)
            if not chunk or len(line) > _AUTH_LINE_BYTES_MAX:
                raise ConnectionResetError("the bus closed the connection during authentication")
            line += chunk
        return line[:-2].decode()

    def close(self) -> None:
        """Close the socket now, in whatever state it is; the libraries leave that to garbage collection."""
        # dbus-fast 5 has no socket before connect() or after a failed connect(). If the library has closed
        # the socket, the descriptor's number may already belong to another socket.
        if self._sock is not None and self._sock.fileno() >= 0:
            self._loop.remove_reader(self._fd)
            self._loop.remove_writer(self._fd)
            with contextlib.suppress(OSError):
                self._sock.shutdown(socket.SHUT_RDWR)
        self._close_socket()
        self.ended.cancel()

    def _close_socket(self) -> None:
        if self._sock is not None:
            with contextlib.suppress(OSError):
                self._stream.close()
            self._sock.close()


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
