# SPDX-License-Identifier: LGPL-2.1-or-later
"""Computes the moves of ``synodctl rebalance``: each group goes where it is better off.

A group is better off with a higher score, or at an equal score on a node that Strategy= strictly prefers.
Each move is valid in the state that the earlier moves leave. The search goes on until no group would gain,
so a second rebalance finds nothing to do. Source: synodctl(1), "rebalance".
"""

from collections import Counter
from dataclasses import dataclass, replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model.rows import Row
from synod.model.state import ClusterState
from synod.model.unit_state import UP_STATES
from synod.planner.units import floating
from synod.planner.units.failback import best_of, gains, heads, movable_group
from synod.planner.units.groups import all_followers
from synod.planner.units.move_check import affected
from synod.planner.units.placer import Placer, importance
from synod.planner.units.plan import granted_nodes

MOVES_PER_GROUP_MAX: Final = 3
"""Ends the search if groups chase each other, as one-sided affinities (Influence=no) can make them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """The move of a group, which ``synodctl move`` carries out for the first of ``units``."""

    units: tuple[UnitName, ...]
    source: NodeName
    target: NodeName
    gain: int
    """The increase of the group's score; 0 if the move only evens out the load."""
    restarted: tuple[UnitName, ...]
    """The other running units that stop during the move, because they depend on the group."""


def rebalance(state: ClusterState) -> list[Move]:
    """Return the moves in their order. ``state`` is modified."""
    search = _Search(state)
    while search.sweep(evens_load=False) or search.sweep(evens_load=True):
        pass
    return [*search.moves, *_floating_moves(state)]


class _Search:
    """The moves so far, and the placement that results from them."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state
        self._placer = Placer(state, {unit: granted_nodes(row) for unit, row in state.rows.items()})
        singles = (row for row in state.rows.values() if row.spec is not None and row.spec.instances == 1)
        self._rows = sorted((row for row in singles if row.is_due and len(row.grants) == 1), key=importance)
        self._counts = Counter[UnitName]()
        self.moves: list[Move] = []

    def sweep(self, *, evens_load: bool) -> bool:
        """Give each group one chance to move, and return whether any has."""
        before, seen = len(self.moves), set[UnitName]()
        for row in (row for row in self._rows if row.unit not in seen):
            group = movable_group(self._state, row, row.hosts()[0])
            seen.update(one.unit for one in group)
            if group and self._counts[row.unit] < MOVES_PER_GROUP_MAX:
                self._consider(group, evens_load=evens_load)
        return len(self.moves) > before

    def _consider(self, group: list[Row], *, evens_load: bool) -> None:
        state, placer, home = self._state, self._placer, group[0].hosts()[0]
        names = [row.unit for row in (*heads(group), *group)]
        names += [name for row in group for name in all_followers(state, row.unit)]
        moving = [row for row in map(state.rows.__getitem__, dict.fromkeys(names)) if row.grant_on(home)]
        if not all(row.observed.get(home) in UP_STATES for row in moving):
            return
        scores = gains(placer, group, home)
        for row in moving:
            placer.remove(row, home)
        better = {
            node: gain
            for node, gain in scores.items()
            if gain > 0 or (evens_load and gain == 0 and placer.is_emptier(node, home))
        }
        target = best_of(state, placer, moving, better)
        for row in moving:
            placer.put(row, target or home)
        if target is not None:
            self.moves.append(_describe(state, [row.unit for row in moving], home, target, scores[target]))
            for row in moving:
                self._counts[row.unit] += 1
                _relocate(row, home, target)


def _relocate(row: Row, source: NodeName, target: NodeName) -> None:
    for grant in [grant for grant in row.grants.values() if grant.node == source]:
        row.grants[grant.instance], row.homes[grant.instance] = replace(grant, node=target), target
    row.observed[source], row.observed[target] = "inactive", "active"


def _describe(
    state: ClusterState, units: list[UnitName], source: NodeName, target: NodeName, gain: int
) -> Move:
    others = (name for name in affected(state, units) if name not in units and state.rows[name].is_seen_up)
    return Move(units=tuple(units), source=source, target=target, gain=gain, restarted=tuple(others))


def _floating_moves(state: ClusterState) -> list[Move]:
    """List the moves of floating groups. They count as no load, so only a higher score moves them."""
    found = []
    running = [unit for unit, row in state.rows.items() if row.is_floating and row.is_wanted]
    for units in floating.groups(state, running):
        rows = [state.rows[unit] for unit in units]
        homes = {node for row in rows for node in row.running_on}
        if len(homes) != 1 or floating.pin(state, units) is not None:
            continue
        specs, home = [row.spec for row in rows if row.spec is not None], homes.pop()
        stay = floating.score(specs, state.nodes[home]) + floating.staying_score(specs)
        free = (name for name in sorted(state.nodes) if not floating.refusal(state, units, name))
        scores = {name: floating.score(specs, state.nodes[name]) - stay for name in free}
        if max(scores.values(), default=0) > 0:
            target = max(scores, key=scores.__getitem__)
            found.append(_describe(state, units, home, target, scores[target]))
    return found
