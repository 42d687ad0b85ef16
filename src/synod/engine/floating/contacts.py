# SPDX-License-Identifier: LGPL-2.1-or-later
"""Exchanges the offers for floating groups, and decides how long a silent node is awaited.

Each message has all offers of its sender, and names the last message that the sender has received. A node
repeats its message until it is answered in that way, so a message may be lost, repeated or overtaken.

A peer is *heard* from its first message until its stream or route ends. The wait for any other peer
proves nothing. It only makes a second instance unlikely (docs/safety.md, 11.3).
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.claims import Claim
from synod.engine.protocol.messages import Offer, Offers
from synod.model.commands import NodeState

SILENCE_USEC: Final = Usec(1200 * USEC_PER_MSEC)
"""The wait after a heartbeat timeout. A stream is back within this time after an outage of a second."""
AGENT_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The wait for a machine that seems to be alive: its agent restarts, or a child looks for a parent."""
BOOT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The wait after the start of this agent, in which the running agents connect to it."""
REPEAT_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""The interval at which an unanswered message is repeated."""
FEW_OFFERS: Final = 25
OFFER_USEC: Final = Usec(500)
"""The pause after a message, for each offer beyond FEW_OFFERS. Its decoding takes a tenth of that."""


@dataclass(slots=True)
class _Peer:
    since: Usec
    """When the peer was last heard, or since when it is heard."""
    is_heard: bool = False
    is_out_of_sight: bool = False
    """Whether it was lost with a route, such as this node's parent, which says nothing about the peer."""
    message: Offers | None = None
    offers: dict[UnitName, Offer] = field(default_factory=dict)
    """The offers of ``message``, under each of their units."""
    sent: int = 0
    """The sequence number of the last message to the peer; 0 if a message is due."""
    repeat_at: int = 0
    quiet_until: int = 0


