# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mapping from nodes to a few distinct texts, stored as each text with the set of its nodes.

Most nodes have the same annotation of a unit, and most units are on the same nodes. So the sets are
immutable, and the operations on them are cached: maps that go through the same changes share their sets. The
caches affect only time and memory, never a result.
"""

from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from functools import lru_cache
from typing import Final, TypeVar, overload

from synod.base.ids import NodeName

NodeSet = frozenset[NodeName]
SETS_CACHED: Final = 64
"""More than the distinct sets that one entry usually changes. A set of 1,000 nodes takes 32 KiB."""

_Item = TypeVar("_Item")


class NodeMap(MutableMapping[NodeName, str]):
    """Behaves like a dict that is sorted by node. A lookup searches each distinct text's set."""

    __slots__ = ("groups",)

    def __init__(self, items: Mapping[NodeName, str] | None = None) -> None:
        self.groups: dict[str, NodeSet] = {}
        """The nodes of each text. No set is empty. Only this class modifies it."""
        if items:
            for text in dict.fromkeys(items.values()):
                self.groups[text] = frozenset(node for node, own in items.items() if own == text)

    @staticmethod
    def of_groups(groups: Mapping[str, NodeSet]) -> "NodeMap":
        """Return a map that shares these sets, which must be disjoint."""
        made = NodeMap()
        made.groups = {text: nodes for text, nodes in groups.items() if nodes}
        return made

    def copy(self) -> "NodeMap":
        """Return an independent map, in a time that does not depend on the number of nodes."""
        return NodeMap.of_groups(self.groups)

    @overload
    def get(self, node: NodeName, /) -> str | None: ...

    @overload
    def get(self, node: NodeName, /, default: str | _Item) -> str | _Item: ...

    def get(self, node: NodeName, /, default: object = None) -> object:
        """Return the text of a node, or ``default``."""
        for text, nodes in self.groups.items():
            if node in nodes:
                return text
        return default

    def __contains__(self, node: object) -> bool:
        for nodes in self.groups.values():  # noqa: SIM110 (a generator takes three times as long)
            if node in nodes:
                return True
        return False

    def __getitem__(self, node: NodeName) -> str:
        text = self.get(node)
        if text is None:
            raise KeyError(node)
        return text

    def __setitem__(self, node: NodeName, text: str) -> None:
        nodes = self.groups.get(text, frozenset())
        if node not in nodes:
            if node in self:
                del self[node]
            self.groups[text] = _with(nodes, node)

    def __delitem__(self, node: NodeName) -> None:
        text = self[node]
        self.groups[text] = _without(self.groups[text], node)
        if not self.groups[text]:
            del self.groups[text]

    def __iter__(self) -> Iterator[NodeName]:
        return iter(_sorted(tuple(self.groups.values())))

    def __len__(self) -> int:
        return sum(map(len, self.groups.values()))

    def __eq__(self, other: object) -> bool:
        return self.groups == other.groups if isinstance(other, NodeMap) else dict(self) == other

    def __repr__(self) -> str:
        return f"NodeMap({dict(self)})"


@lru_cache(SETS_CACHED)
def _with(nodes: NodeSet, node: NodeName) -> NodeSet:
    return nodes | {node}


@lru_cache(SETS_CACHED)
def _without(nodes: NodeSet, node: NodeName) -> NodeSet:
    return nodes - {node}


@lru_cache(SETS_CACHED)
def _sorted(sets: tuple[NodeSet, ...]) -> tuple[NodeName, ...]:
    return tuple(sorted(node for nodes in sets for node in nodes))


def to_bitmap(order: Iterable[_Item], chosen: frozenset[_Item]) -> bytes:
    """Return little-endian bits in which bit N tells whether item N of ``order`` is chosen.

    Trailing zero bytes are omitted, so the result does not change when items are appended to ``order``.
    """
    bits = sum(1 << place for place, item in enumerate(order) if item in chosen)
    return bits.to_bytes((bits.bit_length() + 7) // 8, "little")


def from_bitmap(order: Iterable[_Item], bitmap: bytes) -> list[_Item]:
    """List the items that to_bitmap() has marked. Bits beyond the end of ``order`` are ignored."""
    places = zip(range(8 * len(bitmap)), order, strict=False)
    return [item for place, item in places if bitmap[place >> 3] >> (place & 7) & 1]
