# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ranks the possible parents of a child, and decides when the child moves to spread the load.

Children decide without talking to each other, and many decide at the same moment. So equally suitable
parents are ordered by a hash of both names (rendezvous hashing; Thaler and Ravishankar, 1998), and a child
leaves an overloaded parent only with a probability that would remove half of the excess.
"""

import hashlib
from collections.abc import Sequence
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.view import NodeView
from synod.model.attributes import ZONE
from synod.model.commands import NodeState, RequestedRole

CHILDREN: Final = "children"
"""The gossip fact that holds the number of a parent's children."""
JITTER_USEC: Final = 10 * USEC_PER_MSEC
"""A parent is distant if its round trip exceeds twice the shortest by more than this."""
IMBALANCE_PERCENT: Final = 20
"""The difference between two parents' loads, relative to the mean, that is worth a new stream."""


def fraction(*values: object) -> float:
    """Return a number from 0 to below 1 that depends only on the values, and is spread evenly."""
    digest = hashlib.sha256(" ".join(str(value) for value in values).encode()).digest()
    return int.from_bytes(digest[:4], "big") / (1 << 32)


class Choice:
    """Compares the candidates by the replicated state and by the results of gossip."""

    def __init__(self, view: NodeView, suspicions: Suspicions) -> None:
        self._view = view
        self._suspicions = suspicions

    def ranked(self, candidates: Sequence[NodeName]) -> list[NodeName]:
        """Sort the candidates, best first."""
        drawbacks = self._drawbacks(candidates)
        return sorted(candidates, key=lambda name: (drawbacks[name], fraction(self._view.me, name)))

    def better(self, parent: NodeName, others: Sequence[NodeName]) -> NodeName | None:
        """Return the candidate to which the child should move now, or None if it stays with its parent."""
        drawbacks = self._drawbacks([parent, *others])
        least = min(drawbacks.values())
        if drawbacks[parent] > least:
            return self.ranked([parent, *others])[0]
        facts = {
            name: self._suspicions.fact(name, CHILDREN) for name in drawbacks if drawbacks[name] == least
        }
        loads = {name: int(fact[:9]) for name, fact in facts.items() if fact.isdecimal()}
        if not loads.get(parent):
            return None
        own, mean = loads[parent], sum(loads.values()) / len(loads)
        margin = max(2.0, mean * IMBALANCE_PERCENT / 100)
        lighter = [name for name, load in loads.items() if load < mean and load + margin <= own]
        me, now = self._view.me, self._view.now
        if not lighter or fraction(me, now) >= (own - mean) / own / 2:
            return None
        return min(lighter, key=lambda name: fraction(me, now, name))

    def _drawbacks(self, candidates: Sequence[NodeName]) -> dict[NodeName, list[bool]]:
        """Return the drawbacks of each candidate, the most important first."""
        view, suspicions = self._view, self._suspicions
        own = view.state.nodes.get(view.me)
        zone = own.attribute(ZONE) if own is not None else None
        trips = {name: suspicions.round_trip(name) or 0 for name in candidates}
        shortest = min((trip for trip in trips.values() if trip), default=0)
        found: dict[NodeName, list[bool]] = {}
        for name in candidates:
            row = view.state.nodes.get(name)
            found[name] = [
                row is None or row.state is not NodeState.ONLINE,
                name != view.parent and bool(suspicions.accusers(name)),
                row is not None and row.is_avoided,
                own is not None and own.preferred_parent != name,
                row is not None and row.role is RequestedRole.WITNESS,
                row is not None and zone is not None and row.attribute(ZONE) != zone,
                trips[name] > 2 * shortest + JITTER_USEC,
            ]
        return found
