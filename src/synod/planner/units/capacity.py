# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates capacities (Uses=) and spreads (Spread=) to the types of the planner core.

The core tracks the free capacity, and searches for moves that make room.
"""

from collections import ChainMap
from typing import Final

from synod.model.attributes import INFINITY
from synod.model.placement import AMOUNT_MAX, capacity, set_of
from synod.model.rows import NodeRow, Row
from synod.model.state import ClusterState
from synod.planner.core.facts import Node, Spread, Strategy
from synod.planner.core.search import Block
from synod.planner.units.constraints import Placed, required_partners, separated_units
from synod.planner.units.move_check import stranded
from synod.planner.units.score_tables import ScoreTables

PLENTY: Final = AMOUNT_MAX**2
"""Each node's capacity if the strategy ignores capacities: more than all units together can use."""


def sized(state: ClusterState) -> list[Row]:
    """List the units that have Uses= or Spread=, by name."""
    return [state.rows[unit] for unit in sorted(state.edges.sized)]


def is_waiting(row: Row) -> bool:
    """Whether a unit should run but has too few instances, and so may be waiting for capacity."""
    return row.is_due and row.spec is not None and len(row.counted) < (row.spec.instances or 0)


def waiting(rows: list[Row]) -> list[Row]:
    """List the units for which is_waiting() is true."""
    return list(filter(is_waiting, rows))


def describe(nodes: list[NodeRow], rows: list[Row], strategy: Strategy) -> list[Node]:
    """Return the core's nodes, with the capacities and attributes that Uses= and Spread= refer to."""
    is_counted = strategy is not Strategy.DEFAULT
    specs = [row.spec for row in rows if row.spec is not None]
    kinds = dict.fromkeys(use.attribute for spec in specs for use in spec.uses)
    places = dict.fromkeys(spread.attribute for spec in specs for spread in spec.spread)
    return [
        Node(
            name=node.name,
            is_online=node.may_be_granted,
            capacity={kind: capacity(node.attribute(kind)) if is_counted else PLENTY for kind in kinds},
            attributes={place: node.attribute(place) or "" for place in places},
        )
        for node in nodes
    ]


def crowds(rows: list[Row]) -> list[Spread]:
    """Return the core's spreads. A unit is a member once for each of its instances."""
    found: dict[tuple[str, str, int], list[str]] = {}
    for row in rows:
        if row.spec is None or not (row.is_due or row.grants):
            continue
        for spread in row.spec.spread:
            members = found.setdefault((set_of(row.unit), spread.attribute, spread.most), [])
            members += [row.unit] * (row.spec.instances or 0)
    return [
        Spread(members=members, attribute=attribute, most=most, is_preference=not most)
        for (_, attribute, most), members in found.items()
    ]


def blocks(
    state: ClusterState, score_tables: ScoreTables, row: Row, rows: list[Row], placed: Placed
) -> list[Block]:
    """Return the blocks for the core's search: first the unit itself, then the units that may be moved.

    A unit may be moved if it has a single instance and no higher priority, takes part in no ColocateWith=,
    is not pinned or left alone (Manage=no), and could start again. Moving a running unit costs one move. A
    unit that is only being placed, or has to leave its node anyway, costs nothing.
    """
    edges, spec = state.edges, row.spec
    found = [_block(state, score_tables, row, "", placed)]
    fixed = required_partners(state, spec) if spec is not None else {}
    for other in rows:
        theirs, places = other.spec, placed.get(other.unit, ())
        if spec is None or theirs is None or other is row or len(places) != 1 or theirs.instances != 1:
            continue
        is_bound = theirs.colocate_with or edges.followed_by.get(other.unit) or other.pin is not None
        is_bound = is_bound or other.is_left_alone or other.unit in fixed
        is_bound = is_bound or stranded(state, other.unit) is not None
        if not is_bound and theirs.priority <= spec.priority and other.is_due:
            found.append(_block(state, score_tables, other, places[0], ChainMap({other.unit: ()}, placed)))
    return found


def _block(state: ClusterState, score_tables: ScoreTables, row: Row, node: str, placed: Placed) -> Block:
    uses = row.spec.uses if row.spec is not None else ()
    return Block(
        ids=[row.unit],
        leaves=[row.unit],
        wants={use.attribute: use.amount for use in uses},
        scores={name: score for name, score in score_tables.ask(row, placed).items() if score > -INFINITY},
        enemies=set(separated_units(state, row)),
        node=node,
        cost=int(any(not grant.is_revoked for grant in row.grants.values())),
    )
