# SPDX-License-Identifier: LGPL-2.1-or-later
"""Score tables, and a cache of the results that are computed from them.

Tables are immutable, and most resources of a cluster share a few of them. Results are therefore cached by
the identity of the table. A chain of colocations then costs a few lookups for each resource, instead of a
pass over all nodes.
"""

from collections.abc import Callable, Container, Mapping

from synod.model.attributes import INFINITY

Table = Mapping[str, int]
"""Node -> score; a node that is missing may not run the resource."""


class Tables:
    """A cache of results computed from tables. It is valid while the set of usable nodes is unchanged."""

    __slots__ = ("_has_one", "_leading", "_made", "_same", "floor", "usable")

    def __init__(self, usable: Container[str], floor: int) -> None:
        """Create an empty cache; ``floor`` is the lowest score at which a node is allowed."""
        self.usable = usable
        self.floor = floor
        self._made: dict[tuple[object, ...], tuple[Table, ...]] = {}
        self._leading: dict[int, tuple[int, list[str], Table]] = {}
        self._has_one: dict[int, tuple[bool, Table]] = {}
        self._same: dict[tuple[tuple[str, int], ...], Table] = {}

    def make(self, key: tuple[object, ...], sources: tuple[Table, ...], maker: Callable[[], Table]) -> Table:
        """Return the table that ``maker`` computes from ``sources``, from the cache if possible.

        ``key`` must identify the operation and all its other inputs. Equal results are the same object.
        """
        key = (*key, *map(id, sources))
        found = self._made.get(key)
        if found is None:
            made = maker()
            made = self._same.setdefault(tuple(made.items()), made)
            found = self._made[key] = (made, *sources)  # keeps the sources alive, so their ids stay valid
        return found[0]

    def leading(self, table: Table) -> tuple[int, list[str]]:
        """Return the best score and the usable nodes that have it; -INFINITY without a node."""
        found = self._leading.get(id(table))
        if found is None:
            usable = self.usable
            scores = [(score, node) for node, score in table.items() if node in usable]
            top = max(scores)[0] if scores else -INFINITY
            found = self._leading[id(table)] = (top, [node for score, node in scores if score == top], table)
        return found[0], found[1]

    def has_one(self, table: Table) -> bool:
        """Return whether a table allows exactly one usable node."""
        found = self._has_one.get(id(table))
        if found is None:
            count = sum(score >= self.floor and node in self.usable for node, score in table.items())
            found = self._has_one[id(table)] = (count == 1, table)
        return found[0]
