# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the units that cannot be taken over because of other units, for ``synodctl bounds``.

The result follows from the annotations, not from the current placement. Capacity and SeparateFrom= are not
considered.
"""

from collections.abc import Container, Mapping

from synod.base.ids import NodeName, UnitName
from synod.model.recovery import eligible_nodes
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

Hosts = Mapping[UnitName, list[NodeName]]


def possible_hosts(state: ClusterState) -> Hosts:
    """Return for each unit the sorted nodes that may run both it and all units that it follows."""
    hosts = {unit: sorted(eligible_nodes(row, state.nodes, state.specs)) for unit, row in state.rows.items()}
    for unit in (queue := list(state.edges.followed_by)):
        for follower in state.edges.followed_by.get(unit, ()):
            common = [node for node in hosts[follower] if node in hosts.get(unit, ())]
            if common != hosts[follower]:
                hosts[follower] = common
                queue.append(follower)
    return hosts


def lost_providers(state: ClusterState, hosts: Hosts, lost: NodeName) -> dict[UnitName, UnitName]:
    """Return the units that may lack another unit after the loss of a node, each with that other unit."""
    left = {
        unit: [node for node in hosts[unit] if node != lost]
        for unit, row in state.rows.items()
        if not row.lacks and not (row.is_left_alone and not row.is_per_node and lost in hosts[unit])
    }
    found: dict[UnitName, UnitName] = {}
    for unit in (queue := sorted(state.rows)):
        spec = state.rows[unit].spec
        if spec is not None and unit not in found and (provider := _lacking(state, spec, left, found)):
            found[unit] = provider
            queue += sorted((*state.edges.needed_by.get(unit, ()), *state.edges.followed_by.get(unit, ())))
    return found


def _lacking(state: ClusterState, spec: UnitSpec, left: Hosts, down: Container[UnitName]) -> UnitName | None:
    """Return a unit that ``spec`` needs or follows, and that is ``down`` or has too few nodes ``left``."""

    def is_lacking(name: UnitName) -> bool:
        nodes, share = [state.nodes[node] for node in left.get(name, ())], spec.share_of(name)
        for term in share.where if share else ():
            nodes = [node for node in nodes if term.holds(node.attribute(term.attribute))]
        return name in down or len(nodes) < (share.count if share else 1)

    if spec.requires_any and all(map(is_lacking, spec.requires_any)):
        return spec.requires_any[0]
    return next(filter(is_lacking, (*spec.needed, *spec.colocate_with)), None)
