# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers that the tests of the placement of units share."""

from synod.base.ids import NodeName, UnitName
from synod.model.commands import Plan
from synod.model.rows import Row


def orders(found: Plan | None) -> list[tuple[UnitName, int, NodeName]]:
    return [(order.unit, order.instance, order.node) for order in found.grants] if found is not None else []


def nodes_of(row: Row) -> tuple[NodeName, ...]:
    return tuple(grant.node for grant in row.grants.values())
