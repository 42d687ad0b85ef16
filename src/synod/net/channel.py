# SPDX-License-Identifier: LGPL-2.1-or-later
"""A channel: a TLS connection to an agent's port, on which the two ends exchange a few messages.

Four protocols use it. They stay apart, because each admits different peers and authenticates them itself:

- calls (agent/member/calls.py): members;
- inquiries (agent/member/inquiry.py): any node with a certificate of the cluster's authority;
- sites (agent/sites/wire.py): the nodes of other sites;
- joining (net/join.py): anyone who has a token.

Each message is one frame (net/frames.py). Unlike a stream, a channel does not reconnect.
"""

import asyncio
import socket
import ssl
from dataclasses import dataclass
from typing import Final, TypeVar

from synod.base.codec import Codec, MalformedError
from synod.base.errors import PeerError
from synod.net.frames import HEADER_BYTES, encode_frame, frame_length
from synod.net.sockets import plain_address
from synod.net.tls import SERVER_NAME

FRAME_KIND: Final = 1
"""The kind of every frame on a channel."""
QUEUE_BYTES_MAX: Final = 8 << 20
"""The most unsent bytes behind which a frame is still queued: the largest message of any protocol."""
FAILURES: Final = (OSError, EOFError, MalformedError, PeerError)
"""The errors that the network or the other end can cause. A timeout is an OSError."""

_MessageT = TypeVar("_MessageT")


@dataclass(frozen=True, slots=True, kw_only=True)
class Encoding:
    """The codecs of one end of a channel."""

    sent: Codec
    received: Codec
    frame_bytes_max: int
    """The largest frame that this end reads, including the byte for its kind."""

    def decode(self, kind: type[_MessageT], data: bytes) -> _MessageT:
        """Decode a received message that must be of one type. Raises MalformedError."""
        message = self.received.decode(data)
        if not isinstance(message, kind):
            raise MalformedError(f"expected {kind.__name__}, found {type(message).__name__}")
        return message


class Channel:
    """A TLS connection after its handshake. Its coroutines raise FAILURES, and have no timeouts."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, encoding: Encoding
    ) -> None:
        self.reader, self.writer = reader, writer
        self._encoding = encoding
        source = None if writer.is_closing() else writer.get_extra_info("peername")
        tls = source and writer.get_extra_info("ssl_object")
        self.certificate: bytes = (tls and tls.getpeercert(binary_form=True)) or b""
        """The other end's certificate in DER; empty if it has presented none, or has disconnected."""
        self.protocol: str = (tls and tls.selected_alpn_protocol()) or ""
        """The protocol that the ends have agreed on by ALPN (RFC 7301), if any."""
        self.address = plain_address(source[0]) if source else "-"
        """The other end's IP address; "-" if it has already disconnected."""

    @classmethod
    async def open(cls, connection: socket.socket, context: ssl.SSLContext, encoding: Encoding) -> "Channel":
        """Run the client's handshake on a connected socket. A failure closes the socket."""
        streams = await asyncio.open_connection(sock=connection, ssl=context, server_hostname=SERVER_NAME)
        return cls(*streams, encoding)

    def write(self, payload: bytes) -> None:
        """Queue a frame. Close the connection instead if the other end has stopped reading."""
        if self.writer.is_closing():
            return
        if self.writer.transport.get_write_buffer_size() > QUEUE_BYTES_MAX:
            self.close()
        else:
            self.writer.write(encode_frame(FRAME_KIND, payload))

    def send(self, message: object) -> None:
        """Queue a message. If the connection is closed, only the next receive() reports that."""
        self.write(self._encoding.sent.encode(message))

    async def send_last(self, message: object) -> None:
        """Send a message, and wait until the client has read it and disconnected."""
        self.send(message)
        await self.reader.read(1)

    async def receive(self, kind: type[_MessageT], frame_bytes_max: int | None = None) -> _MessageT:
        """Return the next message, which must be of this type. The limit defaults to the encoding's."""
        header = await self.reader.readexactly(HEADER_BYTES)
        length = frame_length(header, frame_bytes_max or self._encoding.frame_bytes_max)
        frame = await self.reader.readexactly(length)
        if frame[0] != FRAME_KIND:
            raise MalformedError(f"unexpected frame kind {frame[0]}")
        return self._encoding.decode(kind, frame[1:])

    def close(self) -> None:
        """Close the connection, and discard the queued frames."""
        self.writer.transport.abort()
