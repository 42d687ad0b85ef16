# SPDX-License-Identifier: LGPL-2.1-or-later
"""Places instances one after the other, by translating units and nodes into the terms of the planner core.

This module decides which units influence where an instance goes. The core adds up the scores, drops
preferences that would leave no node, and chooses, as it does for an imported configuration. The differences
from Pacemaker are data: ``NATIVE``, and the order of placement.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import chain
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY, STRATEGY, value_of
from synod.model.commands import NodeState
from synod.model.placement import Spread, Use
from synod.model.rows import Row
from synod.model.state import ClusterState
from synod.planner.core.capacity import rule_out_small, take_room
from synod.planner.core.colocation import add_dependent_scores, colocate
from synod.planner.core.facts import Cluster, Resource, Strategy, Tunables
from synod.planner.core.primitive import Primitive, best
from synod.planner.core.search import Search
from synod.planner.core.tables import Table as Numbers
from synod.planner.core.working_set import Colocation, Draft
from synod.planner.units.capacity import blocks, crowds, describe, sized
from synod.planner.units.constraints import Placed, is_heard
from synod.planner.units.score import Reason, Score, Table
from synod.planner.units.score_tables import ScoreTables, number
from synod.planner.units.shortages import lacks, shortages

NATIVE: Final = Tunables(fences=False, floor=1 - INFINITY, repairs=3, tries=2000)
"""The core's settings for annotated units. The cluster's properties supply the strategy.

The engine does the fencing. A node with a negative score is better than no node. Up to three units may be
moved for a unit that fits nowhere. The agent blocks during that search, which takes 60 ms when 1,000 units
share the capacity.
"""

_NOT_FOR_ALL: Final = Reason(-INFINITY, "not enough capacity for the unit together with its colocated units")

_Voice = tuple[Colocation, Row, tuple[UnitName, ...]]
"""A follower's colocation, the follower, and the units that are assumed to share its node."""


