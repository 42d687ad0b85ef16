# SPDX-License-Identifier: LGPL-2.1-or-later
"""The TLS streams between group daemons. Of each pair, the daemon with the greater id connects.

A stream uses one link at a time, because bulk traffic on all links would leave the agents no idle link. A
silent stream is replaced by a stream on the next link, and the core repeats what was lost.

Each daemon has a key of its own, because the node's key would let it act as the agent.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Final, cast

from synod.base.codec import MalformedError
from synod.base.usec import Usec
from synod.groups.core.machine import Connected, Received, Send
from synod.groups.core.messages import MESSAGES, Message
from synod.loop.tasks import reported, spawn
from synod.net import sockets
from synod.net.authority import create_key, create_self_signed
from synod.net.frames import FrameDecoder, encode_frame
from synod.net.tls import SERVER_NAME, pinned_context

SILENT_SEC: Final = 0.75
"""After three missed heartbeats the next link is tried. The old stream is used until there is a new one."""
CONNECT_SEC: Final = 0.4
"""The timeout of TCP's handshake, so that three dead links are tried before a daemon is suspected."""
HANDSHAKE_SEC: Final = 2.0
"""The timeout of the TLS handshake and the hello."""
RETRY_SEC: Final = 0.1
"""The pause between attempts. The first may fail because the peer has not seen the certificate yet."""
HANDSHAKES_MAX: Final = 64
"""The most unauthenticated connections. A further connection replaces the oldest."""