class Contacts:
    """The offers of the other nodes, and the delivery of this node's offers."""

    def __init__(self, view: NodeView, is_alive: Callable[[NodeName, Usec], bool]) -> None:
        """``is_alive`` tells whether a node has answered a gossip probe since a time."""
        self._view = view
        self._is_alive = is_alive
        self._agent: Final = f"{view.boot}/{view.agent}"
        self._begun: Usec | None = None
        self._peers: dict[NodeName, _Peer] = {}
        self._timeouts: dict[NodeName, Usec] = {}
        """The nodes whose last stream has ended with a heartbeat timeout, each with that time."""
        self._attentive_since = Usec(0)
        """Since when this node has been able to hear the others."""
        self._offers: tuple[Offer, ...] = ()
        self._changed: dict[UnitName, None] = {}
        self.sequence = 1
        """Increases with every change of this node's offers."""
        self.has_unsent = False
        """Whether a message waits for the end of a pause."""

    # Events

    def receive(self, node: NodeName, message: Offers) -> None:
        """Record a peer's message, unless a later one has arrived by another route."""
        if node not in self._view.state.nodes:
            return
        peer = self._peer(node)
        last = peer.message if peer.message is not None and peer.message.agent == message.agent else None
        if last is not None and message.sequence < last.sequence:
            return
        if last is None or message.sequence > last.sequence or message.wants_reply:
            peer.sent = 0
        peer.message = message
        old, peer.offers = peer.offers, {unit: offer for offer in message.offers for unit in offer.units}
        self._changed |= {unit: None for unit in old | peer.offers if old.get(unit) != peer.offers.get(unit)}
        self._changed |= {offer.units[0]: None for offer in self._offers if offer.claim is Claim.BIDDING}
        if not peer.is_heard:
            peer.is_heard, peer.since = True, self._view.now

    def lost(self, node: NodeName, *, is_timeout: bool) -> None:
        """Record the end of a node's stream. ``is_timeout``: not even its kernel has answered."""
        if is_timeout:
            self._timeouts.setdefault(node, self._view.now)
        if (peer := self._peers.get(node)) is not None:
            self._stop_hearing(peer, is_out_of_sight=False)

    def reached(self, node: NodeName) -> None:
        """Record a new stream or route to a node."""
        self._timeouts.pop(node, None)

    def stalled(self) -> None:
        """Record that this node's own process has not run, so that its timeouts say little."""
        self._attentive_since = self._view.now

    def has_timed_out(self, node: NodeName) -> bool:
        """Whether a node's machine has fallen silent."""
        return node in self._timeouts

    def _stop_hearing(self, peer: _Peer, *, is_out_of_sight: bool) -> None:
        if peer.is_heard:
            peer.is_heard, peer.is_out_of_sight, peer.since = False, is_out_of_sight, self._view.now

    def refresh(self) -> None:
        """Follow the routes. Call this before any query of a step."""
        view = self._view
        self._begun = view.now if self._begun is None else self._begun
        if view.is_child and not view.relayed:  # it has no parent, or lacks the routes of a new one
            self._attentive_since = view.now
        for name, peer in list(self._peers.items()):
            if name not in view.state.nodes:
                del self._peers[name]
            elif not view.is_reachable(name):
                self._stop_hearing(peer, is_out_of_sight=True)

    def _peer(self, node: NodeName) -> _Peer:
        if node not in self._peers:
            self._peers[node] = _Peer(since=self._view.now if self._begun is None else self._begun)
        return self._peers[node]

    # Queries

    def take_changed(self) -> dict[UnitName, None]:
        """Remove and return the units for which a peer has changed its offer, or may have answered a bid."""
        changed, self._changed = self._changed, {}
        return changed

    @property
    def standing(self) -> object:
        """A value that changes with anything but the offers and answers that the queries depend on."""
        peers = [
            (name, one.since, one.is_heard, one.is_out_of_sight, one.message and one.message.agent)
            for name, one in self._peers.items()
        ]
        routes = [(self._view.is_reachable(name), self._silent_since(name)) for name in self._peers]
        return peers, routes, tuple(self._timeouts), self._attentive_since

    def _silent_since(self, node: NodeName) -> Usec | None:
        """Return since when a machine has answered neither heartbeats nor probes, or None."""
        if node not in self._timeouts:
            return None
        since = max(self._timeouts[node], self._peer(node).since)  # a relay may have reached it longer
        return None if self._is_alive(node, since) else since

    def offers_for(self, units: Iterable[UnitName]) -> dict[NodeName, Offer]:
        """Return the offers of the peers that are heard."""
        heard = ((name, _offer(peer, units)) for name, peer in self._peers.items() if peer.is_heard)
        return {name: offer for name, offer in heard if offer is not None}

    def boot_of(self, node: NodeName) -> str:
        """Return the incarnation in which a peer's agent has started, or "" if it has sent nothing."""
        message = self._peer(node).message
        return "" if message is None else message.agent.rpartition("/")[0]

    def awaited_until(self, node: NodeName, units: Iterable[UnitName], known_since: Usec) -> Usec:
        """Return until when a node without an offer may be running a group that is known since a time."""
        view, peer = self._view, self._peer(node)
        if peer.is_heard:
            return Usec(max(peer.since, known_since) + AGENT_USEC)
        if view.is_reachable(node):
            return Usec((peer.since if peer.message else max(peer.since, known_since)) + AGENT_USEC)
        last, state, wait = _offer(peer, units), view.state.nodes[node].state, AGENT_USEC
        if peer.message is None:
            if view.is_current and state in (NodeState.LOST, NodeState.FENCED):
                return Usec(0)
            is_listed = any(node in view.row(unit).running_on for unit in units)
            wait = AGENT_USEC if is_listed and state is NodeState.UNATTENDED else BOOT_USEC
        elif last is None or last.claim in (Claim.NONE, Claim.RELEASING):
            if peer.is_out_of_sight or (last is not None and last.is_fit):  # it may be bidding by now
                return Usec(min(peer.since + wait, max(peer.since, self._attentive_since) + SILENCE_USEC))
            return Usec(0 if last is None or last.claim is Claim.NONE else peer.since + SILENCE_USEC)
        until = peer.since + wait
        if (since := self._silent_since(node)) is not None:
            until = min(until, max(since, self._attentive_since) + SILENCE_USEC)
        return Usec(until)

    def have_seen(self, nodes: Iterable[NodeName], sequence: int) -> bool:
        """Whether these peers have answered this node's message with that number, or a later one."""
        return all(self._seen(self._peer(name)) >= sequence for name in nodes)

    def _seen(self, peer: _Peer) -> int:
        message = peer.message
        return message.seen if peer.is_heard and message and message.seen_agent == self._agent else 0

    # Sending

    def publish(self, offers: tuple[Offer, ...], nodes: Iterable[NodeName]) -> int | None:
        """Send the offers to these nodes and to those that have sent any. Return when to call this again."""
        view, due, self.has_unsent = self._view, list[int](), False
        if offers is not self._offers:  # most steps repeat the tuple, and must not compare its items
            self._offers, self.sequence = offers, self.sequence + (offers != self._offers)
        for name in dict.fromkeys((*nodes, *(name for name, one in self._peers.items() if one.is_heard))):
            peer = self._peer(name)
            if not view.is_reachable(name):
                continue
            is_open = self._seen(peer) < self.sequence
            is_due = peer.sent != self.sequence or (is_open and peer.repeat_at <= view.now)
            if is_due and view.now < peer.quiet_until:
                due.append(peer.quiet_until)
                self.has_unsent = True
                continue
            if is_due:
                peer.quiet_until = view.now + max(len(offers) - FEW_OFFERS, 0) * OFFER_USEC
                peer.sent, peer.repeat_at = self.sequence, Usec(view.now + REPEAT_USEC)
                message = Offers(
                    agent=self._agent,
                    sequence=self.sequence,
                    offers=offers,
                    seen_agent=peer.message.agent if peer.message else "",
                    seen=peer.message.sequence if peer.message else 0,
                    wants_reply=is_open,
                )
                view.outbox.send(name, message)
            due += [peer.repeat_at] if is_open else []
        return min(due, default=None)


def _offer(peer: _Peer, units: Iterable[UnitName]) -> Offer | None:
    """Return a peer's offer for a group. If its log divides the group, a claim of any part counts."""
    found = [peer.offers[unit] for unit in units if unit in peer.offers]
    return next((offer for offer in found if offer.claim is not Claim.NONE), found[0] if found else None)
