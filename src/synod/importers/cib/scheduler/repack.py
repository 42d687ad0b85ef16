# SPDX-License-Identifier: LGPL-2.1-or-later
"""Moves as few resources as possible to make room for resources that fit on no node.

Pacemaker places one resource after the other, which can leave a resource stopped although a placement for
all exists. Resources that must run together move together. Clones, bundles and resources that are colocated
with them do not move.
"""

from synod.importers.cib.scheduler.resources import begin
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Kind, Location, Role
from synod.planner.core.search import Block, Search
from synod.planner.core.working_set import Draft, Item


def repair(draft: Draft) -> list[Location]:
    """Search nodes for the unplaced resources.

    Return locations that pin all movable resources to the result, or an empty list if nothing was gained.
    """
    blocks = _blocks(draft)
    search = Search(draft, blocks)
    stopped = [block for block in blocks if not block.node and block.scores]
    if not sum(search.make_room(block) for block in stopped):
        return []
    return [
        Location(resource=name, scores={node: -INFINITY for node in draft.nodes if node != block.node})
        for block in blocks
        for name in block.ids
    ]


def _blocks(draft: Draft) -> list[Block]:
    """Group the movable resources into blocks that must run on the same node."""
    above: dict[str, str] = {}

    def find(name: str) -> str:
        while above.setdefault(name, name) != name:
            name = above[name]
        return name

    tops = {item.id: item for item in draft.tops}
    enemies: dict[str, set[str]] = {}
    fixed = {item.id for item in draft.tops if not _is_simple(item)}
    for pair in draft.cluster.pairs:
        is_plain = not (pair.attribute or pair.dependent_role or pair.primary_role)
        if pair.dependent not in tops or pair.primary not in tops or not is_plain:
            fixed |= {draft.items[name].top.id for name in (pair.dependent, pair.primary)}
        elif pair.score >= INFINITY:
            above[find(pair.dependent)] = find(pair.primary)
        elif pair.score <= -INFINITY:
            enemies.setdefault(pair.dependent, set()).add(pair.primary)
            enemies.setdefault(pair.primary, set()).add(pair.dependent)
    fixed = {find(name) for name in fixed}
    blocks: dict[str, Block] = {}
    tables = {item.id: item for item in begin(draft.cluster).tops}
    for item in draft.tops:
        if find(item.id) not in fixed:
            block = blocks.setdefault(find(item.id), Block())
            _enter(block, item, tables[item.id], enemies.get(item.id, set()))
    return list(blocks.values())


def _is_simple(item: Item) -> bool:
    """Return whether a resource is a managed primitive or colocated group that the search may move."""
    facts = item.facts
    is_whole = item.kind is Kind.PRIMITIVE or (item.kind is Kind.GROUP and facts.is_colocated)
    leaves = list(item.leaves())
    is_free = all(leaf.is_managed and not leaf.facts.launched and not leaf.facts.launcher for leaf in leaves)
    return is_whole and is_free and not facts.is_connection and facts.next_role is not Role.STOPPED


def _enter(block: Block, item: Item, fresh: Item, enemies: set[str]) -> None:
    """Add a resource to a block."""
    is_first = not block.ids
    block.ids.append(item.id)
    block.enemies |= enemies
    block.node = item.place()
    for leaf, untouched in zip(item.leaves(), fresh.leaves(), strict=True):
        block.leaves.append(leaf.id)
        for kind, amount in leaf.facts.utilization.items():
            block.wants[kind] = block.wants.get(kind, 0) + amount
        may = {
            node: score
            for node, score in untouched.table.items()
            if untouched.may(node) and node in item.draft.usable
        }
        block.scores = (
            may
            if is_first
            else {node: score + may[node] for node, score in block.scores.items() if node in may}
        )
        is_first = False
