# SPDX-License-Identifier: LGPL-2.1-or-later
"""Groups: the placed single-instance units that ColocateWith= ties together, directly or through others.

A follower goes where the unit that it names goes. If it names several units, and one of them goes to another
node, the others have to go there too, or the follower cannot run. This module finds a node for the group.
A revocation names that node, or two followers could pull a unit back and forth.
"""

from collections.abc import Iterator

from synod.base.ids import NodeName, UnitName
from synod.model import data, disk_rules
from synod.model.node_checks import pending_checks
from synod.model.obstacles import ANNOTATION
from synod.model.rows import NodeRow, Row, may_run
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.planner.units.constraints import all_obstacles
from synod.planner.units.placer import Placer


def members(state: ClusterState, unit: UnitName) -> list[Row]:
    """List the other units of a unit's group. A follower with Influence=no does not belong to it."""
    found = {unit: state.rows[unit]}
    for row in (queue := [state.rows[unit]]):
        for name in (*row.followed, *sorted(state.edges.followed_by.get(row.unit, ()))):
            other = state.rows.get(name)
            if other is None or other.spec is None or name in found or not _is_settled(other):
                continue
            if name in row.followed or other.spec.has_influence:
                found[name] = other
                queue.append(other)
    return queue[1:]


def all_followers(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """List the units that follow a unit, directly or through others."""
    return list(closure([unit], lambda name: state.edges.followed_by.get(name, ())))[1:]


def _is_settled(row: Row) -> bool:
    """Whether a unit should run, and has its single instance on a node that it is not leaving."""
    return row.is_single and row.is_wanted and len(row.grants) == len(row.staying_on) == 1


def cannot_follow(state: ClusterState, row: Row) -> bool:
    """Whether a unit is excluded from the node of a single instance that it is colocated with."""
    partners = filter(_is_settled, (state.rows[name] for name in row.followed if name in state.rows))
    return any(is_excluded(state, row, state.nodes[name]) for other in partners for name in other.hosts())


def is_excluded(state: ClusterState, row: Row, node: NodeRow) -> bool:
    """Whether a unit's annotation or data excludes a node.

    A check whose first result is pending does not count, because the group would move in vain.
    """
    is_allowed = may_run(row, node, ANNOTATION, pending_checks(state.rows, state.edges, node))
    return not is_allowed or bool(
        data.obstacle(row, node.name) or disk_rules.file_system_obstacle(row, node.name)
    )


def common_node(state: ClusterState, placer: Placer, row: Row, group: list[Row]) -> NodeName | None:
    """Return a node for an unplaced follower and its group, or None if the group should not move.

    It moves only if it is spread over several nodes, or if the follower may not run on its node or has
    failed too often there. The node of the latest grant is tried first, so that the group follows a move and
    does not undo it.
    """
    grants = sorted((one for other in group for one in other.grants.values()), key=lambda one: -one.epoch)
    nodes = dict.fromkeys(grant.node for grant in grants)
    if len(nodes) < 2 and not cannot_follow(state, row) and not any(map(row.is_given_up_on, nodes)):
        return None
    nodes |= dict.fromkeys(placer.nodes)
    return next((node for node in nodes if not any(refusals(state, placer, [row, *group], node))), None)


def refusals(
    state: ClusterState, placer: Placer, group: list[Row], node: NodeName
) -> Iterator[tuple[UnitName, str]]:
    """Yield (unit, reason) for the units that could not come to a node if all others were there."""
    coming = [row for row in group if row.grant_on(node) is None]
    supposed = {**placer.placed, **{row.unit: (node,) for row in coming}}
    for row in coming:
        supposed[row.unit] = ()
        yield from ((row.unit, one.text) for one in all_obstacles(state, row, state.nodes[node], supposed))
        supposed[row.unit] = (node,)
        if row.is_frozen:
            yield row.unit, "it lacks a ticket, and would not start again"
        elif row.grants and row.is_left_alone:
            yield row.unit, "the cluster is paused" if row.is_paused else "it has Manage=no"
    yield from ((unit, "the node lacks the capacity") for unit in placer.excess(coming, node))
