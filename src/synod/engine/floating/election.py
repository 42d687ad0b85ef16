# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rules by which a node claims a floating group, and gives it up (docs/safety.md, 11.2 to 11.4).

A node first *bids*, and holds the group only when all nodes in contact have answered that bid without a
claim of their own. Of two nodes that bid at the same time, each therefore sees the other's bid. Offers are
compared only by their own values, so that nodes with different copies of the log agree on the better one.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from synod.base.ids import NodeName
from synod.engine.protocol.claims import Claim
from synod.engine.protocol.messages import Offer
from synod.planner.units.floating import tie_break


@dataclass(frozen=True, slots=True, kw_only=True)
class Election:
    """What one node knows about a group."""

    me: NodeName
    own: Offer
    others: Mapping[NodeName, Offer]
    """The offers of the nodes that are in contact."""
    is_complete: bool
    """Whether no other node is awaited."""

    def may_bid(self, *, is_deferring: bool) -> bool:
        """Whether the group is vacant, and this node should take it.

        With ``is_deferring`` it is left to a node whose offer is better, or is about an older request.
        """
        if not (self.own.is_ready and self.is_complete and self._is_unclaimed):
            return False
        if any(offer.revision > self.own.revision for offer in self.others.values()):
            return False  # the log is about to bring a request, which may be a stop
        return not is_deferring or not any(
            offer.revision < self.own.revision or (offer.is_fit and self._is_better(name, offer))
            for name, offer in self.others.items()
        )

    @property
    def is_outbid(self) -> bool:
        """Whether this node must withdraw its bid."""
        return not self.own.is_fit or any(
            offer.claim is Claim.HOLDING or (offer.claim is Claim.BIDDING and self._is_better(name, offer))
            for name, offer in self.others.items()
        )

    @property
    def is_unopposed(self) -> bool:
        """Whether this node may hold the group, once its bid is answered."""
        return self.is_complete and self._is_unclaimed

    @property
    def _is_unclaimed(self) -> bool:
        return all(offer.claim is Claim.NONE for offer in self.others.values())

    @property
    def holders(self) -> list[NodeName]:
        """The other nodes that hold the group."""
        return [name for name, offer in self.others.items() if offer.claim is Claim.HOLDING]

    def surviving_holder(self, *, fails_back: bool) -> NodeName:
        """Return the node that keeps the group if this node and others hold it.

        The instance that works comes first, and then the one that the clients have most likely used. With
        ``fails_back`` the score comes before that, because the group would otherwise move a second time.
        """

        def rank(name: NodeName) -> tuple[object, ...]:
            offer = self.own if name == self.me else self.others[name]
            history = not offer.was_cut_off, not offer.is_substitute, not offer.has_booted_alone
            score = offer.score if fails_back else 0
            return offer.is_running, -offer.missing, score, *history, *_rank(name, offer)

        return max((self.me, *self.holders), key=rank)

    def best_of(self, names: Iterable[NodeName]) -> NodeName | None:
        """Return the one of these other nodes that would win an election."""
        return max(names, key=lambda name: _rank(name, self.others[name]), default=None)

    def reason_to_move(self, failback_target: NodeName | None, *, is_paused: bool) -> str:
        """Return why the holder should leave the group to another node, or ""."""
        own = self.own
        for name, offer in self.others.items():
            if not offer.is_ready or offer.revision != own.revision or offer.missing > own.missing:
                continue
            if offer.is_pinned:
                return f"it was moved to {name}"
            if offer.missing < own.missing and not is_paused:
                return f"{name} can run more of its units"
            if name == failback_target and not is_paused:
                return f"Failback=yes, and its preferred node {name} is back"
        return ""

    def _is_better(self, name: NodeName, offer: Offer) -> bool:
        return _rank(name, offer) > _rank(self.me, self.own)


def _rank(node: NodeName, offer: Offer) -> tuple[int, bool, int, bytes, NodeName]:
    """Order the offers for a vacant group."""
    return -offer.missing, offer.is_pinned, offer.score, tie_break(offer.units, node), node
