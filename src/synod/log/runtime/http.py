# SPDX-License-Identifier: LGPL-2.1-or-later
"""One connection to an HTTP/1.1 server, one request at a time; h11 writes and parses the messages.

This module adds the socket and the limits on size. Every failure is an OSError, after which the connection
cannot be used again.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Self

import h11

LINE_BYTES_MAX: Final = 64 << 10
"""The largest response header, and the largest line between chunks."""

_READ_BYTES: Final = 64 << 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """A complete response, or a line of a streamed response."""

    status: int
    body: bytes


class HttpConnection:
    """A connection that can be reused once a response has been read completely."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        fields: Mapping[str, str],
        bytes_max: int,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._fields = fields
        self._http = h11.Connection(h11.CLIENT, max_incomplete_event_size=LINE_BYTES_MAX)
        self._bytes_max = bytes_max
        self.is_reusable = True
        """Whether another request may be sent."""

    @classmethod
    async def open(
        cls,
        connection: socket.socket,
        host: str,
        port: int,
        tls: ssl.SSLContext | None,
        *,
        fields: Mapping[str, str],
        bytes_max: int,
    ) -> Self:
        """Use a connected socket, after a TLS handshake if ``tls`` is given. Raise OSError on failure.

        The caller must limit the time. ``fields`` are headers for every request. ``bytes_max`` limits a
        response, or a line of a streamed response.
        """
        reader, writer = await asyncio.open_connection(
            sock=connection, ssl=tls, server_hostname=host if tls is not None else None, limit=LINE_BYTES_MAX
        )
        place = f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode()}:{port}"
        return cls(reader, writer, {"Host": place, **fields}, bytes_max)

    def close(self) -> None:
        """Abort the connection."""
        self.is_reusable = False
        self._writer.transport.abort()

    async def ask(self, path: str, body: bytes) -> Response:
        """Send a POST request and return the response."""
        with self._broken():
            status, whole = await self._begin(path, body), bytearray()
            async for chunk in self._chunks():
                whole += chunk
                if len(whole) > self._bytes_max:
                    raise ConnectionAbortedError(f"a response has more than {self._bytes_max} bytes")
            if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
                self._http.start_next_cycle()
                self.is_reusable = True
            return Response(status=status, body=bytes(whole))

    async def stream(self, path: str, body: bytes) -> AsyncGenerator[Response, None]:
        """Send a POST request, and yield each line of the response as it arrives."""
        with self._broken():
            status, rest = await self._begin(path, body), b""
            async for chunk in self._chunks():
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    yield Response(status=status, body=line)
                if len(rest) > self._bytes_max:
                    raise ConnectionAbortedError(f"a line has more than {self._bytes_max} bytes")

    @contextlib.contextmanager
    def _broken(self) -> Iterator[None]:
        """Convert h11's protocol errors to OSError, and mark the connection as not reusable."""
        self.is_reusable = False
        try:
            yield
        except h11.ProtocolError as error:
            if self._http.trailing_data[1]:
                raise ConnectionResetError("the server closed the connection") from None
            raise ConnectionAbortedError(f"the response is not valid HTTP/1.1: {error}") from None

    async def _begin(self, path: str, body: bytes) -> int:
        """Send a request and return the status of its response."""
        fields = [*self._fields.items(), ("Content-Length", str(len(body)))]
        request = h11.Request(method="POST", target=path, headers=fields)
        events = (request, h11.Data(data=body), h11.EndOfMessage())
        self._writer.write(b"".join(self._http.send(event) or b"" for event in events))
        await self._writer.drain()
        while not isinstance(event := await self._next_event(), h11.Response):
            pass  # an interim response, 1xx
        return event.status_code

    async def _chunks(self) -> AsyncIterator[bytes]:
        """Yield the body in chunks."""
        while isinstance(event := await self._next_event(), h11.Data):
            yield event.data

    async def _next_event(self) -> object:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(await self._reader.read(_READ_BYTES))
        if isinstance(event, h11.ConnectionClosed):
            raise ConnectionResetError("the server closed the connection")
        return event