_HELLO_KIND, _MESSAGE_KIND = 1, 2
_HELLO: Final = encode_frame(_HELLO_KIND, bytes(10_000))
"""Longer than a segment. A link that loses full segments would pass heartbeats and stall all batches."""
_LOWER_EFFORT: Final = 1 << 2
"""The DSCP of RFC 8622, as a traffic class."""
_PRIORITY_BULK: Final = 2
"""TC_PRIO_BULK, the last band of tc-prio(8)."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Peer:
    """Another daemon: its certificate in DER, its IP address on each link, and its port."""

    certificate: bytes
    addresses: tuple[str, ...]
    port: int


class _Stream(asyncio.Protocol):
    """A connection. It counts as a stream once the peer's hello has arrived."""

    def __init__(self, adopt: Callable[["_Stream"], int | None], feed: Callable[[Received], None]) -> None:
        self._adopt, self._feed = adopt, feed
        self._decoder = FrameDecoder()
        self._peer: int | None = None
        self._loop = asyncio.get_running_loop()
        self.transport: asyncio.Transport | None = None
        self.certificate = b""
        self.heard = self._loop.time()
        self.settled = asyncio.Event()
        """Set at the hello, or at the end of the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        self.transport.write(_HELLO)

    def connection_lost(self, _: Exception | None) -> None:
        self.transport = None
        self.settled.set()

    def close(self) -> None:
        if self.transport is not None:
            self.transport.abort()
        self.connection_lost(None)

    def data_received(self, data: bytes) -> None:
        if self.transport is None:
            return
        self.heard = self._loop.time()
        try:
            frames = self._decoder.feed(data)
            values = [MESSAGES.decode(frame.payload) for frame in frames if frame.kind == _MESSAGE_KIND]
        except MalformedError as error:
            _logger.warning("Closing a stream with an invalid message: %s", error)
            self.close()
            return
        with reported():
            if frames and not self.settled.is_set():
                self.settled.set()
                self._peer = self._adopt(self)
            if self._peer is not None:
                self._feed(Received(self._peer, tuple(one for one in values if isinstance(one, Message))))


class Streams:
    """Keeps a stream to each peer. The key exists only in this object."""

    def __init__(self, listener: socket.socket, feed: Callable[[Connected | Received], None]) -> None:
        """Accept connections on ``listener``, which close() closes."""
        self._feed, self._listener = feed, listener
        self._key = create_key()
        self.certificate = create_self_signed(self._key)
        self._peers: Mapping[int, Peer] = {}
        self._streams: dict[int, _Stream] = {}
        self._dialers: dict[int, asyncio.Task[None]] = {}
        self._handshakes: list[asyncio.Task[None]] = []
        self._server = pinned_context(ssl.PROTOCOL_TLS_SERVER, self._key, self.certificate, ())
        self._loop = asyncio.get_running_loop()
        listener.setblocking(False)
        self._loop.add_reader(listener, self._accept)

    def set_peers(self, me: int, peers: Mapping[int, Peer]) -> None:
        """Keep streams to exactly these daemons, by id."""
        if peers == self._peers:
            return
        self._peers = peers
        trusted = [peer.certificate for peer in peers.values()]
        self._server = pinned_context(ssl.PROTOCOL_TLS_SERVER, self._key, self.certificate, trusted)
        for gone in [one for one in self._streams if one not in peers]:
            self._streams.pop(gone).close()
        for gone in [one for one in self._dialers if one not in peers]:
            self._dialers.pop(gone).cancel()
        for new in [one for one in peers if one < me and one not in self._dialers]:
            self._dialers[new] = spawn(self._dial(new))

    def send(self, effect: Send) -> None:
        """Send a message. The core's window bounds the buffered bytes."""
        frame = encode_frame(_MESSAGE_KIND, MESSAGES.encode(effect.message))
        for stream in map(self._streams.get, effect.peers):
            if stream is not None and stream.transport is not None:
                stream.transport.write(frame)

    def close(self) -> None:
        """Close all streams, and accept no more."""
        self._loop.remove_reader(self._listener)
        self._listener.close()
        self.set_peers(0, {})
        for task in self._handshakes:
            task.cancel()

    def _adopt(self, stream: _Stream) -> int | None:
        for number, peer in self._peers.items():
            if peer.certificate == stream.certificate:
                if number in self._streams:
                    self._streams[number].close()
                self._streams[number] = stream
                self._feed(Connected(number))
                return number
        stream.close()
        return None

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            connection, _ = self._listener.accept()
            self._handshakes = [task for task in self._handshakes if not task.done()]
            if len(self._handshakes) >= HANDSHAKES_MAX:
                self._handshakes.pop(0).cancel()
            self._handshakes.append(spawn(self._shake_hands(connection, self._server)))

    async def _dial(self, number: int) -> None:
        trusted = [self._peers[number].certificate]
        context = pinned_context(ssl.PROTOCOL_TLS_CLIENT, self._key, self.certificate, trusted)
        for attempt in count():
            peer = self._peers[number]
            address = peer.addresses[attempt % len(peer.addresses)]
            with contextlib.suppress(OSError):
                async with asyncio.timeout(CONNECT_SEC):
                    connection = await sockets.connect(
                        address, peer.port, Usec(0), segment_bytes=sockets.BULK_SEGMENT_BYTES
                    )
                await self._shake_hands(connection, context)
            await asyncio.sleep(RETRY_SEC)
            while (seconds := self._seconds_until_silent(number)) > 0:  # noqa: ASYNC110 (a moving deadline)
                await asyncio.sleep(seconds)

    def _seconds_until_silent(self, number: int) -> float:
        stream = self._streams.get(number)
        return stream.heard + SILENT_SEC - self._loop.time() if stream is not None else 0

    async def _shake_hands(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        stream = _Stream(self._adopt, self._feed)
        try:
            _configure(connection)
            async with asyncio.timeout(HANDSHAKE_SEC):
                if context.protocol == ssl.PROTOCOL_TLS_SERVER:
                    await self._loop.connect_accepted_socket(lambda: stream, connection, ssl=context)
                else:
                    await self._loop.create_connection(
                        lambda: stream, sock=connection, ssl=context, server_hostname=SERVER_NAME
                    )
                await stream.settled.wait()
        except OSError as error:
            _logger.debug("A handshake failed: %s", sockets.explain(error))
        finally:
            if not stream.settled.is_set():
                stream.close()


def _configure(connection: socket.socket) -> None:
    """Send without delay, but after the agents' packets wherever the network has priorities."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if connection.family == socket.AF_INET6:
        connection.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_TCLASS, _LOWER_EFFORT)
    connection.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, _LOWER_EFFORT)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, _PRIORITY_BULK)  # IP_TOS resets it