class Placer:
    """Chooses nodes for instances, and tracks the resulting placement.

    A follower of a unit is a unit that names it in ColocateWith=.
    """

    def __init__(self, state: ClusterState, placed: Placed) -> None:
        """Start from an existing placement. The placer modifies ``placed`` from then on."""
        self.placed = placed
        self._state = state
        self._nodes = sorted(name for name, node in state.nodes.items() if node.state is not NodeState.LEFT)
        self.sized = sized(state)
        strategy = Strategy[value_of(state.properties, STRATEGY).upper()]
        self._draft = Draft(
            Cluster(
                nodes=describe([state.nodes[name] for name in self._nodes], self.sized, strategy),
                resources=(),
                tunables=replace(NATIVE, strategy=strategy),
                spreads=crowds(self.sized),
                load=Counter(chain.from_iterable(placed.values())),
            )
        )
        self._score_tables = ScoreTables(state, self._nodes, self._draft.tables)
        for row in self.sized:
            for node in placed.get(row.unit, ()):
                self._claim(row, node)

    @property
    def load(self) -> Mapping[str, int]:
        """How many instances are on each node."""
        return self._draft.load

    @property
    def nodes(self) -> list[NodeName]:
        """The members of the cluster, sorted by name."""
        return self._nodes

    def place(self, row: Row) -> NodeName | None:
        """Choose a node for another instance and record it there; return None if no node is eligible."""
        node = NodeName(self._candidate(row, self.placed).assign("", stops=True))
        self._draft.dissolve()
        if node:
            self.placed[row.unit] = (*self.placed.get(row.unit, ()), node)
        return node or None

    def put(self, row: Row, node: NodeName) -> None:
        """Record an instance that is already on a node."""
        self.placed[row.unit] = (*self.placed.get(row.unit, ()), node)
        self._draft.load[node] = self._draft.load.get(node, 0) + 1
        self._claim(row, node)

    def replace(self, row: Row, home: NodeName) -> NodeName | None:
        """Return the node that the instance on ``home`` would get if it were placed now; do not move it."""
        self.remove(row, home)
        node = self.place(row)
        if node is not None:
            self.remove(row, node)
        self.put(row, home)
        return node

    def remove(self, row: Row, node: NodeName) -> None:
        """Undo put()."""
        self.move(row.unit, node, None)
        self._claim(row, node, -1)

    def _claim(self, row: Row, node: NodeName, sign: int = 1) -> None:
        """Reserve an instance's capacity on a node, even if it does not fit; ``sign`` -1 releases it."""
        if node in self._draft.nodes and row.spec is not None:
            take_room(self._draft, {use.attribute: use.amount for use in row.spec.uses}, node, sign)
            self._draft.crowds.note(row.unit, node, sign)

    def open_nodes(self, row: Row, placed: Placed) -> list[NodeName]:
        """List the eligible nodes for another instance, assuming the placement ``placed``."""
        item = self._candidate(row, placed)
        item.negotiate()
        self._draft.dissolve()
        return [name for name in self._nodes if item.may(name)]

    def choose(self, numbers: Numbers) -> NodeName | None:
        """Choose by score, then the fewest instances, then the first name."""
        return NodeName(Primitive(self._draft, Resource(id="", table=numbers), None).choose("")) or None

    def is_emptier(self, node: NodeName, other: NodeName) -> bool:
        """Whether Strategy= prefers one node to another at equal scores, for more than its name."""
        draft = self._draft
        is_packing = draft.cluster.tunables.strategy is Strategy.MINIMAL
        return not is_packing and best(draft, [node, other], other) == node

    def find_to_clear(self, row: Row) -> tuple[NodeName | None, tuple[Reason, ...]]:
        """Find the node from which the fewest units of lower priority have to move for this unit.

        Return the node and the obstacles that name these units, or (None, ()). The node is reserved for the
        unit, so that none of them is placed there again in this plan.
        """
        if not any(self.score(row, name).can_be_cleared for name in self._nodes):
            return None, ()  # weigh() would visit all followers, and they only add obstacles
        table = {name: score for name, score in self.weigh(row).items() if score.can_be_cleared}
        fewest = min((len(score.obstacles) for score in table.values()), default=0)
        node = self.choose(
            {name: score.preferences for name, score in table.items() if len(score.obstacles) == fewest}
        )
        if node is None:
            return None, ()
        self._score_tables.kept.setdefault(node, []).append(row.unit)
        self._claim(row, node)
        return node, table[node].obstacles

    def lacks(self, row: Row, node: NodeName) -> list[Use | Spread]:
        """List the Uses= and Spread= terms that another instance would violate on a node."""
        return lacks(self._draft, row, node)

    def shortage(self, row: Row, node: NodeName) -> str:
        """Return why another instance would not fit on a node, even if other units made room; else ""."""
        found = shortages(self._state, self._draft, row, node, self.sized, self.placed)
        return next((one.text for one in found if one.yielding is None), "")

    def excess(self, rows: list[Row], node: NodeName) -> list[UnitName]:
        """List the units that would not fit on a node if these units came there, one after the other."""
        found = []
        for row in rows:
            if self.lacks(row, node):
                found.append(row.unit)
            self._claim(row, node)
        for row in rows:
            self._claim(row, node, -1)
        return found

    def refusals(self, row: Row) -> dict[NodeName, str]:
        """Return for each node why it may not run another instance; "" if it may, or if room can be made."""
        found = {
            name: next((one.text for one in self.score(row, name).obstacles if one.yielding is None), "")
            for name in self._nodes
        }
        if all(found.values()):
            moves = self.rearrange(row)
            found |= {moves[row.unit]: ""} if moves else {}
        return found

    def rearrange(self, row: Row) -> dict[UnitName, NodeName]:
        """Search for moves of other units that make room for another instance.

        Return the new nodes, beginning with the node of the unit itself, or an empty dict if the search
        fails. The capacity on the new nodes is reserved from then on.
        """
        for use in row.spec.uses if row.spec is not None else ():
            if sum(max(room.get(use.attribute, 0), 0) for room in self._draft.room.values()) < use.amount:
                return {}  # even all nodes together have too little
        pieces = blocks(self._state, self._score_tables, row, self.sized, self.placed)
        before = [piece.node for piece in pieces]
        if not Search(self._draft, pieces).make_room(pieces[0]):
            return {}
        moves = dict[UnitName, NodeName]()
        for piece, node in zip(pieces, before, strict=True):
            if piece.node != node:
                moved = self._state.rows[UnitName(piece.ids[0])]
                moves[moved.unit] = NodeName(piece.node)
                if moved.grant_on(NodeName(node)) is not None:
                    self._claim(moved, NodeName(node))  # it uses the old node until it has stopped
        return moves

    def move(self, unit: UnitName, old: NodeName | None, new: NodeName | None) -> None:
        """Record that an instance changes its node. The core has already accounted for the capacity."""
        places = [node for node in self.placed.get(unit, ()) if node != old]
        self.placed[unit] = (*places, *([new] if new is not None else []))
        for node, sign in (old, -1), (new, 1):
            if node is not None:
                self._draft.load[node] += sign

    def weigh(self, row: Row) -> Table:
        """Return each node's score with its reasons, including the preferences of followers.

        If no node is eligible, followers are evaluated on the nodes that units of lower priority would
        leave.
        """
        table = {name: self.score(row, name) for name in self._nodes}
        is_open = any(score.is_open for score in table.values())
        item = self._item(
            row,
            {
                name: number(score) if is_open or not score.can_be_cleared else score.preferences
                for name, score in table.items()
            },
        )
        voices = self._add_followers(item, row, self.placed)
        for colocation in item.followed:
            add_dependent_scores(item, colocation)
        for colocation, follower, along in voices:
            if colocation.is_heard:
                table = {name: self._add(score, follower, name, along) for name, score in table.items()}
        before = [name for name in self._nodes if is_open and item.may(name)]
        rule_out_small(item)
        for name in before:
            if not item.may(name):
                table[name] = Score((*table[name].reasons, _NOT_FOR_ALL))
        self._draft.dissolve()
        return table

    def score(self, row: Row, node: NodeName, along: tuple[UnitName, ...] = ()) -> Score:
        """Return a unit's own score on a node, assuming that the units in ``along`` are there too."""
        found = self._score_tables.score(row, node, self.placed, along)
        if node in self.placed.get(row.unit, ()):
            return found
        more = shortages(self._state, self._draft, row, node, self.sized, self.placed)
        return Score((*found.reasons, *more))

    def numbers(self, row: Row, placed: Placed, along: tuple[UnitName, ...] = ()) -> Numbers:
        """Return a unit's score for each node, with -INFINITY for the nodes that lack capacity."""
        found = self._score_tables.ask(row, placed, along)
        if row.spec is None or not row.spec.needs_room:
            return found
        there = placed.get(row.unit, ())
        full = [name for name in self._nodes if name not in there and self.lacks(row, name)]
        return {**found, **dict.fromkeys(full, -INFINITY)} if full else found

    def _add(self, score: Score, follower: Row, node: NodeName, along: tuple[UnitName, ...]) -> Score:
        found = self.score(follower, node, along)
        more = (Reason(one.points, f"for colocated {follower.unit}: {one.text}") for one in found.reasons)
        return Score((*score.reasons, *more))

    def _candidate(self, row: Row, placed: Placed) -> Primitive:
        """Return the core's item for another instance, with its followers if several nodes are eligible."""
        item = self._item(row, self.numbers(row, placed))
        if self._draft.has_choice(item.table) and not self._draft.tables.has_one(item.table):
            self._add_followers(item, row, placed)
        return item

    def _add_followers(self, item: Primitive, row: Row, placed: Placed) -> list[_Voice]:
        """Colocate the unit's direct and indirect followers with ``item``, each follower only once."""
        found: list[_Voice] = []
        heads = {row.unit: item}
        for leader in (queue := [row.unit]):
            for follower in followers(self._state, leader):
                if follower.unit in heads or follower.spec is None:
                    continue
                if not is_heard(follower, self._state.rows[leader]):
                    continue
                others = (name for name in follower.spec.colocate_with if name != leader)
                along = (leader, *(name for name in others if self._goes_along(name, leader, placed)))
                one = self._item(follower, self.numbers(follower, placed, along))
                one.is_assigned = bool(placed.get(follower.unit))
                colocation = Colocation(dependent=one, primary=heads[leader], score=INFINITY)
                colocate(colocation)
                found.append((colocation, follower, along))
                heads[follower.unit] = one
                queue.append(follower.unit)
        return found

    def _goes_along(self, unit: UnitName, leader: UnitName, placed: Placed) -> bool:
        """Whether a unit would be placed on the node of ``leader``. A per-node unit never moves."""
        row = self._state.rows.get(unit)
        if row is not None and row.is_per_node:
            return False
        return unit in self._state.edges.followed_by.get(leader, ()) or not placed.get(unit)

    def _item(self, row: Row, numbers: Numbers) -> Primitive:
        if row.spec is None:
            return Primitive(self._draft, Resource(id=row.unit, table=numbers), None)
        uses = {use.attribute: use.amount for use in row.spec.uses}
        facts = Resource(id=row.unit, priority=row.spec.priority, table=numbers, utilization=uses)
        return Primitive(self._draft, facts, None)


