# SPDX-License-Identifier: LGPL-2.1-or-later
"""Explains which Uses= or Spread= term a node cannot satisfy, and which units would have to make room.

The core tracks the free capacities and the spread counts.
"""

from collections.abc import Iterator

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY
from synod.model.placement import Spread, Use
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.core.working_set import Draft
from synod.planner.units.constraints import Placed, makes_room
from synod.planner.units.score import Reason


def lacks(draft: Draft, row: Row, node: NodeName) -> list[Use | Spread]:
    """List the Uses= and Spread= terms that another instance would violate on a node."""
    if row.spec is None or not row.spec.needs_room:
        return []
    room, is_full = draft.room[node], draft.crowds.is_full(row.unit, node)
    return [
        *(spread for spread in row.spec.spread if spread.most and is_full),
        *(use for use in row.spec.uses if use.amount > room.get(use.attribute, 0)),
    ]


def shortages(
    state: ClusterState, draft: Draft, row: Row, node: NodeName, rows: list[Row], placed: Placed
) -> Iterator[Reason]:
    """Yield why another instance does not fit, naming the units of lower priority that would make room."""
    found = lacks(draft, row, node)
    if row.spec is None or not found:
        return
    room = draft.room[node]
    uses = [one for one in found if isinstance(one, Use)]
    missing = {use.attribute: use.amount - room.get(use.attribute, 0) for use in uses}
    there = [other.spec for other in rows if other.spec is not None and node in placed.get(other.unit, ())]
    leavers = _leavers(missing, [other for other in there if makes_room(state, other, row.spec)])
    for name in leavers:
        yield Reason(-INFINITY, f"{name} uses the required capacity", yielding=name)
    for one in found:
        value = state.nodes[node].attribute(one.attribute)
        if isinstance(one, Spread):
            yield Reason(-INFINITY, f"Spread={one}, and {one.attribute}={value} has reached that limit")
        elif not leavers:
            free = f"{max(room.get(one.attribute, 0), 0)} of {value} left" if value else "none"
            yield Reason(-INFINITY, f"Uses={one}, and the node has {free}")


def _leavers(missing: dict[str, int], specs: list[UnitSpec]) -> list[UnitName]:
    """Choose units that free the missing capacity, the largest first; empty if all would not suffice."""
    gone: dict[UnitName, None] = {}
    for attribute, amount in missing.items():
        shares = {spec.unit: _amount(spec, attribute) for spec in specs}
        left = amount - sum(shares[name] for name in gone)
        for name in sorted(shares, key=lambda name: (-shares[name], name)):
            if left > 0 and name not in gone:
                gone[name] = None
                left -= shares[name]
        if left > 0:
            return []
    return list(gone)


def _amount(spec: UnitSpec, attribute: str) -> int:
    return next((use.amount for use in spec.uses if use.attribute == attribute), 0)
