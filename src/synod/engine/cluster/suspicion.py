# SPDX-License-Identifier: LGPL-2.1-or-later
"""The results of gossip (SWIM) about each peer, and whether this node's own observations are reliable.

Nothing here is proof (docs/safety.md, section 1): no node is declared lost because of a suspicion alone, and
none is fenced. A suspicion confirms a parent's report that it has lost a child. It is also shown to
administrators, and cancels the peer's last answer to a probe. Such an answer only makes the failure detector
wait, and for no longer than a lease.

Gossip also carries *facts*: key-value pairs that each node publishes about itself. They are not
authenticated beyond membership, so they serve only for display and as hints.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol import events
from synod.engine.protocol.effects import SetStreams
from synod.gossip import effects
from synod.gossip.events import SetTier
from synod.gossip.members import Status, Tier

UNRELIABLE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""How long observations are unreliable after a stall or a link change; exceeds the heartbeat timeout."""

VERSION: Final = "version"
"""The fact that holds the version of a node's agent."""
OS: Final = "os"
"""The fact that holds a node's distribution and its version."""
KERNEL: Final = "kernel"
"""The fact that holds a node's kernel release."""
ADDRESS: Final = "address"
"""The fact that holds a node's address. Any member could forge it, so it is only a hint for inquiries."""
KEY_GENERATION: Final = "key_generation"
"""The fact that holds the generation of the gossip key with which a node encrypts."""

Event = (
    events.PeerStatusChanged
    | events.PeerAnsweredProbe
    | events.PeerFacts
    | events.PeerRoundTrip
    | events.NodeStalled
    | events.OwnLinkChanged
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion:
    """The status of a suspect or faulty peer, and the nodes that suspect it."""

    status: Status
    accusers: tuple[NodeName, ...]


def event_of(effect: effects.Effect) -> events.Event | None:
    """Translate an effect of gossip into an event for the node; None if only the host needs it."""
    match effect:
        case effects.StatusChanged(peer=peer, status=status, accusers=accusers):
            return events.PeerStatusChanged(peer=peer, status=status, accusers=accusers)
        case effects.ProbeAnswered(peer=peer):
            return events.PeerAnsweredProbe(peer=peer)
        case effects.RoundTripMeasured(peer=peer, span=span):
            return events.PeerRoundTrip(peer=peer, span=span)
        case effects.AttributesChanged(peer=peer, attributes=attributes):
            return events.PeerFacts(peer=peer, facts=attributes)
        case effects.NodeStalled(span=span):
            return events.NodeStalled(span=span)
        case _:
            return None


def tier_of(streams: SetStreams) -> SetTier:
    """Translate the streams that the engine has chosen into an event for gossip."""
    if streams.mesh is None:
        return SetTier(tier=Tier.SINGLE)
    mesh = tuple(sorted({*streams.mesh, *streams.parents, *streams.candidates}))
    return SetTier(tier=Tier.CHILD if mesh and not streams.mesh else Tier.MESH, mesh=mesh)


class Suspicions:
    """The latest results of gossip for each peer."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._suspicions: dict[NodeName, Suspicion] = {}
        self._probe_answered_at: dict[NodeName, Usec] = {}
        self._facts: dict[NodeName, dict[str, str]] = {}
        self._round_trips: dict[NodeName, Usec] = {}
        self._is_link_up = True
        self._unreliable_until = Usec(0)

    def take(self, event: Event) -> None:
        """Record an event from gossip or from the link monitor."""
        match event:
            case events.PeerStatusChanged(peer=peer, status=status, accusers=accusers):
                self._suspicions.pop(peer, None)
                if status in (Status.SUSPECT, Status.FAULTY):
                    self._suspicions[peer] = Suspicion(status=status, accusers=accusers)
                    self._probe_answered_at.pop(peer, None)
            case events.PeerAnsweredProbe(peer=peer):
                self._probe_answered_at[peer] = self._view.now
            case events.PeerFacts(peer=peer, facts=facts):
                self._facts[peer] = dict(facts)
            case events.PeerRoundTrip(peer=peer, span=span):
                self._round_trips[peer] = span
            case events.NodeStalled():
                self._distrust()
            case events.OwnLinkChanged(is_up=is_up):
                self._is_link_up = is_up
                self._distrust()

    def _distrust(self) -> None:
        self._unreliable_until = Usec(self._view.now + UNRELIABLE_USEC)
        self._view.timers.set(self, self._unreliable_until if self._is_link_up else None)

    def forget(self, peer: NodeName) -> None:
        """Forget a former member. A later member with the same name is another node."""
        for known in (self._suspicions, self._probe_answered_at, self._facts, self._round_trips):
            known.pop(peer, None)

    @property
    def is_unreliable(self) -> bool:
        """Whether live peers may appear dead, because of this node's own network link or a recent stall."""
        return not self._is_link_up or self._unreliable_until > self._view.now

    def has_answered_probe(self, peer: NodeName, since: Usec) -> bool:
        """Whether a peer has answered a probe at ``since`` or later, and was not suspected afterwards."""
        return self._probe_answered_at.get(peer, Usec(-1)) >= since

    def accusers(self, peer: NodeName) -> tuple[NodeName, ...]:
        """Return the nodes that suspect a peer; empty if it is considered alive."""
        suspicion = self._suspicions.get(peer)
        return () if suspicion is None else suspicion.accusers

    def round_trip(self, peer: NodeName) -> Usec | None:
        """Return the round trip to a possible parent, or None if it was not measured."""
        return self._round_trips.get(peer)

    def fact(self, peer: NodeName, name: str) -> str:
        """Return a fact that a node has published about itself, or an empty string."""
        return self._facts.get(peer, {}).get(name, "")
