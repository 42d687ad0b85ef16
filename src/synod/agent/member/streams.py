# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends the engine's messages over the pool of TLS streams, and decides which peers may connect.

Until the log has been read, the members saved on disk may connect. After that, only the members in the log
may connect. The engine chooses with SetStreams to which of the members this node connects.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final, Protocol

from synod.agent.member.membership import Member
from synod.base.codec import MalformedError, TooLargeError
from synod.base.ids import NodeName
from synod.base.messages import STREAM_PEER, STREAM_SILENCE
from synod.base.refusals import Refusals
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.engine.protocol.codec import decode_message, encode_message
from synod.engine.protocol.effects import Connect, SetStreams
from synod.engine.protocol.events import CopyRefused, Event, PeerConnected, PeerLost, Received
from synod.engine.protocol.messages import PeerMessage, Relay
from synod.log.protocol.messages import Message
from synod.loop.clock import now
from synod.net.join import JoinService
from synod.net.keys import TlsIdentity
from synod.net.links.loss import Loss, LossKind
from synod.net.server import Handler
from synod.net.settings import CALM_HEARTBEAT_USEC, HEARTBEAT_USEC
from synod.net.streams import PeerAddress, StreamPool
from synod.net.tls import ALPN_INQUIRY

MESSAGE_KIND = 1
"""Frame kind of all messages between agents."""
KEYS_KIND = 2
"""Frame kind of gossip keys. They are secret, and never pass through the engine."""
RENEWAL_KIND = 16
"""Frame kind of a node's certificate, which the receiver is asked to renew."""
CERTIFICATE_KIND = 17
"""Frame kind of the renewed certificate."""
FORWARDED_RENEWAL_KIND = 18
"""Frame kind of a request for renewal that a node without the authority's key passes on."""
FORWARDED_CERTIFICATE_KIND = 19
"""Frame kind of the reply to that request. The receiver passes it on to the node that it names."""

_logger = logging.getLogger(__name__)


def log_refusal(refusals: Refusals, source: str, text: str) -> None:
    """Count a refusal, and log it within the limits, because any host can cause such a line."""
    if line := refusals.note(source, text, now()):
        _logger.warning("%s", line)


class Watch(Protocol):
    """An additional observer of the streams: the gossip service."""

    def members_are(self, peers: Mapping[NodeName, PeerAddress]) -> None:
        """Handle a change of the members or their addresses."""

    def stream_began(self, peer: NodeName) -> None:
        """Handle a new stream."""

    def stream_ended(self, peer: NodeName) -> None:
        """Handle a lost stream."""


