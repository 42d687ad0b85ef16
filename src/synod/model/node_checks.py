# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the result of a check of a node (NodeCheck= in synod-unit(5)) means for the units that test it.

The result is a runtime attribute, which ends with the node's boot. Such a *checked* attribute differs from
others in two ways: a running unit leaves a node whose value rules it out, and a change is an occasion for
Failback=. A missing value is no result. It keeps a unit from starting, but stops none, so that neither a new
annotation nor the restart of a resource agent interrupts a service. While a node's first result
is pending, OnNodeShutdown=wait goes on waiting for that node, and so does a drain that has no other target.
"""

from collections.abc import Container, Iterable, Mapping

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import INFINITY
from synod.model.job_notes import JobNote
from synod.model.obstacles import ANNOTATION, AVAILABLE, NODE, Rule
from synod.model.rows import NodeRow, Row, may_run
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges
from synod.model.unit_state import UP_STATES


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


def tied_to(rows: Mapping[UnitName, Row], edges: Edges, units: Iterable[UnitName]) -> list[Row]:
    """List these units, the rest of their groups, and the per-node units that any of them follows.

    A follower with Influence=no does not belong to the group of the unit that it follows. Nor do the other
    followers of a per-node unit, unless that is one of ``units``.
    """
    found = {unit: rows[unit] for unit in units}
    for row in (queue := list(found.values())):
        for name in (*row.followed, *edges.followed_by.get(row.unit, ())):
            other = rows.get(name)
            if other is None or other.spec is None or name in found:
                continue
            if name in row.followed or other.spec.has_influence:
                found[name] = other
                queue += [other] if other.spec.is_placed else []
    return list(found.values())


def concerned_by(rows: Mapping[UnitName, Row], edges: Edges, attributes: Iterable[str]) -> list[Row]:
    """List the units whose placement depends on those of the attributes that are checked."""
    checked = (name for name in attributes if name in edges.checked_by)
    return tied_to(rows, edges, sorted(unit for name in checked for unit in edges.tested_by.get(name, ())))


def pending_checks(rows: Mapping[UnitName, Row], edges: Edges, node: NodeRow) -> list[str]:
    """List the checked attributes whose first value a node is about to get, as after its boot."""
    return [
        name
        for name, units in edges.checked_by.items()
        if node.attribute(name) is None and any(_will_report(rows[unit], node) for unit in units)
    ]


def _will_report(check: Row, node: NodeRow) -> bool:
    name = node.name
    if not may_run(check, node, AVAILABLE - NODE):
        return False
    if check.observed.get(name) in UP_STATES:
        return not check.job_notes.get(name, JobNote()).check_error
    is_down = name in check.failed_instances or name in check.stopped_on or check.stopped_with
    return check.is_due and not is_down


def is_undecided(rows: Mapping[UnitName, Row], edges: Edges, unit: UnitName, node: NodeRow) -> bool:
    """Whether only the first result of a check is missing before a unit's group may run on a node."""
    pending = pending_checks(rows, edges, node)
    group = tied_to(rows, edges, [unit]) if pending else []
    return not _allows(node, group) and _allows(node, group, pending)


def _allows(node: NodeRow, group: list[Row], ignored: Container[str] = ()) -> bool:
    return all(may_run(row, node, ANNOTATION, ignored) for row in group if row.spec and row.is_wanted)


def awaited_result(
    rows: Mapping[UnitName, Row], edges: Edges, nodes: Iterable[NodeRow], row: Row
) -> NodeName | None:
    """Return the node for whose first result a unit stays on a drained node, if no other node may run it."""
    if not edges.checked_by or not row.is_due:
        return None
    scope = AVAILABLE - {Rule.WHERE}
    others = [node for node in nodes if may_run(row, node, scope) and row.grant_on(node.name) is None]
    undecided = [node.name for node in others if is_undecided(rows, edges, row.unit, node)]
    group = tied_to(rows, edges, [row.unit]) if undecided else []
    return None if any(_allows(node, group) for node in others) else min(undecided, default=None)
