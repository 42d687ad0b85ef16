# SPDX-License-Identifier: LGPL-2.1-or-later
"""One connection to an HTTP/1.1 server, one question at a time (RFC 9112).

Decides where an answer ends, and how long one may be. Refuses to know what is in it. Whatever goes wrong is
an OSError, and the connection is of no use any more. Python's http.client would do in a thread, which
nobody could call back; its reading of header fields is used here.
"""

import asyncio
import contextlib
import http.client
import io
import re
import socket
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from email.message import Message
from typing import Final, Self

LINE_BYTES_MAX: Final = 64 << 10
"""Largest head of an answer, and largest line between chunks."""

_STATUS = re.compile(rb"HTTP/1\.1 (\d{3})(?: [^\r]*)?\r\n")
_END: Final = b"\r\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """An answer as a whole."""

    status: int
    body: bytes


class HttpConnection:
    """Ask, read the answer to its end, ask again."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, head: str, bytes_max: int
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._head = head
        self._bytes_max = bytes_max
        self.is_reusable = True
        """Whether another question may follow."""

    @classmethod
    async def open(
        cls, connection: socket.socket, host: str, port: int, tls: ssl.SSLContext | None, *,
        fields: Mapping[str, str], bytes_max: int,
    ) -> Self:  # fmt: skip
        """Talk over a connected socket; raise OSError. Has no end of its own: the caller limits the time.

        ``fields`` go with every question; ``bytes_max`` limits one answer, or one line of an endless one.
        """
        reader, writer = await asyncio.open_connection(
            sock=connection, ssl=tls, server_hostname=host if tls is not None else None, limit=LINE_BYTES_MAX
        )
        place = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        head = "".join(f"{name}: {value}\r\n" for name, value in {"Host": place, **fields}.items())
        return cls(reader, writer, head, bytes_max)

    def close(self) -> None:
        """Hang up at once."""
        self.is_reusable = False
        self._writer.transport.abort()

    async def ask(self, path: str, body: bytes) -> Response:
        """Post a question and return the answer."""
        with self._broken():
            status, fields = await self._begin(path, body)
            chunks = [chunk async for chunk in self._chunks(fields)]
            self.is_reusable = fields.get("Connection", "").lower() != "close"
            return Response(status=status, body=b"".join(chunks))

    async def stream(self, path: str, body: bytes) -> AsyncGenerator[Response, None]:
        """Post a question and yield each line of the answer as it comes."""
        with self._broken():
            status, fields = await self._begin(path, body)
            rest = b""
            async for chunk in self._chunks(fields, is_endless=True):
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    yield Response(status=status, body=line)
                if len(rest) > self._bytes_max:
                    raise ConnectionAbortedError(f"a line has more than {self._bytes_max} bytes")

    @contextlib.contextmanager
    def _broken(self) -> Iterator[None]:
        """Tell of everything that is wrong with an answer in the same way."""
        self.is_reusable = False
        try:
            yield
        except asyncio.IncompleteReadError:
            raise ConnectionResetError("it hung up") from None
        except (asyncio.LimitOverrunError, http.client.HTTPException, ValueError) as error:
            raise ConnectionAbortedError(f"it does not speak HTTP/1.1 as expected: {error}") from None

    async def _begin(self, path: str, body: bytes) -> tuple[int, Message]:
        head = f"POST {path} HTTP/1.1\r\n{self._head}Content-Length: {len(body)}\r\n\r\n"
        self._writer.write(head.encode() + body)
        await self._writer.drain()
        answer = await self._reader.readuntil(_END + _END)
        match = _STATUS.match(answer)
        if match is None:
            raise ValueError("no status line")
        return int(match[1]), http.client.parse_headers(io.BytesIO(answer[match.end() :]))

    async def _chunks(self, fields: Message, *, is_endless: bool = False) -> AsyncIterator[bytes]:
        """Yield the body piece by piece; without an end to it only a single piece is limited."""
        if fields.get("Transfer-Encoding", "").lower() != "chunked":
            length = int(fields.get("Content-Length", "0"))
            yield await self._reader.readexactly(self._checked(length))
            return
        total = 0
        while size := int((await self._reader.readuntil(_END)).partition(b";")[0], 16):
            total = size if is_endless else total + size
            self._checked(total)
            yield await self._reader.readexactly(size)
            await self._reader.readexactly(len(_END))
        while await self._reader.readuntil(_END) != _END:
            pass

    def _checked(self, length: int) -> int:
        if not 0 <= length <= self._bytes_max:
            raise ValueError(f"{length} bytes, the limit is {self._bytes_max}")
        return length
