# SPDX-License-Identifier: LGPL-2.1-or-later
"""A minimal client that puts keys into etcd, with unary gRPC calls over one HTTP/2 connection.

It is built for speed, so that the benchmark measures etcd and not its client: its throughput is slightly
above that of Go's clientv3, and well above grpc.aio's. Headers are sent once, and then referenced by their
index in the table of RFC 7541. A call has succeeded if its response contains a message; the response to a
failed call has only headers. RFC 9113 describes the frames, and gRPC's PROTOCOL-HTTP2.md their contents.
"""

import asyncio
import ssl
import struct
from typing import Final, cast

_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GOAWAY, _WINDOW = 0, 1, 3, 4, 6, 7, 8
_END_STREAM, _ACK, _END_HEADERS = 0x1, 0x1, 0x4
_HEADER_TABLE_SIZE, _INITIAL_WINDOW_SIZE = 1, 4
_WINDOW_MAX: Final = (1 << 31) - 1
_WINDOW_DEFAULT: Final = (1 << 16) - 1
_FRAME: Final = struct.Struct(">HBBBI")  # length in 16 + 8 bits, kind, flags, stream
_FRAME_BYTES: Final = 9
_PATH: Final = b"/etcdserverpb.KV/Put"


class CallError(Exception):
    """The call did not succeed, or nobody knows."""


class EtcdClient(asyncio.Protocol):
    """One connection."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport
        self._buffer = b""
        self._stream = -1
        self._calls: dict[int, asyncio.Future[None]] = {}
        self._headers = _first_headers()
        self._queue: list[bytes] = []

    @classmethod
    async def connect(cls, host: str, port: int, context: ssl.SSLContext) -> "EtcdClient":
        """Connect; raise OSError."""
        context.set_alpn_protocols(["h2"])
        loop = asyncio.get_running_loop()
        _, client = await loop.create_connection(cls, host, port, ssl=context, server_hostname=host)
        return client

    async def put(self, key: bytes, value: bytes) -> None:
        """Put a key; raise CallError."""
        self._stream += 2
        stream, call = self._stream, asyncio.get_running_loop().create_future()
        self._calls[stream] = call
        message = b"\x0a" + _length(len(key)) + key + b"\x12" + _length(len(value)) + value
        body = b"\0" + len(message).to_bytes(4, "big") + message
        if not self._queue:
            asyncio.get_running_loop().call_soon(self._flush)
        self._queue += (
            _frame(_HEADERS, _END_HEADERS, stream, self._headers),
            _frame(_DATA, _END_STREAM, stream, body),
        )
        self._headers = _LATER_HEADERS
        try:
            await call
        finally:
            self._calls.pop(stream, None)

    def close(self) -> None:
        """Hang up."""
        self._transport.abort()

    def _flush(self) -> None:
        queue, self._queue = self._queue, []
        self._transport.write(b"".join(queue))

    # What the transport tells

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the preface."""
        self._transport = cast(asyncio.Transport, transport)
        settings = struct.pack(">HIHI", _HEADER_TABLE_SIZE, 0, _INITIAL_WINDOW_SIZE, _WINDOW_MAX)
        window = (_WINDOW_MAX - _WINDOW_DEFAULT).to_bytes(4, "big")
        self._transport.write(_PREFACE + _frame(_SETTINGS, 0, 0, settings) + _frame(_WINDOW, 0, 0, window))

    def data_received(self, data: bytes) -> None:
        """Cut what arrives into frames."""
        buffer, offset = self._buffer + data, 0
        while len(buffer) - offset >= _FRAME_BYTES:
            high, low, kind, flags, stream = _FRAME.unpack_from(buffer, offset)
            end = offset + _FRAME_BYTES + (high << 8 | low)
            if end > len(buffer):
                break
            self._take(kind, flags, stream, buffer[offset + _FRAME_BYTES : end])
            offset = end
        self._buffer = buffer[offset:]

    def connection_lost(self, exc: Exception | None) -> None:
        """Let everything under way fail."""
        for call in self._calls.values():
            if not call.done():
                call.set_exception(CallError("the connection is gone"))

    def _take(self, kind: int, flags: int, stream: int, body: bytes) -> None:
        if kind == _DATA and stream in self._calls:
            call = self._calls.pop(stream)
            if not call.done():
                call.set_result(None)
        elif kind == _RESET or (kind == _HEADERS and flags & _END_STREAM):
            call_without_answer = self._calls.get(stream)
            if call_without_answer is not None and not call_without_answer.done():
                call_without_answer.set_exception(CallError("refused"))
        elif kind == _PING and not flags & _ACK:
            self._transport.write(_frame(_PING, _ACK, 0, body))
        elif kind == _SETTINGS and not flags & _ACK:
            self._transport.write(_frame(_SETTINGS, _ACK, 0, b""))
        elif kind == _GOAWAY:
            self._transport.abort()


def _frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    return _FRAME.pack(len(body) >> 8, len(body) & 0xFF, kind, flags, stream) + body


def _length(number: int) -> bytes:
    """Return a variable-length integer of Protocol Buffers."""
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80, number >> 7])


def _literal(text: bytes) -> bytes:
    return bytes([len(text)]) + text


def _first_headers() -> bytes:
    """Return the headers of a call, to be remembered by the server as 62 to 65 where they are not known."""
    return (
        b"\x83\x87"
        + b"\x44"
        + _literal(_PATH)
        + b"\x41"
        + _literal(b"etcd")
        + b"\x40"
        + _literal(b"te")
        + _literal(b"trailers")
        + b"\x5f"
        + _literal(b"application/grpc")
    )


_LATER_HEADERS: Final = b"\x83\x87" + bytes([0x80 | 65, 0x80 | 64, 0x80 | 63, 0x80 | 62])