def followers(state: ClusterState, unit: UnitName) -> list[Row]:
    """List the exclusive units that should run and have ColocateWith= on a unit, by priority and name."""
    rows = [state.rows[name] for name in state.edges.followed_by.get(unit, ()) if name in state.rows]
    heard = [row for row in rows if row.is_due or (row.is_wanted and row.is_frozen and row.grants)]
    wanted = [row for row in heard if row.spec is not None and row.spec.is_exclusive]
    return sorted(wanted, key=importance)


def in_turn(rows: Iterable[Row]) -> list[Row]:
    """Sort by importance(). At equal priority, the target of an affinity precedes the unit that has it."""
    known = {row.unit: row for row in sorted(rows, key=importance)}
    found, seen = dict[UnitName, Row](), dict[UnitName, None]()
    stack = list(reversed(known))
    while stack:
        row = known[stack.pop()]
        ahead = [name for name in _judged(row) if name in known and name not in seen]
        ahead = [name for name in ahead if importance(known[name])[0] == importance(row)[0]]
        if ahead and row.unit not in seen:
            stack += [row.unit, *reversed(ahead)]
        else:
            found.setdefault(row.unit, row)
        seen[row.unit] = None
    return list(found.values())


def _judged(row: Row) -> list[UnitName]:
    return sorted(one.unit for one in (*row.spec.prefer_with, *row.spec.prefer_apart)) if row.spec else []


def importance(row: Row) -> tuple[int, UnitName]:
    """Return a key that sorts by descending Priority=, then by name."""
    return (-row.spec.priority if row.spec is not None else 0, row.unit)
