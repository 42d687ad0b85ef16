# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the gossip core over sealed datagrams on the node's port, and passes its results to the node.

The members come from the log. With two tiers, the core sends some packets on streams. Stream heartbeats are
far more frequent than they are relevant, so streams are consulted only when the core is about to reach a
conclusion, and only those that it waits for. Datagrams that the kernel has already received are delivered
before a tick, because one of them may be the awaited reply.

Each node also gossips facts about itself, such as its versions, its addresses and the faults of its links.
Placement ignores them and uses only attributes set with synodctl set-attribute.
"""

import asyncio
import logging
import os
import platform
import socket
from collections import Counter, deque
from collections.abc import Callable, Mapping
from typing import Final

from synod import __version__
from synod.agent.local.clock import wall_clock
from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.suspicion import KERNEL, OS, VERSION, event_of, tier_of
from synod.engine.protocol.effects import SetStreams
from synod.engine.protocol.events import Event as NodeEvent
from synod.engine.protocol.events import OwnLinkChanged, PeerFacts
from synod.gossip import effects, events
from synod.gossip.codec import decode_gossip, encode_gossip
from synod.gossip.machine import Gossip
from synod.host.journal import Journal, Priority
from synod.loop.clock import SystemEntropy, now
from synod.net.datagram import DatagramEndpoint
from synod.net.sealed import Keyring, Opener, Sealer, new_session
from synod.net.streams import PeerAddress

_logger = logging.getLogger(__name__)

TICK_SEC_MIN: Final = 0.001
"""The shortest timer. An expired deadline is handled in a later iteration of the loop."""


Heard = Callable[[NodeName], float | None]
"""Returns the loop time of the last activity on a peer's stream; None without a stream."""
UNKNOWN: Final = "unknown"
GOSSIP_KIND: Final = 10
"""Frame kind of a gossip packet on a stream. It is not sealed, because TLS protects it."""


class GossipKeyring:
    """The keys that seal and open this node's packets. key_service.py supplies them."""

    def __init__(self, node: NodeName, keyring: Keyring) -> None:
        self.sealer: Final = Sealer(keyring, node, new_session())
        self.opener: Final = Opener(keyring, node)

    def stream_began(self, peer: NodeName) -> None:
        """Reset the replay protection of a peer that has authenticated. Its clock may have been set back."""
        self.opener.forget(peer)

    def use(self, keyring: Keyring) -> None:
        """Use other keys from now on."""
        self.sealer.set_keyring(keyring)
        self.opener.set_keyring(keyring)


