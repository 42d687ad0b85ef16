# SPDX-License-Identifier: LGPL-2.1-or-later
"""Streams to all peers: one connection for each pair of nodes, kept up while both are members.

This module decides which node connects, when it retries, and which connection is current. It does not
interpret messages.

Invariants:

- The node with the smaller name opens the connection, so there are never two to choose from. When the other
  node lacks a connection, it *knocks*: it connects, authenticates and disconnects, and is called back
  immediately. So a restarted node is connected after at most two handshakes.
- ``on_connected`` and ``on_lost`` alternate for each peer, and ``on_message`` comes only between them. A
  loss is reported immediately and exactly once, and all queued frames are lost with it. After
  ``on_connected``, both sides start without any state from earlier connections.
- Frames arrive in the order sent, or the connection is lost. A single frame is never dropped.
- A connection is confirmed when the first frame from the other side arrives. The handshake is not enough,
  because in TLS 1.3 the client finishes before the server has checked its certificate.
- A newer confirmed connection from the same peer replaces the older connection, which is at best half open.
- A copy of a peer's disk has the peer's certificate (docs/safety.md, 4.7). So the first frame, also of a
  knock, identifies the sender's process. A connection is refused while another process of the peer is heard.
  A connection from an address other than the peer's is refused until a knock at the peer's address has
  reached the same process, as it does if the peer has several addresses or a forwarded port.
- A peer gets a connection only if ``is_allowed`` accepts its name and certificate. ``set_peers`` checks all
  connections again.
"""

import asyncio
import contextlib
import math
import secrets
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, Protocol, cast

from synod.base.errors import PeerError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.authority import fingerprint
from synod.net.keys import TlsIdentity
from synod.net.link import HEARTBEAT, NEARLY, PROCESS_BYTES, PeerLink
from synod.net.server import Handler, StreamServer
from synod.net.settings import StreamSettings
from synod.net.sockets import connect_repeatedly, explain
from synod.net.tls import ALPN_PEER, SERVER_NAME, client_context, peer_of
from synod.tasks import spawn

HEARD_SEC: Final = 1.0
"""A process that was heard within this time counts as running. Longer than any heartbeat interval."""

IsAllowed = Callable[[NodeName, str], bool]
"""Whether the replicated state lists this node with a certificate of this fingerprint."""