class Streams:
    """Owns the stream pool, and translates between its frames and the engine's messages."""

    def __init__(
        self,
        identity: TlsIdentity,
        members: tuple[Member, ...],
        join: JoinService | None,
        feed: Callable[[Event], None],
        is_replaying: Callable[[], bool],
    ) -> None:
        self._feed = feed
        self._is_replaying = is_replaying
        self._members = {member.name: member for member in members}
        self.refusals: Final = Refusals()
        self.undecodable: Final = Refusals()
        self._encoded: tuple[Message | PeerMessage | Relay | None, bytes] = None, b""
        self.watch: Watch | None = None
        self._receivers: dict[int, Callable[[NodeName, bytes], None]] = {}
        self._listeners: list[Callable[[NodeName], None]] = []
        self._interrupted: set[NodeName] = set()
        self.was_accepted = False
        """Whether a peer has ever had a stream to this agent."""
        self.on_failure: Callable[[NodeName], None] = lambda _: None
        """Gets the peer of a stream that neither end has closed on purpose."""
        self._displaced: Callable[[], None] = lambda: None
        self._pool = StreamPool(
            identity, self, self.is_allowed, serve_join=join.serve if join is not None else None
        )
        self._addresses: dict[NodeName, PeerAddress] = {}
        self._announcing: asyncio.Handle | None = None
        self.set_wanted(SetStreams(mesh=()))

    @property
    def pool(self) -> StreamPool:
        """The pool, for queries about single links."""
        return self._pool

    @property
    def members(self) -> tuple[Member, ...]:
        """The other members, as far as known."""
        return tuple(self._members.values())

    def member(self, name: NodeName) -> Member | None:
        """Return another member, or None if it is not known."""
        return self._members.get(name)

    @property
    def wanted_members(self) -> list[Member]:
        """The members to which this node wants a stream."""
        return [self._members[name] for name in self._pool.wanted]

    def start(self, address: str, port: int, bound: socket.socket | None = None) -> None:
        """Listen, and open the wanted streams. Without ``bound``, raises SynodError on a port in use."""
        self._pool.start(address, port, bound)
        for name in self._members:
            self._update(name)
        self._announce()

    def check_own_address(self, address: str, port: int, displaced: Callable[[], None]) -> None:
        """Call ``displaced`` if another machine turns out to run as this node at this node's address."""
        self._displaced = displaced
        self._pool.check_own_address(PeerAddress.of(address, port))

    async def stop(self) -> None:
        """Close every stream."""
        await self._pool.stop()

    def send(self, peer: NodeName, message: Message | PeerMessage | Relay) -> None:
        """Send a message, or drop it if there is no stream. A message that is too large ends the stream."""
        if message != self._encoded[0]:  # the same message usually goes to all peers in a row
            try:
                self._encoded = message, encode_message(message)
            except TooLargeError as error:  # a reply repeats parts of the peer's request
                self.close(peer, str(error))
                return
        self._pool.send(peer, MESSAGE_KIND, self._encoded[1])

    def set_wanted(self, effect: SetStreams) -> None:
        """Keep these streams from now on. A peer that is not a known member yet is dialed when it is."""
        self.wanted = effect
        self._pool.set_wanted(effect.mesh, effect.parents, is_idle=effect.is_idle)

    def close(self, peer: NodeName, reason: str) -> None:
        """Close the stream to a member, if there is one. An end that wants the stream opens it again."""
        self._pool.close(peer, reason)

    def connect(self, effect: Connect) -> None:
        """Add a member.

        The member's known address is kept while the log is replayed, or if it is newer than the effect's.
        """
        known = self._members.get(effect.peer)
        if known is not None and self._is_replaying():
            return
        if known is not None and known.fingerprint == effect.fingerprint:
            self.set_address(effect.peer, effect.address, effect.address_serial)
            return
        self._members[effect.peer] = Member(
            name=effect.peer,
            address=effect.address,
            port=effect.port,
            fingerprint=effect.fingerprint,
            role=effect.role,
            address_serial=effect.address_serial,
        )
        self._update(effect.peer)

    def set_address(self, peer: NodeName, address: str, serial: int) -> None:
        """Use a member's address from now on, if its serial is above that of the known address."""
        known = self._members[peer]
        if serial > known.address_serial:
            _logger.info("The address of '%s' is now %s.", peer, address)
            self._members[peer] = replace(known, address=address, address_serial=serial)
            self._update(peer)

    def serve_inquiries(self, handler: Handler) -> None:
        """Pass all later inquiries on this node's port to ``handler``."""
        self._pool.server.handlers[ALPN_INQUIRY] = handler

    @property
    def process(self) -> bytes:
        """The id by which peers tell this agent from a copy."""
        return self._pool.process

    def process_of(self, peer: NodeName) -> bytes:
        """Return the id of the process at the other end of a peer's stream; b"" without a stream."""
        return self._pool.process_of(peer)

    def disconnect(self, peer: NodeName) -> None:
        """Close the stream to a node that is no longer a member."""
        self._members.pop(peer, None)
        self._update(peer)

    def keep_only(self, names: Iterable[NodeName]) -> None:
        """Drop all members except ``names``, such as saved members that the log does not list."""
        kept = frozenset(names)
        for name in [name for name in self._members if name not in kept]:
            self.disconnect(name)

    def keep_pace(self, *, has_devices: bool) -> None:
        """Use fast heartbeats only with fence devices. They would not speed up a takeover by lease."""
        interval = HEARTBEAT_USEC if has_devices else CALM_HEARTBEAT_USEC
        if interval != self._pool.heartbeats.interval_usec:
            self._pool.heartbeats.interval_usec = interval
            reason = "the cluster has fence devices" if has_devices else "no node has a fence device"
            _logger.info("Sending heartbeats every %d ms, because %s.", interval // USEC_PER_MSEC, reason)

    @property
    def connected(self) -> tuple[NodeName, ...]:
        """The peers of the streams of all kinds, sorted by name."""
        return self._pool.connected

    def notify_connected(self, listener: Callable[[NodeName], None]) -> None:
        """Call ``listener`` with the peer of each later stream."""
        self._listeners.append(listener)

    def send_frame(self, peer: NodeName, kind: int, data: bytes) -> None:
        """Send a frame that bypasses the engine, or drop it if there is no stream."""
        self._pool.send(peer, kind, data)

    def receive_frames(self, kind: int, receiver: Callable[[NodeName, bytes], None]) -> None:
        """Pass all later frames of a kind to ``receiver``, together with their sender."""
        self._receivers[kind] = receiver

    def replace_identity(self, identity: TlsIdentity) -> None:
        """Use a renewed certificate for new streams. Existing streams continue."""
        self._pool.replace_identity(identity)

    def heard(self, peer: NodeName) -> float | None:
        """Return the loop time of the last activity on a peer's stream; None without a stream."""
        return self._pool.heard(peer)

    def _update(self, name: NodeName) -> None:
        if (member := self._members.get(name)) is None:
            self._addresses.pop(name, None)
        else:
            self._addresses[name] = PeerAddress.of(member.address, member.port)
        self._pool.set_peer(name, self._addresses.get(name))
        if self._announcing is None:  # a snapshot adds all members in one step
            self._announcing = asyncio.get_running_loop().call_soon(self._announce)

    def _announce(self) -> None:
        self._announcing = None
        if self.watch is not None:
            self.watch.members_are(self._addresses)

    def is_allowed(self, name: NodeName, fingerprint: str) -> bool:
        """Return whether a member has this name, and the key with this fingerprint."""
        member = self._members.get(name)
        return member is not None and member.fingerprint == fingerprint

    def is_member(self, name: NodeName, fingerprints: Iterable[str]) -> bool:
        """Return whether a member has this name, and a certificate with these fingerprints()."""
        return any(self.is_allowed(name, one) for one in fingerprints)

    # Callbacks of the pool

    def on_connected(self, peer: NodeName) -> None:
        """Report a new stream to gossip and to the engine."""
        self.was_accepted = True
        member, kind = self._members[peer], self._pool.kind_of(peer)
        assert kind is not None
        if peer in self._interrupted:
            self._interrupted.remove(peer)
            _logger.info("Connected to '%s' again.", peer, extra={STREAM_PEER: peer})
        for listener in self._listeners:
            listener(peer)
        if self.watch is not None:
            self.watch.stream_began(peer)
        if self._pool.kind_of(peer) is not None:  # an event from gossip may have made the engine close it
            self._feed(PeerConnected(peer=peer, role=member.role, kind=kind))

    def on_message(self, peer: NodeName, kind: int, data: bytes) -> None:
        """Decode a frame and pass it on. Ignore frames that cannot be decoded, as the peer may be newer."""
        if kind in self._receivers:
            self._receivers[kind](peer, data)
        if kind != MESSAGE_KIND:
            return
        try:
            message = decode_message(data)
        except MalformedError as error:
            log_refusal(self.undecodable, peer, f"Cannot decode a message from '{peer}', ignoring: {error}")
            return
        self._feed(Received(peer=peer, message=message))

    def on_doubted(self, peer: NodeName) -> None:
        """Do nothing. The engine reacts only when the stream is lost."""

    def on_lost(self, peer: NodeName, loss: Loss) -> None:
        """Report a lost stream to the engine and to gossip."""
        if loss.kind.is_on_purpose:
            level = logging.INFO if loss.kind is LossKind.CLOSED else logging.DEBUG
            _logger.log(level, "Stream to '%s' %s.", peer, loss.text)
        else:
            silence_sec = asyncio.get_running_loop().time() - self._pool.last_arrivals[peer]
            fields = {STREAM_PEER: peer, STREAM_SILENCE: round(silence_sec * USEC_PER_SEC)}
            _logger.info("Stream to '%s' lost: %s", peer, loss.text, extra=fields)
            self._interrupted.add(peer)
            self.on_failure(peer)
        self._feed(PeerLost(peer=peer, is_silent=loss.kind.is_timeout, is_hung=loss.kind is LossKind.HUNG))
        if self.watch is not None:
            self.watch.stream_ended(peer)

    def on_copy(self, node: NodeName, address: str) -> None:
        """Report a copy of a member to the engine."""
        self._feed(CopyRefused(node=node, address=address))

    def on_displaced(self) -> None:
        """Report that this machine is a copy."""
        self._displaced()

    def on_refused(self, address: str, reason: str) -> None:
        """Count and log a refused connection."""
        log_refusal(self.refusals, address, f"Refused a connection from {address}: {reason}")
