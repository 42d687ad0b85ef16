# SPDX-License-Identifier: LGPL-2.1-or-later
"""The occasions on which an exclusive unit may fail back (``Row.may_fail_back``).

An occasion is the return of a node, or a new result of a check that a unit of the group tests. It allows one
move, so that no group moves in circles. It ends when the unit's next node is chosen: with a move or a
revocation, or with a grant that no move has decided. So an occasion during a move outlasts that move.

planner/units/failback.py decides whether the group moves. Source: synod-unit(5), "Failback=".
"""

from collections.abc import Iterable, Mapping

from synod.base.ids import UnitName
from synod.model.commands import Plan
from synod.model.node_checks import tied_to
from synod.model.rows import Row
from synod.model.spec_index import Edges
from synod.model.unit_recovery import FAILBACK_LEVEL


def allow(rows: Iterable[Row], level: int) -> list[UnitName]:
    """Record an occasion for those of the rows that have Failback=yes, and return their units."""
    found = [
        row
        for row in rows
        if row.spec is not None
        and row.spec.fails_back
        and (row.grants or (level >= FAILBACK_LEVEL and row.is_wanted and row.spec.is_exclusive))
    ]
    for row in found:
        row.may_fail_back = True
    return [row.unit for row in found]


def after_plan(rows: Mapping[UnitName, Row], edges: Edges, plan: Plan) -> dict[UnitName, bool]:
    """Return ``may_fail_back`` for the units of a plan that have an occasion. Call this before the plan."""
    found = {}
    for order in plan.grants:
        if order.unit in rows and rows[order.unit].may_fail_back and order.relieves is None:
            found[order.unit] = any(row.pin == order.node for row in tied_to(rows, edges, [order.unit]))
    return found | {one.unit: False for one in plan.revokes if one.unit in rows}
