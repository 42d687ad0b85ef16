# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a drain does to a role, so that it ends with another primary.

A *role* is an exclusive unit that needs the instance of a per-node unit on its own node. A *standby* is
another node that has such an instance, and that at most Where= keeps from getting the role.

- While every standby has yet to catch up, the role and its followers stay on the drained node. A standby
  may need the primary for that.
- A standby that lacks only a score may get it after the demotion, so the role does not wait. If the drained
  node gets the score instead, its instance has to leave the election (engine/units/elections.py).

Source: synod-roles(7).
"""

from collections.abc import Iterator

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import COPY_PREFIX, CURRENT, READY_PREFIX, STALE, Condition
from synod.model.obstacles import ANNOTATION, Rule
from synod.model.rows import NodeRow, Row, may_run
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import UP_STATES
from synod.planner.units.constraints import all_obstacles, placed_around, required_partners


def instances_of(state: ClusterState, row: Row) -> list[UnitName]:
    """List the per-node units that a role promotes; none if the unit is no role, or is not due."""
    spec = row.spec
    if spec is None or not spec.where or not spec.is_exclusive or not row.is_due:
        return []
    named = (name for name in spec.colocate_with if name in spec.needed and name in state.rows)
    return [name for name in named if state.rows[name].is_per_node]


def awaited_standby(state: ClusterState, row: Row, node: NodeRow) -> NodeName | None:
    """Return the standby for which a role, or a follower of that role, stays on a drained node, or None."""
    if row.spec is None or not row.is_due:
        return None
    for name in (row.unit, *required_partners(state, row.spec)):
        if name in state.rows and (standby := _standby_of(state, state.rows[name], node)) is not None:
            return standby
    return None


def has_waiting_role(state: ClusterState, node: NodeRow) -> bool:
    """Whether awaited_standby() may find a standby for any unit. Such a role tests an attribute."""
    testers = {unit for units in state.edges.tested_by.values() for unit in units}
    return any(_standby_of(state, state.rows[unit], node) is not None for unit in testers)


def _standby_of(state: ClusterState, role: Row, node: NodeRow) -> NodeName | None:
    if role.spec is None or not instances_of(state, role):
        return None
    if node.name not in role.staying_on or role.observed.get(node.name) not in UP_STATES:
        return None
    found = {one.name: _is_behind(role.spec, one, node) for one in _standbys(state, role, role.spec)}
    return min(found) if found and all(found.values()) else None


def wins_in_vain(state: ClusterState, row: Row, node: NodeRow) -> bool:
    """Whether a role is placed nowhere because a drained node has a score and no standby has one."""
    spec = row.spec
    is_unplaced = not (row.grants or row.is_left_alone)
    if spec is None or not (is_unplaced and node.is_drained and may_run(row, node, ANNOTATION)):
        return False
    standbys = list(_standbys(state, row, spec))
    is_open = any(not _is_behind(spec, one, node) for one in standbys)
    return is_open and all(_unmet(spec, one) for one in standbys)


def _standbys(state: ClusterState, row: Row, spec: UnitSpec) -> Iterator[NodeRow]:
    """Yield the nodes that may get the role, or may get it when their data or their score have changed."""
    placed = placed_around(state, row)
    measured = [one.attribute for one in spec.prefer if one.is_measure]
    for node in state.nodes.values():
        rules = {one.rule for one in all_obstacles(state, row, node, placed)}
        is_temporary = (one.attribute in measured or _is_about_data(one, node) for one in _unmet(spec, node))
        if rules <= {Rule.WHERE, Rule.PREFER} and all(is_temporary):
            yield node


def _unmet(spec: UnitSpec, node: NodeRow) -> list[Condition]:
    return [one for one in spec.where if not one.holds(node.attribute(one.attribute))]


def _is_about_data(condition: Condition, node: NodeRow) -> bool:
    is_mark = node.attribute(condition.attribute) == STALE or condition.value == CURRENT
    return is_mark or condition.attribute.startswith(READY_PREFIX)


def _is_behind(spec: UnitSpec, standby: NodeRow, primary: NodeRow) -> bool:
    """Whether a standby lacks data. With DRBD a missing score means that too: its agent elects no one."""
    unmet = _unmet(spec, standby)
    names = (one.attribute for one in spec.where if one.attribute.startswith(READY_PREFIX))
    has_copies = any(primary.attribute(COPY_PREFIX + name.removeprefix(READY_PREFIX)) for name in names)
    return any(has_copies or _is_about_data(one, standby) for one in unmet)
