# SPDX-License-Identifier: LGPL-2.1-or-later
"""The streams of a node: at most one to each member, kept up while either end wants it.

This module decides which node connects, and which stream is current. It does not interpret messages.

Invariants:

- A child opens the stream to its parent. In the mesh, the node with the smaller name opens the stream, so
  there are never two to choose from. When the other node lacks a connection, it *knocks*: it connects,
  authenticates and disconnects, and is called back immediately. If no call comes, it opens the stream
  itself: a child that accepts no connections must not be cut off by its promotion. If the two ends want
  different kinds, they get a PARENT stream.
- ``on_connected`` and ``on_lost`` alternate for each peer, and ``on_message`` comes only between them. A
  loss is reported immediately and exactly once, and all queued frames are lost with it. After
  ``on_connected``, both sides start without any state from earlier streams.
- A stream has a connection on each working link, and ends with its last connection (links/stream.py).
- Frames arrive in the order sent, or the stream is lost. A single frame is never dropped.
- A connection is confirmed when the hello of the other side arrives. The handshake is not enough, because in
  TLS 1.3 the client finishes before the server has checked its certificate.
- A newer stream from the same peer replaces the older stream, which is at best half open.
- A copy of a peer's disk has the peer's certificate (docs/safety.md, 4.7). So the hello identifies the
  sender's process. A connection is refused while another process of the peer is heard. A connection from an
  address other than the peer's is refused until the same process has answered at the peer's address, as it
  does if the peer has a forwarded port.
- A peer gets a connection only if ``is_allowed`` accepts its name and certificate. ``set_peer`` checks the
  peer's connections again.
"""

import asyncio
import secrets
import socket
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

from synod.base.errors import PeerError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.base.streams import StreamKind
from synod.base.usec import USEC_PER_SEC
from synod.loop.tasks import spawn
from synod.net.authority import fingerprint
from synod.net.frames import Frame, encode_frame
from synod.net.keys import TlsIdentity
from synod.net.links.connection import CONTROL, Connection
from synod.net.links.copies import CopyDetector
from synod.net.links.dialer import Dialer, dial
from synod.net.links.heartbeats import HeartbeatTimer
from synod.net.links.hello import PROCESS_BYTES, STREAM_ID_BYTES, Hello, Purpose
from synod.net.links.loss import Loss, LossKind
from synod.net.links.stream import Stream
from synod.net.server import Handler, StreamServer
from synod.net.settings import StreamSettings
from synod.net.tls import ALPN_PEER, client_context, peer_of

_UNWANTED: Final = "it is no longer needed"
KNOCKS_MAX: Final = 3
"""The knocks after which a node opens a MESH stream itself. With their backoff they take up to 0.4 s."""

IsAllowed = Callable[[NodeName, str], bool]
"""Whether the replicated state lists this node with a certificate of this fingerprint."""


class StreamEvents(Protocol):
    """The callbacks of a pool's owner. They run in the event loop, and must not block."""

    def on_connected(self, peer: NodeName) -> None:
        """Handle a new stream. Nothing carries over from earlier streams."""

    def on_message(self, peer: NodeName, kind: int, data: bytes) -> None:
        """Handle a message from a connected peer, in order. ``kind`` is 1 to 255."""

    def on_doubted(self, peer: NodeName) -> None:
        """Handle that a peer's kernel has stopped acknowledging data. If that lasts, on_lost follows."""

    def on_lost(self, peer: NodeName, loss: Loss) -> None:
        """Handle the loss of the stream to a peer."""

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
    more_hosts: tuple[str, ...] = ()

    @classmethod
    def of(cls, addresses: str, port: int) -> "PeerAddress":
        """Build the address from an address list (base/links.py) and a port."""
        host, *more = split_addresses(addresses)
        return cls(host=host, port=port, more_hosts=tuple(more))

    @property
    def hosts(self) -> tuple[str, ...]:
        """The peer's address on each link."""
        return (self.host, *self.more_hosts)


