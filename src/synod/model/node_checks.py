# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the result of a check of a node (NodeCheck= in synod-unit(5)) means for the units that test it.

The result is a runtime attribute, which ends with the node's boot. Such a *checked* attribute differs from
others in two ways: a running unit leaves a node whose value rules it out, and a change is an occasion for
Failback=. A missing value is no result. It keeps a unit from starting, but stops none, so that neither a new
annotation nor the restart of a resource agent interrupts a service.
"""

from collections.abc import Container, Mapping
from dataclasses import replace

from synod.base.ids import UnitName
from synod.model.attributes import INFINITY
from synod.model.commands import Change
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges


def failed_check(spec: UnitSpec, node: NodeRow, checked: Container[str]) -> str:
    """Return how one of the ``checked`` attributes of a node rules out a running instance, or ""."""
    for condition in spec.where:
        value = node.attribute(condition.attribute) if condition.attribute in checked else None
        if value is not None and not condition.holds(value):
            return f"Where={condition}, and the node has {condition.attribute}={value}"
    for one in spec.prefer if spec.is_placed else ():
        value = node.attribute(one.attribute) if one.attribute in checked else None
        if value is not None and one.points_on(node.attribute) == -INFINITY:
            return f"Prefer={one}, and the node has {one.attribute}={value}"
    return ""


def needs_check(spec: UnitSpec, edges: Edges) -> bool:
    """Whether Where= tests a checked attribute, so that a node may become eligible at any moment."""
    return any(one.attribute in edges.checked_by for one in spec.where)


def with_failbacks(change: Change, rows: Mapping[UnitName, Row], edges: Edges) -> Change:
    """Let the units fail back whose scores depend on a checked attribute of a change, and add them to it."""
    checked = [name for name in change.attributes if name in edges.checked_by]
    if not checked:
        return change
    found = dict.fromkeys(sorted(unit for name in checked for unit in edges.tested_by.get(name, ())))
    for unit in (queue := list(found)):
        spec = rows[unit].spec
        heads = [one for one in (spec.colocate_with if spec else ()) if one in rows and one not in found]
        found |= dict.fromkeys(heads)
        queue += heads
    returning = [unit for unit in found if unit in edges.failing_back and rows[unit].grants]
    for unit in returning:
        rows[unit].may_fail_back = True
    return replace(change, units=tuple(dict.fromkeys((*change.units, *returning))))
