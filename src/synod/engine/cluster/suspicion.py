# SPDX-License-Identifier: LGPL-2.1-or-later
"""Hearsay: what gossip thinks of the peers, and whether this node may trust its own ears.

Decides what counts as a contradiction to a silence. Refuses to prove anything: a suspicion is shown, and
takes back what was said in somebody's favour, but nobody is lost, fenced or succeeded because of it (safety
section 1 lists the proofs). It can only make this node wait, and never longer than a lease.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol import events
from synod.gossip import effects
from synod.gossip.members import Status

BLIND_USEC: Final = Usec(1 * USEC_PER_SEC)
"""After this node stood still, or its link was down: longer than a stream takes to fall silent."""

VERSION: Final = "version"
"""Fact of every node: the version of its agent."""
OS: Final = "os"
"""Its distribution, with the version of that."""
KERNEL: Final = "kernel"
"""The release of its kernel."""

Event = (
    events.PeerStatusChanged
    | events.PeerAnsweredProbe
    | events.PeerFacts
    | events.NodeStalled
    | events.OwnLinkChanged
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion:
    """What is thought of a peer that seems not to be well."""

    status: Status
    accusers: tuple[NodeName, ...]


def event_of(effect: effects.Effect) -> events.Event | None:
    """Return what the node has to know of an effect of gossip; the rest is the host's business."""
    match effect:
        case effects.StatusChanged(peer=peer, status=status, accusers=accusers):
            return events.PeerStatusChanged(peer=peer, status=status, accusers=accusers)
        case effects.ProbeAnswered(peer=peer):
            return events.PeerAnsweredProbe(peer=peer)
        case effects.AttributesChanged(peer=peer, attributes=attributes):
            return events.PeerFacts(peer=peer, facts=attributes)
        case effects.NodeStalled(span=span):
            return events.NodeStalled(span=span)
        case _:
            return None


class Suspicions:
    """The latest word on each peer."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._thoughts: dict[NodeName, Suspicion] = {}
        self._probe_answered_at: dict[NodeName, Usec] = {}
        self._facts: dict[NodeName, dict[str, str]] = {}
        self._is_link_up = True
        self._blind_until = Usec(0)

    def take(self, event: Event) -> None:
        """Note a word."""
        match event:
            case events.PeerStatusChanged(peer=peer, status=status, accusers=accusers):
                self._thoughts.pop(peer, None)
                if status in (Status.SUSPECT, Status.FAULTY):
                    self._thoughts[peer] = Suspicion(status=status, accusers=accusers)
                    self._probe_answered_at.pop(peer, None)
            case events.PeerAnsweredProbe(peer=peer):
                self._probe_answered_at[peer] = self._view.now
            case events.PeerFacts(peer=peer, facts=facts):
                self._facts[peer] = dict(facts)
            case events.NodeStalled():
                self._blind_until = Usec(self._view.now + BLIND_USEC)
            case events.OwnLinkChanged(is_up=is_up):
                self._is_link_up = is_up
                self._blind_until = Usec(self._view.now + BLIND_USEC)

    def forget(self, peer: NodeName) -> None:
        """Forget who is no member any more: one of the same name is another node."""
        for known in (self._thoughts, self._probe_answered_at, self._facts):
            known.pop(peer, None)

    @property
    def deadline(self) -> Usec | None:
        """When this node may trust its ears again."""
        return self._blind_until if self._is_link_up and self._blind_until > self._view.now else None

    @property
    def is_blind(self) -> bool:
        """Whether this node would hear nobody, whoever lives: then it accuses nobody."""
        return not self._is_link_up or self._blind_until > self._view.now

    def has_answered_probe(self, peer: NodeName, since: Usec) -> bool:
        """Whether a peer has answered since a moment, and nobody has missed it after that."""
        return self._probe_answered_at.get(peer, Usec(-1)) >= since

    def accusers(self, peer: NodeName) -> tuple[NodeName, ...]:
        """Return who suspects a peer; nobody when it is thought to be well."""
        thought = self._thoughts.get(peer)
        return () if thought is None else thought.accusers

    def fact(self, peer: NodeName, name: str) -> str:
        """Return what a node says of itself; empty when it has not said it."""
        return self._facts.get(peer, {}).get(name, "")