class StreamPool:
    """All streams of one node. Until set_wanted(), it wants a MESH stream to every peer."""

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
        self.heartbeats = HeartbeatTimer(self.settings.heartbeat_usec, self.settings.check_usec)
        """Its interval may be changed while streams are up. Both ends should use the same value."""
        self._idle_heartbeats = HeartbeatTimer(self.settings.idle_heartbeat_usec, self.settings.check_usec)
        self.server = StreamServer(identity, self, self.settings, serve_join)
        self._events = events
        self._is_allowed = is_allowed
        self._authority_pem = identity.authority_pem
        self._context = client_context(identity)
        self._own_fingerprint = fingerprint(identity.certificate_pem)
        self.process = secrets.token_bytes(PROCESS_BYTES)
        self.link_count = 1
        self._peers: dict[NodeName, PeerAddress] = {}
        self._mesh: Collection[NodeName] | None = None
        self._parents: Collection[NodeName] = ()
        self._is_idle = False
        self._streams: dict[NodeName, Stream] = {}
        self.last_arrivals: dict[NodeName, float] = {}
        """For each peer, the loop time of the last data on the stream that has ended last."""
        self._unconfirmed: dict[NodeName, list[Connection]] = {}
        self._dialers: dict[NodeName, list[Dialer]] = {}
        """For each wanted peer with a known address, the dialer of each link."""
        self._single_dials: dict[tuple[NodeName, int, Purpose], asyncio.Task[str]] = {}
        self._knocks: dict[tuple[NodeName, int], int] = {}
        """For each peer and link, the knocks that the peer has received since the last connection."""
        self._copies = CopyDetector(events.on_copy)
        self._own_checks: list[asyncio.Task[None]] = []

    def start(self, address: str, port: int, bound: socket.socket | None = None) -> None:
        """Listen as StreamServer.start() does. Port 0 selects a free port."""
        self.server.start(address, port, bound)

    def check_own_address(self, address: PeerAddress) -> None:
        """Connect to this node's addresses until a process answers. If it is another, call on_displaced."""
        for task in self._own_checks:
            task.cancel()
        self._own_checks = [spawn(self._identify_own(address, link)) for link in range(len(address.hosts))]

    async def _identify_own(self, address: PeerAddress, link: int) -> None:
        while self.node not in self._copies.answered:  # the network may not be up yet
            await self._dial(self.node, address, link, Purpose.IDENTIFY)
            await asyncio.sleep(self.settings.backoff_usec_max / USEC_PER_SEC)

    async def stop(self) -> None:
        """Close all streams without reporting losses. Queued frames are sent if the peer reads soon."""
        dialing = [dialer.task for dialers in self._dialers.values() for dialer in dialers]
        tasks = (*dialing, *self._own_checks, *self._single_dials.values())
        for task in tasks:
            task.cancel()
        connections = [one for peer in self._streams | self._unconfirmed for one in self._connections(peer)]
        self._dialers, self._streams = {}, {}
        for connection in connections:
            connection.close_when_sent("this node stops")
        await self.server.stop()
        await asyncio.gather(*tasks, return_exceptions=True)
        self.heartbeats.cancel()
        self._idle_heartbeats.cancel()

    def replace_identity(self, identity: TlsIdentity) -> None:
        """Use a renewed certificate for new connections. Raise PeerError if the identity is invalid."""
        self._context = client_context(identity)
        self._own_fingerprint = fingerprint(identity.certificate_pem)
        self.server.replace_identity(identity)

    # The members, and the wanted streams

    def set_peers(self, peers: Mapping[NodeName, PeerAddress]) -> None:
        """Call set_peer() for these peers, and remove all others."""
        for name in {**self._peers, **self._streams, **peers}:
            self.set_peer(name, peers.get(name))

    def set_peer(self, peer: NodeName, address: PeerAddress | None) -> None:
        """Add a peer, change its address, or remove it with None. This node itself is ignored.

        Closes the stream if the peer is removed, or if ``is_allowed`` now refuses it. A peer that connected
        before it was ever added keeps its stream.
        """
        if peer == self.node:
            return
        old = self._peers.get(peer)
        if address != old:
            if old is not None:
                self.server.admission.remove_known(self._peers.pop(peer).hosts)
            if address is not None:
                self._peers[peer] = address
                self.server.admission.add_known(address.hosts)
            self._copies.forget(peer)
            self._restart_dialers(peer)
        for connection in self._connections(peer):
            if address is None and old is not None:
                connection.close("the node is no longer a peer")
            elif not self._is_member(peer, connection.fingerprints):
                connection.close("the node is no longer a member")
            elif address != old and self._is_on_wrong_link(connection):
                connection.close_on_purpose("the peer's addresses have changed")

    def _is_on_wrong_link(self, connection: Connection) -> bool:
        """Return whether this node has dialed an address that no longer belongs to the link."""
        hosts, link = self.hosts_of(connection.peer), connection.link
        return connection.is_outgoing and len(hosts) > 1 and connection.address not in hosts[link : link + 1]

    def set_link_count(self, count: int) -> None:
        """Set the number of this node's addresses. Two nodes use the links on which both have one."""
        if count != self.link_count:
            self.link_count = count
            for peer in tuple(self._dialers):
                self._restart_dialers(peer)

    def set_wanted(
        self, mesh: Collection[NodeName] | None, parents: Collection[NodeName] = (), *, is_idle: bool = False
    ) -> None:
        """Choose the streams that this node keeps up. ``mesh`` is None for all peers.

        A peer that is not added yet is dialed when it is. If the wanted kind of a peer changes, a MESH or
        PARENT stream of another kind is closed. ``is_idle`` selects the long interval on PARENT streams.
        """
        names = (*self._dialers, *(self._peers if mesh is None else mesh), *parents)
        before = {peer: self._wanted_kind(peer) for peer in names}
        self._mesh, self._parents, self._is_idle = mesh, parents, is_idle
        for peer in [peer for peer, kind in before.items() if kind is not self._wanted_kind(peer)]:
            self._restart_dialers(peer)
            self._abandon_dials(peer)
            if self.kind_of(peer) not in (self._wanted_kind(peer), StreamKind.CHILD):
                self.close(peer, _UNWANTED, LossKind.UNWANTED)
        for peer in parents:
            for connection in self._attached(peer):
                if connection.kind is StreamKind.PARENT:
                    connection.set_idle(is_idle=is_idle)

    def close(self, peer: NodeName, reason: str, kind: LossKind = LossKind.CLOSED) -> None:
        """Close a peer's stream on purpose, if there is one. ``on_lost`` gets a loss of this kind."""
        for connection in self._attached(peer):
            connection.close_on_purpose(reason, kind)

    def _wanted_kind(self, peer: NodeName) -> StreamKind | None:
        if peer in self._parents:
            return StreamKind.PARENT
        return StreamKind.MESH if self._mesh is None or peer in self._mesh else None

    # Sending, and queries

    def send(self, peer: NodeName, kind: int, data: bytes) -> bool:
        """Queue a message of kind 1 to 255, and return whether the peer is connected.

        Never blocks. True does not guarantee delivery, because the stream may still be lost. A full queue
        resets its connection (see Connection.send), and ``on_lost`` is called before False is returned.
        Raises TooLargeError if the message exceeds the frame limit.
        """
        assert kind != CONTROL
        stream = self._streams.get(peer)
        return stream is not None and stream.send(encode_frame(kind, data, self.settings.frame_bytes_max))

    @property
    def connected(self) -> tuple[NodeName, ...]:
        """The peers that have a stream, sorted by name."""
        return tuple(sorted(self._streams))

    @property
    def wanted(self) -> tuple[NodeName, ...]:
        """The added peers to which this node wants a stream."""
        return tuple(self._dialers)

    def kind_of(self, peer: NodeName) -> StreamKind | None:
        """Return the kind of a peer's stream, or None if the peer is not connected."""
        stream = self._streams.get(peer)
        return None if stream is None else stream.kind

    def hosts_of(self, peer: NodeName) -> tuple[str, ...]:
        """Return a peer's addresses on the links that it shares with this node."""
        return self._peers[peer].hosts[: self.link_count] if peer in self._peers else ()

    def port_of(self, peer: NodeName) -> int:
        """Return the port of an added peer."""
        return self._peers[peer].port

    def connection(self, peer: NodeName, link: int) -> Connection | None:
        """Return the connection of a peer's stream on a link, if there is one."""
        stream = self._streams.get(peer)
        return None if stream is None else stream.connections.get(link)

    def is_unreachable(self, peer: NodeName, link: int) -> bool:
        """Return whether the last attempt to connect to a wanted peer failed before the handshake ended."""
        dialer = self._dialer(peer, link)
        return dialer is not None and dialer.is_unreachable

    def heard(self, peer: NodeName) -> float | None:
        """Return the loop time at which data last arrived from a peer, or None if it is not connected."""
        stream = self._streams.get(peer)
        return None if stream is None else stream.heard

    def process_of(self, peer: NodeName) -> bytes:
        """Return the id of a peer's connected process, or b"" if the peer is not connected."""
        stream = self._streams.get(peer)
        return b"" if stream is None else stream.process

    def problem(self, peer: NodeName, link: int = 0) -> str | None:
        """Return why a link to a wanted peer has no connection, as a message; None if it has one."""
        dialer = self._dialer(peer, link)
        return None if dialer is None or self.connection(peer, link) else dialer.problem

    def _attached(self, peer: NodeName) -> tuple[Connection, ...]:
        stream = self._streams.get(peer)
        return () if stream is None else tuple(stream.connections.values())

    def _connections(self, peer: NodeName) -> tuple[Connection, ...]:
        return (*self._attached(peer), *self._unconfirmed.get(peer, ()))

    # Outgoing connections

    def _dialer(self, peer: NodeName, link: int) -> Dialer | None:
        dialers = self._dialers.get(peer, [])
        return dialers[link] if link < len(dialers) else None

    def _restart_dialers(self, peer: NodeName) -> None:
        for dialer in self._dialers.pop(peer, ()):
            dialer.task.cancel()
        address, purpose = self._peers.get(peer), self._purpose(peer)
        if address is None or purpose is Purpose.CALLBACK:
            return
        for link in range(len(self.hosts_of(peer))):
            dialer = Dialer(
                partial(self._dial, peer, address, link, purpose),
                partial(self._is_connected, peer, link),
                self.settings,
                knocks=purpose is Purpose.KNOCK,
            )
            self._dialers.setdefault(peer, []).append(dialer)
            if purpose is Purpose.PARENT:
                dialer.redial_fast()

    def _purpose(self, peer: NodeName) -> Purpose:
        """Return the purpose with which this node may now ask a peer for a stream."""
        kind = self._wanted_kind(peer)
        if kind is StreamKind.MESH:
            return Purpose.KNOCK if peer < self.node else Purpose.MESH
        return Purpose.CALLBACK if kind is None else Purpose.PARENT

    def _pending_dials(self, peer: NodeName) -> list[Connection]:
        pending = self._unconfirmed.get(peer, ())
        return [one for one in pending if one.is_outgoing and one.purpose.is_stream]

    def _abandon_dials(self, peer: NodeName) -> None:
        for connection in self._pending_dials(peer):
            connection.close_on_purpose(_UNWANTED, LossKind.UNWANTED)

    def _is_connected(self, peer: NodeName, link: int) -> bool:
        """Return whether a link needs no attempt: it has a connection, or the peer is a child and dials."""
        connections = (*self._attached(peer), *self._pending_dials(peer))
        return any(one.link == link or one.kind is StreamKind.CHILD for one in connections)

    def _dial_once(self, peer: NodeName, link: int, purpose: Purpose) -> None:
        """Connect because the peer has connected. The peer repeats its attempt if this one fails."""
        address, key = self._peers.get(peer), (peer, link, purpose)
        if address is not None and link < len(address.hosts) and key not in self._single_dials:
            task = self._single_dials[key] = spawn(self._dial(peer, address, link, purpose))
            task.add_done_callback(lambda _: self._single_dials.pop(key))

    async def _dial(
        self, peer: NodeName, address: PeerAddress, link: int, purpose: Purpose, is_fast: bool = False
    ) -> str:
        if purpose is Purpose.KNOCK and self._knocks.get((peer, link), 0) >= KNOCKS_MAX:
            purpose, self._knocks[peer, link] = Purpose.MESH, 0
        take = partial(self._take, peer, Hello(self.process, purpose, link))
        host = address.hosts[link]
        return await dial(host, address.port, self._context, take, self.settings, is_fast=is_fast)

    def _take(self, peer: NodeName, hello: Hello, transport: asyncio.Transport) -> asyncio.Protocol:
        """Authenticate the server of an outgoing connection. Raise PeerError unless it is ``peer``."""
        tls = transport.get_extra_info("ssl_object")
        if tls.selected_alpn_protocol() != ALPN_PEER:
            raise PeerError("the peer does not use Synod's protocol")
        name, fingerprints = peer_of(tls.getpeercert(binary_form=True), self._authority_pem)
        if name != peer:
            raise PeerError(f"the peer is '{name}', expected '{peer}'")
        if not self._is_still_wanted(peer, hello):
            raise PeerError(_UNWANTED)
        others = (*self._attached(peer), *self._pending_dials(peer))
        stream = others[0].ours.stream if others else secrets.token_bytes(STREAM_ID_BYTES)
        connection = self._open(peer, fingerprints, transport, is_outgoing=True)
        connection.send_hello(hello._replace(stream=stream))
        return connection

    def _is_still_wanted(self, peer: NodeName, hello: Hello) -> bool:
        if hello.purpose is Purpose.MESH:  # the other end may have connected during the handshake
            return self._wanted_kind(peer) is StreamKind.MESH and self.connection(peer, hello.link) is None
        return hello.purpose in (Purpose.IDENTIFY, self._purpose(peer))

    def _is_member(self, peer: NodeName, fingerprints: tuple[str, ...]) -> bool:
        return any(self._is_allowed(peer, one) for one in fingerprints)

    def _open(
        self,
        peer: NodeName,
        fingerprints: tuple[str, ...],
        transport: asyncio.Transport,
        *,
        is_outgoing: bool,
    ) -> Connection:
        is_own = peer == self.node
        if not (self._own_fingerprint in fingerprints if is_own else self._is_member(peer, fingerprints)):
            raise PeerError(f"'{peer}' with this certificate is not a member")
        pending = self._unconfirmed.setdefault(peer, [])
        if len(pending) >= self.settings.strangers_per_address_max:
            raise PeerError(f"'{peer}' has too many unconfirmed connections")
        connection = Connection(peer, fingerprints, transport, self, self.settings, is_outgoing=is_outgoing)
        pending.append(connection)
        self.heartbeats.add(connection)
        return connection

    # Callbacks of the server

    def accept_peer(
        self, peer: NodeName, fingerprints: tuple[str, ...], transport: asyncio.Transport
    ) -> asyncio.Protocol:
        """Accept the connection or the knock of an authenticated peer. Raise PeerError to refuse it."""
        return self._open(peer, fingerprints, transport, is_outgoing=False)

    def is_urgent(self, address: str) -> bool:
        """Return whether this node wants a stream to the peer at an address."""
        return any(address in self._peers[peer].hosts for peer in self._dialers)

    def refused(self, address: str, reason: str) -> None:
        """Report a refused connection to the owner."""
        self._events.on_refused(address, reason)

    # Callbacks of the connections

    def confirmed(self, connection: Connection) -> None:
        """Add a connection to its peer's stream or begin a new stream, unless the connection is refused."""
        peer = connection.peer
        if peer == self.node or not connection.purpose.is_stream:
            self._finish_knock(connection)
            return
        if not connection.is_outgoing and (refusal := self._refusal(connection)):
            connection.close(refusal)
            return
        if peer in self._streams and not self._streams[peer].is_named_by(connection):
            for older in self._attached(peer):
                older.close("replaced by a newer connection")
            if not connection.is_outgoing and (refusal := self._refusal(connection)):
                connection.close(refusal)  # the owner has changed the wanted streams in on_lost
        if not connection.is_closed:
            self._attach(connection)

    def _attach(self, connection: Connection) -> None:
        peer, current = connection.peer, self._streams.get(connection.peer)
        self._forget_unconfirmed(connection)
        self._knocks.pop((peer, connection.link), None)
        if not connection.is_outgoing:
            own_id = current.own_id if current else secrets.token_bytes(STREAM_ID_BYTES)
            connection.send_hello(connection.theirs._replace(process=self.process, stream=own_id))
        stream = self._streams[peer] = current or Stream(connection)
        stream.attach(connection)
        if stream.kind is StreamKind.PARENT:
            connection.set_idle(is_idle=self._is_idle)
        if current is None:
            self._events.on_connected(peer)

    def _refusal(self, incoming: Connection) -> str:
        """Return why a connection must not carry a stream, or ""."""
        peer, wanted = incoming.peer, self._wanted_kind(incoming.peer)
        if self._copies.is_taken(incoming, self._streams.get(peer)) or not self._is_at_its_address(incoming):
            return f"the machine at {incoming.address} may be a copy of '{peer}'"
        is_mesh, is_first = incoming.kind is StreamKind.MESH, self.node < peer
        has_dialed = any(one.is_outgoing and one.purpose.is_stream for one in self._connections(peer))
        if (wanted is StreamKind.PARENT and (is_mesh or is_first)) or (is_mesh and is_first and has_dialed):
            return f"this node opens the stream to '{peer}' itself"
        return _UNWANTED if wanted is None and incoming.purpose is Purpose.CALLBACK else ""

    def _is_at_its_address(self, incoming: Connection) -> bool:
        """Return whether a connection comes from the machine at the peer's address. If unknown, find out."""
        address = self._peers.get(incoming.peer)
        if address is None or incoming.address in address.hosts or self._copies.has_answered(incoming):
            return True
        for link in range(len(address.hosts)):
            self._dial_once(incoming.peer, link, Purpose.IDENTIFY)
        return False

    def _finish_knock(self, connection: Connection) -> None:
        peer, link = connection.peer, connection.link
        is_copy = peer == self.node and connection.theirs.process != self.process
        if connection.is_outgoing:
            self._copies.note_answer(connection)
            self._knocks[peer, link] = self._knocks.get((peer, link), 0) + 1
        else:
            connection.send_hello(connection.theirs._replace(process=self.process))
        connection.close_when_sent(_UNWANTED)
        if is_copy and connection.is_outgoing:
            self._events.on_displaced()
        elif is_copy:
            self._events.on_copy(self.node, connection.address)
        elif not connection.is_outgoing:
            self._copies.is_taken(connection, self._streams.get(peer))
            if connection.purpose is Purpose.KNOCK:
                self._call_back(peer, link)

    def _call_back(self, peer: NodeName, link: int) -> None:
        if (dialer := self._dialer(peer, link)) is not None:
            dialer.call_now()
        elif not self._is_connected(peer, link):
            self._dial_once(peer, link, self._purpose(peer))

    def received(self, connection: Connection, number: int, frame: Frame) -> None:
        """Pass on the messages that are now in order."""
        self.heartbeats.note_wakeup(connection.heard)
        for kind, data in self._streams[connection.peer].receive(number, frame):
            self._events.on_message(connection.peer, kind, data)

    def has_read(self, connection: Connection) -> None:
        """Answer a parent's heartbeat early. Close a new connection if earlier frames do not arrive."""
        if connection.kind is StreamKind.PARENT:
            self._timer_of(connection).note_wakeup(connection.heard)
        is_new = connection.heard - connection.opened < self.settings.stall_usec / USEC_PER_SEC
        stream = self._streams[connection.peer]
        if not is_new and stream.is_behind(connection):
            # Close them together. Otherwise they would reconnect in turns, and the stream would never end.
            for other in [one for one in stream.connections.values() if stream.is_behind(one)]:
                other.close("earlier frames were lost on another link")

    def keep_alive(self) -> None:
        """Send overdue heartbeats. Call this between pieces of work that may fill a turn of the loop."""
        self.heartbeats.catch_up()
        self._idle_heartbeats.catch_up()

    def _timer_of(self, connection: Connection) -> HeartbeatTimer:
        return self._idle_heartbeats if connection.is_idle and connection.is_peer_idle else self.heartbeats

    def pace_changed(self, connection: Connection) -> None:
        """Move a connection to the timer of its interval."""
        self._stop_checks(connection)
        self._timer_of(connection).add(connection)

    def _stop_checks(self, connection: Connection) -> None:
        self.heartbeats.discard(connection)
        self._idle_heartbeats.discard(connection)

    def doubted(self, connection: Connection) -> None:
        """Report a doubted peer to the owner, if its stream has no other connection."""
        if self._attached(connection.peer) == (connection,):
            self._events.on_doubted(connection.peer)

    def closed(self, connection: Connection, loss: Loss) -> None:
        """Begin to reconnect. Report the loss of the stream if this was its last connection."""
        peer, attached = connection.peer, self._attached(connection.peer)
        self._stop_checks(connection)
        self._forget_unconfirmed(connection)
        is_last = attached == (connection,)
        for link, dialer in enumerate(self._dialers.get(peer, ())):
            if is_last or (link == connection.link and connection.purpose.is_stream):
                dialer.lost(loss.text, was_confirmed=connection in attached)
        if connection in attached:
            self._streams[peer].detach(connection)
        if is_last:
            del self._streams[peer]
            self.last_arrivals[peer] = connection.arrived
            for pending in self._pending_dials(peer):
                if not pending.is_confirmed:
                    # The peer would add it to the stream that has ended here.
                    pending.close(loss.text, loss.kind)
            self._events.on_lost(peer, loss)

    def _forget_unconfirmed(self, connection: Connection) -> None:
        pending = self._unconfirmed.get(connection.peer, [])
        if connection in pending:
            pending.remove(connection)
            if not pending:
                del self._unconfirmed[connection.peer]
