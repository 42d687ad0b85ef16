# SPDX-License-Identifier: LGPL-2.1-or-later
"""Spread constraints: limits on how many members of a set run on the same node or in the same zone.

This module decides on which nodes another member may be placed. Pacemaker has no such constraint, and needs
an anti-colocation for each pair instead.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from synod.model.attributes import INFINITY
from synod.planner.core.facts import Cluster, Node, Spread
from synod.planner.core.tables import Table


@dataclass(slots=True, eq=False)
class Crowd:
    """The number of members of a spread in each place."""

    members: frozenset[str]
    most: int
    """The most members that a place may have."""
    values: dict[str, str]
    """Node -> its place. A node without a place may run any number of members."""
    is_preference: bool
    count: Counter[str] = field(default_factory=Counter)

    def is_full(self, node: str) -> bool:
        """Return whether a node's place has reached the limit."""
        value = self.values.get(node)
        return value is not None and self.count[value] >= self.most


class Crowds:
    """All spreads of a cluster, indexed by member."""

    def __init__(self, cluster: Cluster) -> None:
        """Start with no member placed."""
        self._of: dict[str, list[Crowd]] = {}
        for spread in cluster.spreads:
            crowd = _crowd(spread, cluster)
            for member in crowd.members:
                self._of.setdefault(member, []).append(crowd)

    def note(self, resource: str, node: str, sign: int) -> None:
        """Count a member on a node if ``sign`` is 1, or remove it from the count if -1."""
        for crowd in self._of.get(resource, ()):
            if node in crowd.values:
                crowd.count[crowd.values[node]] += sign

    def thin(self, resource: str, table: Table, has_choice: Callable[[Table], bool]) -> Table:
        """Rule out the nodes that are full for a resource; mandatory spreads come before optional ones."""
        for crowd in sorted(self._of.get(resource, ()), key=lambda crowd: crowd.is_preference):
            left = {node: -INFINITY if crowd.is_full(node) else score for node, score in table.items()}
            if not crowd.is_preference or has_choice(left):
                table = left
        return table

    def is_full(self, resource: str, node: str) -> bool:
        """Return whether a node's place has reached the limit of any mandatory spread of a resource."""
        return any(crowd.is_full(node) and not crowd.is_preference for crowd in self._of.get(resource, ()))

    def density(self, resource: str, node: str) -> int:
        """Return how many members of a resource's spreads are already in a node's place."""
        return sum(
            crowd.count[crowd.values[node]] for crowd in self._of.get(resource, ()) if node in crowd.values
        )

    def conflicts(self, resource: str, node: str) -> set[str]:
        """Return the other members of the mandatory spreads that keep a resource off a node."""
        crowds = [
            crowd for crowd in self._of.get(resource, ()) if crowd.is_full(node) and not crowd.is_preference
        ]
        return {member for crowd in crowds for member in crowd.members if member != resource}


def _crowd(spread: Spread, cluster: Cluster) -> Crowd:
    values = {node.name: value for node in cluster.nodes if (value := _value(node, spread.attribute))}
    places = {values[node.name] for node in cluster.nodes if node.is_usable and node.name in values}
    even = -(-len(spread.members) // max(len(places), 1))
    return Crowd(frozenset(spread.members), spread.most or even, values, spread.is_preference)


def _value(node: Node, attribute: str) -> str:
    return node.attributes.get(attribute, "") if attribute else node.name