class StreamEvents(Protocol):
    """The callbacks of a pool's owner. They run in the event loop, and must not block."""

    def on_connected(self, peer: NodeName) -> None:
        """Handle a new connection. Nothing carries over from earlier connections."""

    def on_message(self, peer: NodeName, kind: int, data: bytes) -> None:
        """Handle a message from a connected peer, in order. ``kind`` is 1 to 255."""

    def on_doubted(self, peer: NodeName) -> None:
        """Handle that a peer's kernel has stopped acknowledging data. If that lasts, on_lost follows."""

    def on_lost(self, peer: NodeName, reason: str) -> None:
        """Handle the loss of the connection to a peer."""

    def on_refused(self, address: str, reason: str) -> None:
        """Handle a refused connection. Any host can cause this, so limit the rate of logging."""

    def on_copy(self, node: NodeName, address: str) -> None:
        """Handle proof that a second machine, at ``address``, runs as a peer or as this node."""

    def on_displaced(self) -> None:
        """Handle proof that this machine is a copy: another machine runs as this node at its address."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerAddress:
    """Where a peer listens."""

    host: str
    port: int


class StreamPool:
    """All streams of one node."""

    def __init__(
        self,
        identity: TlsIdentity,
        events: StreamEvents,
        is_allowed: IsAllowed,
        settings: StreamSettings | None = None,
        serve_join: Handler | None = None,
    ) -> None:
        """Prepare the pool, without I/O. Raise PeerError if the identity is invalid."""
        self.node = identity.node
        self.settings = settings or StreamSettings()
        self.heartbeat_usec = self.settings.heartbeat_usec
        """May be changed while streams are up. Both ends of each stream should use the same value."""
        self.server = StreamServer(identity, self, self.settings, serve_join)
        self._events = events
        self._is_allowed = is_allowed
        self._authority_pem = identity.authority_pem
        self._context = client_context(identity)
        self._links: dict[NodeName, PeerLink] = {}
        self._unconfirmed: list[PeerLink] = []
        self._dialers: dict[NodeName, _Dialer] = {}
        self._own_fingerprint = fingerprint(identity.certificate_pem)
        self.process = secrets.token_bytes(PROCESS_BYTES)
        self._answered: dict[NodeName, bytes] = {}
        """The process that last answered a knock at each node's address."""
        self._newcomers: dict[NodeName, tuple[bytes, float]] = {}
        """For each peer, the last process other than the connected process, and when it first connected."""
        self._own_check: asyncio.Task[None] | None = None
        self._checking: asyncio.Handle | None = None
        self._may_check_at = math.inf
        """From this time on, an incoming message runs the next check early, which saves a wakeup."""

    def start(self, address: str, port: int, bound: socket.socket | None = None) -> None:
        """Listen as StreamServer.start() does, and start the heartbeats. Port 0 selects a free port."""
        self.server.start(address, port, bound)
        self._check()

    def check_own_address(self, address: PeerAddress) -> None:
        """Knock at this node's own address until a process answers. If it is another, call on_displaced."""
        if self._own_check is not None:
            self._own_check.cancel()
        self._own_check = spawn(self._knock_at_own(address))

    async def _knock_at_own(self, address: PeerAddress) -> None:
        while self.node not in self._answered:
            with contextlib.suppress(OSError, PeerError):  # the network may not be up yet
                await self.dial(self.node, address, self.settings.dial_usec)
            await asyncio.sleep(self.settings.backoff_usec_max / USEC_PER_SEC)

    async def stop(self) -> None:
        """Close all streams without reporting losses. Queued frames are sent if the peer reads soon."""
        if self._own_check is not None:
            self._own_check.cancel()
        if self._checking is not None:
            self._checking.cancel()
        dialers, self._dialers = list(self._dialers.values()), {}
        links, self._links = list(self._links.values()), {}
        unconfirmed, self._unconfirmed = self._unconfirmed, []
        for link in (*links, *unconfirmed):
            link.close_when_sent()
        await asyncio.gather(*(dialer.stop() for dialer in dialers))
        await self.server.stop()

    def set_peers(self, peers: Mapping[NodeName, PeerAddress]) -> None:
        """Connect to exactly these peers from now on, except for this node itself.

        Closes the connections of peers that are no longer listed, and of peers that ``is_allowed`` now
        refuses. A peer that connected before it was ever listed keeps its connection.
        """
        wanted = {name: address for name, address in peers.items() if name != self.node}
        self.server.admission.set_known(address.host for address in wanted.values())
        for name, dialer in list(self._dialers.items()):
            if wanted.get(name) != dialer.address:
                del self._dialers[name]
                self._answered.pop(name, None)
                dialer.cancel()
            if name not in wanted and name in self._links:
                self._links[name].close("the node is no longer a peer")
        for name, address in wanted.items():
            if name not in self._dialers:
                self._dialers[name] = _Dialer(self, name, address)
        for link in (*self._links.values(), *self._unconfirmed):
            if not self._is_member(link.peer, link.certificate_fingerprint):
                link.close("the node is no longer a member")

    def replace_identity(self, identity: TlsIdentity) -> None:
        """Use a renewed certificate for new connections. Raise PeerError if the identity is invalid."""
        self._context = client_context(identity)
        self._own_fingerprint = fingerprint(identity.certificate_pem)
        self.server.replace_identity(identity)

    def send(self, peer: NodeName, kind: int, data: bytes) -> bool:
        """Queue a message of kind 1 to 255, and return whether the peer is connected.

        Never blocks. True does not guarantee delivery, because the connection may still be lost. A full
        queue resets the connection (see PeerLink.send), and ``on_lost`` is called before False is returned.
        Raises TooLargeError if the message exceeds the frame limit.
        """
        assert kind != HEARTBEAT
        link = self._links.get(peer)
        return link is not None and link.send(kind, data)

    @property
    def connected(self) -> tuple[NodeName, ...]:
        """The peers that have a confirmed connection, sorted by name."""
        return tuple(sorted(self._links))

    def heard(self, peer: NodeName) -> float | None:
        """Return the loop time at which data last arrived from a peer, or None if it is not connected."""
        link = self._links.get(peer)
        return None if link is None else link.heard

    def process_of(self, peer: NodeName) -> bytes:
        """Return the id of a peer's connected process, or b"" if the peer is not connected."""
        link = self._links.get(peer)
        return b"" if link is None else link.process

    def problem(self, peer: NodeName) -> str | None:
        """Return why a peer of ``set_peers`` is not connected, as a message; None if it is connected."""
        dialer = self._dialers.get(peer)
        return None if dialer is None or peer in self._links else dialer.problem

    # Callbacks of the links, the server and the dialers

    def accept_peer(
        self, peer: NodeName, certificate_fingerprint: str, transport: asyncio.Transport
    ) -> asyncio.Protocol:
        """Accept the connection or the knock of an authenticated peer. Raise PeerError to refuse it."""
        if not self._is_member(peer, certificate_fingerprint):
            raise PeerError(f"'{peer}' with this certificate is not a member")
        return self._open(peer, certificate_fingerprint, transport, is_outgoing=False)

    def _is_member(self, name: NodeName, certificate_fingerprint: str) -> bool:
        if name == self.node:
            return certificate_fingerprint == self._own_fingerprint
        return self._is_allowed(name, certificate_fingerprint)

    def _is_knock(self, link: PeerLink) -> bool:
        return link.peer == self.node or link.is_outgoing == (link.peer < self.node)

    def refused(self, address: str, reason: str) -> None:
        """Report a refused connection to the owner."""
        self._events.on_refused(address, reason)

    def link_confirmed(self, link: PeerLink) -> None:
        """Make the link the current connection to its peer, unless it is a knock or comes from a copy."""
        self._unconfirmed.remove(link)
        if self._is_knock(link):
            self._finish_knock(link)
            return
        if not link.is_outgoing:
            if self._is_taken(link) or not self._is_at_its_address(link):
                link.close(f"the machine at {link.address} may be a copy of '{link.peer}'")
                return
            link.send(HEARTBEAT, self.process)
        older = self._links.get(link.peer)
        if older is not None:
            older.close("replaced by a newer connection")
        self._links[link.peer] = link
        self._events.on_connected(link.peer)

    def _finish_knock(self, link: PeerLink) -> None:
        is_copy = link.peer == self.node and link.process != self.process
        if link.is_outgoing:
            self._answered[link.peer] = link.process
        else:
            link.send(HEARTBEAT, self.process)
        link.close_when_sent()
        if is_copy and link.is_outgoing:
            self._events.on_displaced()
        elif is_copy:
            self._events.on_copy(self.node, link.address)
        elif not link.is_outgoing and link.peer in self._dialers:
            self._is_taken(link)
            self._dialers[link.peer].call_now()

    def _is_taken(self, link: PeerLink) -> bool:
        """Return whether another process of the link's peer is connected, and may still be running.

        That process may have just died. So a copy is reported only if it is heard after the newcomer.
        """
        current = self._links.get(link.peer)
        if current is None or current.process == link.process:
            return False
        process, since = self._newcomers.get(link.peer, (None, 0.0))
        if process != link.process:
            self._newcomers[link.peer] = link.process, link.heard
        elif current.heard > since + HEARD_SEC:
            self._events.on_copy(link.peer, link.address)
        return link.heard - current.heard < HEARD_SEC

    def _is_at_its_address(self, link: PeerLink) -> bool:
        """Return whether the link comes from the machine at the peer's address. If unknown, knock there."""
        dialer = self._dialers.get(link.peer)
        if dialer is None or link.address == dialer.address.host:
            return True
        if self._answered.get(link.peer) != link.process:
            dialer.call_now()
            return False
        return True

    def link_received(self, link: PeerLink, kind: int, data: bytes) -> None:
        """Pass on a message."""
        if link.heard >= self._may_check_at and self._checking is not None:
            self._checking.cancel()
            self._checking, self._may_check_at = asyncio.get_running_loop().call_soon(self._check), math.inf
        self._events.on_message(link.peer, kind, data)

    def link_doubted(self, link: PeerLink) -> None:
        """Report a doubted peer to the owner, if the link is its current connection."""
        if self._links.get(link.peer) is link:
            self._events.on_doubted(link.peer)

    def link_closed(self, link: PeerLink, reason: str) -> None:
        """Report the loss once, and begin to reconnect."""
        dialer = self._dialers.get(link.peer)
        if dialer is not None and not self._is_knock(link):
            dialer.lost(reason, was_confirmed=link.is_confirmed)
        if link in self._unconfirmed:
            self._unconfirmed.remove(link)
        elif self._links.get(link.peer) is link:
            del self._links[link.peer]
            self._events.on_lost(link.peer, reason)

    def is_connected(self, peer: NodeName) -> bool:
        """Return whether there is a connection, also one that is not confirmed yet."""
        return peer in self._links or any(
            link.peer == peer and not self._is_knock(link) for link in self._unconfirmed
        )

    async def dial(self, peer: NodeName, address: PeerAddress, redial_usec: Usec) -> None:
        """Connect once, or knock if the peer must connect. Raise OSError or PeerError on failure.

        An unanswered SYN is followed by another after ``redial_usec``.
        """
        user_timeout = self.settings.user_timeout_usec
        async with asyncio.timeout(self.settings.dial_usec / USEC_PER_SEC):
            connection = await connect_repeatedly(address.host, address.port, user_timeout, redial_usec)
            outbound = _Outbound(self, peer)
            await asyncio.get_running_loop().create_connection(
                lambda: outbound,
                sock=connection,
                ssl=self._context,
                server_hostname=SERVER_NAME,
                ssl_handshake_timeout=self.settings.dial_usec / USEC_PER_SEC,
                ssl_shutdown_timeout=1.0,
            )
            if outbound.refusal is not None:
                raise PeerError(outbound.refusal)

    def take(self, peer: NodeName, transport: asyncio.Transport) -> asyncio.Protocol:
        """Authenticate the server of an outgoing connection. Raise PeerError unless it is ``peer``."""
        stream = transport.get_extra_info("ssl_object")
        if stream.selected_alpn_protocol() != ALPN_PEER:
            raise PeerError("the peer does not use Synod's protocol")
        name, certificate_fingerprint = peer_of(stream, self._authority_pem)
        if name != peer:
            raise PeerError(f"the peer is '{name}', expected '{peer}'")
        if not self._is_member(name, certificate_fingerprint):
            raise PeerError(f"'{name}' with this certificate is not a member")
        return self._open(peer, certificate_fingerprint, transport, is_outgoing=True)

    def _open(
        self, peer: NodeName, certificate: str, transport: asyncio.Transport, *, is_outgoing: bool
    ) -> PeerLink:
        link = PeerLink(peer, certificate, transport, self, self.settings, is_outgoing=is_outgoing)
        for other in tuple(self._unconfirmed):
            if (other.peer, other.address, other.is_outgoing) == (peer, link.address, is_outgoing):
                other.close("replaced by a newer connection")
        self._unconfirmed.append(link)
        if is_outgoing:  # the server replies only if it accepts this process
            link.send(HEARTBEAT, self.process)
        return link

    def _check(self) -> None:
        """Check all streams, and schedule the next check. A new stream needs no check before that."""
        loop, settings = asyncio.get_running_loop(), self.settings
        now, interval = loop.time(), self.heartbeat_usec / USEC_PER_SEC
        wanted = now + interval
        try:
            for link in (*self._links.values(), *self._unconfirmed):
                wanted = min(wanted, link.check(self.heartbeat_usec))
        finally:
            soonest = loop.time() + settings.check_usec / USEC_PER_SEC
            self._checking = loop.call_at(max(soonest, wanted), self._check)
            # Count back from the next check. Counted from this check, the messages that make a heartbeat
            # unnecessary would always arrive slightly too early. Frequent checks are never run early.
            self._may_check_at = max(wanted - (1 - NEARLY) * interval, now + NEARLY * interval / 2)


