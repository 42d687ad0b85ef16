# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sets of resources that keep apart from each other: one for each node, or evenly over zones.

Decides where a member of such a set may still go. Pacemaker has no such constraint: there each pair has to
be kept apart by a colocation of its own.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from synod.model.attributes import INFINITY
from synod.planner.core.facts import Cluster, Node, Spread
from synod.planner.core.tables import Table


@dataclass(slots=True, eq=False)
class Crowd:
    """How many members of one set are where."""

    members: frozenset[str]
    most: int
    """How many may have the same value."""
    values: dict[str, str]
    """Node -> what counts as its place; a node without one may run any number."""
    is_preference: bool
    count: Counter[str] = field(default_factory=Counter)

    def is_full(self, node: str) -> bool:
        """Return whether a node's place has all the members that it may have."""
        value = self.values.get(node)
        return value is not None and self.count[value] >= self.most


class Crowds:
    """All such sets of a cluster, by member."""

    def __init__(self, cluster: Cluster) -> None:
        """Begin with nothing placed."""
        self._of: dict[str, list[Crowd]] = {}
        for spread in cluster.spreads:
            crowd = _crowd(spread, cluster)
            for member in crowd.members:
                self._of.setdefault(member, []).append(crowd)

    def note(self, resource: str, node: str, sign: int) -> None:
        """Count a member in, or out again."""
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
        """Return whether a node's place has as many members of a resource's sets as it may have."""
        return any(crowd.is_full(node) and not crowd.is_preference for crowd in self._of.get(resource, ()))

    def density(self, resource: str, node: str) -> int:
        """Return how many of its sets' members are at a node's place already."""
        return sum(
            crowd.count[crowd.values[node]] for crowd in self._of.get(resource, ()) if node in crowd.values
        )

    def conflicts(self, resource: str, node: str) -> set[str]:
        """Return the resources one of which would have to leave before this one can go to a node."""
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