class GossipService:
    """One node's gossip, from start() to stop()."""

    def __init__(
        self,
        *,
        node: NodeName,
        keys: GossipKeyring,
        heard: Heard,
        send_frame: Callable[[NodeName, int, bytes], None],
        feed: Callable[[NodeEvent], None],
        journal: Journal,
        facts: Mapping[str, str],
        may_send: Callable[[], bool] = lambda: True,
    ) -> None:
        """Initialize without I/O. ``facts`` describe this machine, and are gossiped to all members.

        No datagram is sent while ``may_send`` returns False. A copy of a member must send none: the peers
        would reject the member's own packets afterwards, as those of an older session.
        """
        self._may_send = may_send
        self._node = node
        self._facts = dict(facts)
        self._keys = keys
        self._heard = heard
        self._send_frame = send_frame
        self._feed = feed
        self._journal = journal
        self._gossip = Gossip(name=node, entropy=SystemEntropy(), incarnation=wall_clock())
        self.endpoint = DatagramEndpoint(keys.sealer, keys.opener, self.receive)
        self._members: dict[NodeName, None] = {}
        self._events: deque[events.Event] = deque()
        self._is_stepping = False
        self._is_running = False
        self._timer: asyncio.TimerHandle | None = None
        self._armed_for: Usec | None = None
        self.malformed = 0
        """The number of packets from members that this version could not decode."""

    def start(self, address: str, port: int, bound: socket.socket | None = None) -> None:
        """Start listening, as DatagramEndpoint.start() does."""
        self.endpoint.start(address, port, bound)
        self._is_running = True
        self._feed(PeerFacts(peer=self._node, facts=tuple(self._facts.items())))
        for name, value in self._facts.items():
            self._step(events.SetAttribute(name=name, value=value))

    def stop(self) -> None:
        """Announce the departure to a few members, which pass it on, and stop. A no-op if not started."""
        if self._is_running:
            self._step(events.Leave())
            self._step(events.Tick())
        self._is_running = False
        if self._timer is not None:
            self._timer.cancel()
        self.endpoint.stop()

    @property
    def port(self) -> int:
        """The port in use; meaningful once started."""
        return self.endpoint.port

    @property
    def figures(self) -> dict[str, int | dict[str, int]]:
        """Diagnostics for administrators: the counts of dropped packets, and the local health score."""
        rejected: Counter[str] = Counter({kind.value: n for kind, n in self.endpoint.rejected.items()})
        rejected["not understood"] = self.malformed
        return {
            "health": self._gossip.health_score,
            "unsent": self.endpoint.dropped,
            "rejected": {kind: count for kind, count in sorted(rejected.items()) if count},
        }

    def publish(self, name: str, value: str) -> None:
        """Gossip a fact about this node; "" withdraws it. Every node gets PeerFacts, this one included.

        Each change costs every node several packets. gossip/timing.py limits the size of all facts; a change
        beyond that is logged, and not gossiped.
        """
        if self._facts.get(name, "") == value:
            return
        self._facts = {key: text for key, text in (self._facts | {name: value}).items() if text}
        if self._is_running:
            self._step(events.SetAttribute(name=name, value=value or None))
            self._feed(PeerFacts(peer=self._node, facts=tuple(self._facts.items())))

    def set_streams(self, streams: SetStreams) -> None:
        """Follow the engine's choice of streams, which shows this node's tier and the mesh."""
        self._step(tier_of(streams))

    # Events from the streams

    def members_are(self, peers: Mapping[NodeName, PeerAddress]) -> None:
        """Set the members to gossip with."""
        others = {name: peer for name, peer in peers.items() if name != self._node}
        self.endpoint.set_peers(others)
        for name in [name for name in self._members if name not in others]:
            del self._members[name]
            self._step(events.MemberRemoved(name=name))
        for name in others:
            if name not in self._members:
                self._members[name] = None
                self._step(events.MemberAdded(name=name))

    def stream_began(self, peer: NodeName) -> None:
        """Handle a new authenticated stream."""
        self._keys.stream_began(peer)
        self._step(events.StreamHeard(peer=peer))

    def stream_ended(self, peer: NodeName) -> None:
        """Handle a lost stream. The peer is probed immediately."""
        self._step(events.StreamLost(peer=peer))

    def own_link_changed(self, is_up: bool) -> None:
        """Handle a change of this node's own link. While it is down, this node suspects no peer."""
        self._step(events.LinkMonitor(is_up=is_up))
        self._feed(OwnLinkChanged(is_up=is_up))

    # The core

    def receive(self, peer: NodeName, payload: bytes) -> None:
        """Handle an authenticated packet, from a datagram or from a frame of GOSSIP_KIND."""
        try:
            messages = decode_gossip(payload)
        except MalformedError:
            self.malformed += 1
            return
        self._step(events.PacketReceived(peer=peer, messages=messages))

    def _step(self, event: events.Event) -> None:
        self._events.append(event)
        if self._is_stepping or not self._is_running:
            return
        self._is_stepping = True
        try:
            while self._events:
                for effect in self._gossip.step(self._events.popleft(), now()):
                    self._perform(effect)
        finally:
            self._is_stepping = False
        self._rearm()

    def _rearm(self) -> None:
        deadline = self._gossip.deadline
        if self._timer is not None and deadline == self._armed_for:
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._armed_for = deadline
        if deadline is not None and self._is_running:
            delay = max((deadline - now()) / USEC_PER_SEC, TICK_SEC_MIN)
            self._timer = asyncio.get_running_loop().call_later(delay, self._tick)

    def _tick(self) -> None:
        self._timer = None
        self.endpoint.drain()
        loop_now, present = asyncio.get_running_loop().time(), now()
        for peer in self._gossip.awaited:
            heard = self._heard(peer)
            if heard is not None:
                age = int((loop_now - heard) * USEC_PER_SEC)
                self._step(events.StreamHeard(peer=peer, at=Usec(present - age)))
        self._step(events.Tick())

    def _perform(self, effect: effects.Effect) -> None:
        word = event_of(effect)
        if word is not None:
            self._feed(word)
        match effect:
            case effects.SendPacket(peer=peer, messages=messages, is_on_stream=True):
                self._send_frame(peer, GOSSIP_KIND, encode_gossip(messages))
            case effects.SendPacket(peer=peer, messages=messages) if self._may_send():
                self.endpoint.send(peer, encode_gossip(messages))
            case effects.StatusChanged(peer=peer, status=status, accusers=accusers):
                source = f" (reported by {', '.join(accusers)})" if accusers else ""
                _logger.info("Gossip status of '%s' changed to '%s'%s.", peer, status.value, source)
            case effects.PeerRestarted(peer=peer):
                self._keys.opener.forget(peer)  # its clock may have been set back, and no stream will begin
            case effects.AttributeRejected(name=name, reason=reason):
                _logger.warning("Cannot publish the fact '%s', ignoring: %s.", name, reason)
            case effects.Refuted(accuser=accuser):
                _logger.info("'%s' suspected this node; refuting the suspicion.", accuser)
            case effects.NodeStalled(span=span):
                _logger.info("This agent was stalled for %.1f s.", span / USEC_PER_SEC)
            case effects.DatagramsBlocked(peer=peer, is_blocked=is_blocked):
                self._report_blocked(peer, is_blocked=is_blocked)
            case _:
                pass  # passed to the engine above, or not needed

    def _report_blocked(self, peer: NodeName, *, is_blocked: bool) -> None:
        text = (
            f"UDP datagrams do not pass between this node and '{peer}', although TCP works; "
            "check the firewalls."
            if is_blocked
            else f"UDP datagrams pass between this node and '{peer}' again."
        )
        self._journal.send(
            text,
            priority=Priority.WARNING if is_blocked else Priority.NOTICE,
            message_id=MessageId.DATAGRAMS_BLOCKED if is_blocked else None,
            SYNOD_NODE=self._node,
            SYNOD_PEER=peer,
        )


def facts_of_host() -> dict[str, str]:
    """Return the version of this agent, the distribution and its version, and the kernel's release."""
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        release = {}
    name = f"{release.get('ID', UNKNOWN)} {release.get('VERSION_ID', '')}".strip()
    return {VERSION: __version__, OS: name, KERNEL: os.uname().release}
