# SPDX-License-Identifier: LGPL-2.1-or-later
"""Searches for moves of other resources that make room for a resource that fits on no node.

The search is a backtracking search that allows more moves in each round, so it finds a solution with the
fewest moves. ``Tunables`` limits the moves and the steps. Within these limits the search is exhaustive.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from synod.planner.core.working_set import Draft


@dataclass(slots=True, eq=False)
class Block:
    """Resources that must run on the same node."""

    ids: list[str] = field(default_factory=list)
    leaves: list[str] = field(default_factory=list)
    """The ids of the primitives in these resources."""
    wants: dict[str, int] = field(default_factory=dict)
    scores: dict[str, int] = field(default_factory=dict)
    """Node that all the resources allow -> the sum of their scores."""
    enemies: set[str] = field(default_factory=set)
    """Resources that may not run on the same node."""
    node: str = ""
    cost: int = 1
    """The number of moves that relocating the block counts as; 0 if it does not run yet."""


class Search:
    """Moves blocks between nodes, and updates the draft's free capacities and spread counts to match."""

    def __init__(self, draft: Draft, blocks: list[Block]) -> None:
        """Start from the blocks' current nodes."""
        self.draft = draft
        self.room = draft.room
        self.owner = {leaf: block for block in blocks for leaf in block.leaves}
        self.on: dict[str, dict[Block, None]] = {node: {} for node in draft.nodes}
        for block in blocks:
            if block.node:
                self.on[block.node][block] = None
        self.steps = 0
        self.moved: dict[Block, str] = {}
        """Block that the current attempt has moved -> its previous node."""

    def make_room(self, block: Block) -> bool:
        """Place a block with as few moves as possible; return whether that succeeded."""
        tunables = self.draft.cluster.tunables
        self.steps = tunables.tries
        for moves in range(tunables.repairs + 1):
            self.moved = {block: ""}
            if self._place((block,), moves):
                return True
        return False

    def _place(self, waiting: tuple[Block, ...], moves: int) -> bool:
        if not waiting:
            return True
        block, rest = waiting[0], waiting[1:]
        for node in sorted(block.scores, key=lambda node: (-block.scores[node], node)):
            self.steps -= 1
            if self.steps < 0:
                return False
            if node == self.moved[block]:
                continue
            if self._is_free(block, node):
                self._put(block, node)
                if self._place(rest, moves):
                    return True
                self._take(block)
                continue
            for victim in list(self._in_the_way(block, node)):
                if victim.cost <= moves:
                    self.moved[victim] = victim.node
                    self._take(victim)
                    if self._place((*waiting, victim), moves - victim.cost):
                        return True
                    self._put(victim, self.moved.pop(victim))
        return False

    def _is_free(self, block: Block, node: str) -> bool:
        room = self.room[node]
        return (
            all(amount <= room.get(kind, 0) for kind, amount in block.wants.items())
            and not any(other.enemies & set(block.ids) for other in self.on[node])
            and not any(self.draft.crowds.is_full(leaf, node) for leaf in block.leaves)
        )

    def _in_the_way(self, block: Block, node: str) -> Iterator[Block]:
        """Yield the blocks whose move could make room: those on the node, and members of a full spread."""
        conflicts = {
            conflicting for leaf in block.leaves for conflicting in self.draft.crowds.conflicts(leaf, node)
        }
        near = {
            self.owner[conflicting]: None for conflicting in sorted(conflicts) if conflicting in self.owner
        }
        for victim in {**self.on[node], **near}:
            if victim.node and victim not in self.moved:
                yield victim

    def _put(self, block: Block, node: str) -> None:
        self._count(block, node, 1)
        self.on[node][block] = None
        block.node = node

    def _take(self, block: Block) -> None:
        self._count(block, block.node, -1)
        del self.on[block.node][block]
        block.node = ""

    def _count(self, block: Block, node: str, sign: int) -> None:
        room = self.room[node]
        for kind, amount in block.wants.items():
            room[kind] = room.get(kind, 0) - sign * amount
        for leaf in block.leaves:
            self.draft.crowds.note(leaf, node, sign)