class _Outbound(asyncio.Protocol):
    """The temporary protocol of an outgoing connection, until the handshake identifies the server."""

    def __init__(self, pool: StreamPool, peer: NodeName) -> None:
        self.refusal: str | None = None
        self._pool = pool
        self._peer = peer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        stream = cast(asyncio.Transport, transport)  # uvloop's transport is not a subclass
        try:
            link = self._pool.take(self._peer, stream)
        except PeerError as error:
            self.refusal = str(error)
            stream.abort()
            return
        stream.set_protocol(link)


class _Dialer:
    """Keeps connecting to a peer, or knocking, while there is no connection."""

    def __init__(self, pool: StreamPool, peer: NodeName, address: PeerAddress) -> None:
        self.address = address
        self.problem = "not tried yet"
        self._pool = pool
        self._peer = peer
        self._knocked = asyncio.Event()
        self._closed = asyncio.Event()
        self._was_confirmed = False
        self._fast_redial_until = -math.inf
        self._task = spawn(self._run())

    def call_now(self) -> None:
        """Skip the backoff, because the peer has knocked. The peer's own backoff limits the rate."""
        self._knocked.set()

    def lost(self, reason: str, *, was_confirmed: bool) -> None:
        """Record that a connection to the peer has ended."""
        self.problem = reason
        self._was_confirmed = was_confirmed
        if was_confirmed:
            span = self._pool.settings.fast_redial_usec / USEC_PER_SEC
            self._fast_redial_until = asyncio.get_running_loop().time() + span
        self._closed.set()

    @property
    def _redials_fast(self) -> bool:
        """Whether a stream was lost recently: the network may return at any moment, and leases are aging."""
        return asyncio.get_running_loop().time() < self._fast_redial_until

    def cancel(self) -> None:
        self._task.cancel()

    async def stop(self) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _run(self) -> None:
        shortest = self._pool.settings.backoff_usec_min / USEC_PER_SEC
        longest = self._pool.settings.backoff_usec_max / USEC_PER_SEC
        redial = self._pool.settings.redial_usec / USEC_PER_SEC
        delay = shortest
        if self._peer < self._pool.node:
            await self._wait(delay)  # the peer will probably connect without a knock
        while True:
            self._knocked.clear()
            if not self._pool.is_connected(self._peer):
                await self._attempt()
            if self._pool.is_connected(self._peer):
                self._closed.clear()
                await self._closed.wait()
                if self._was_confirmed:
                    delay = shortest
            await self._wait(min(delay, max(redial, shortest)) if self._redials_fast else delay)
            delay = min(2 * delay, longest)

    async def _wait(self, delay: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(delay * (1 - secrets.randbelow(500) / 1000)):
                await self._knocked.wait()

    async def _attempt(self) -> None:
        settings = self._pool.settings
        redial = settings.redial_usec if self._redials_fast else Usec(2 * settings.dial_usec)  # never
        try:
            await self._pool.dial(self._peer, self.address, redial)
        except TimeoutError:
            self.problem = f"no answer from {self.address.host} port {self.address.port}"
        except OSError as error:
            self.problem = f"{self.address.host} port {self.address.port}: {explain(error)}"
        except PeerError as error:
            self.problem = str(error)
        else:
            self.problem = "waiting for the peer to connect"
