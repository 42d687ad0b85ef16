# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the units that cannot be taken over because of other units, for ``synodctl bounds``.

The result follows from the annotations and the units' data, not from the current placement. Capacity and
SeparateFrom= are not considered.
"""

from collections.abc import Mapping

from synod.base.ids import NodeName, UnitName
from synod.model.data import confined_to
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_recovery import eligible_nodes

Hosts = Mapping[UnitName, list[NodeName]]
Lacking = dict[NodeName, UnitName]


def eligible_hosts(state: ClusterState) -> dict[UnitName, list[NodeName]]:
    """Return for each unit the sorted nodes that may run it. Units with equal constraints share a list.

    Checking each of 1,000 nodes for each unit would block the agent for longer than a heartbeat timeout.
    """
    known: dict[object, list[NodeName]] = {}
    hosts: dict[UnitName, list[NodeName]] = {unit: [] for unit in state.rows}
    for unit, row in state.rows.items():
        if (spec := row.spec) is not None:
            same = (nodes for text, nodes in row.reports.groups.items() if state.specs.is_same(text, spec))
            key = (tuple(same), spec.nodes, spec.avoid_nodes, spec.where, confined_to(row))
            if key not in known:
                known[key] = sorted(eligible_nodes(row, state.nodes, state.specs))
            hosts[unit] = known[key]
    return hosts


def possible_hosts(state: ClusterState) -> Hosts:
    """Return for each unit the sorted nodes that may run both it and all units that it follows."""
    hosts = eligible_hosts(state)
    for unit in (queue := list(state.edges.followed_by)):
        for follower in state.edges.followed_by.get(unit, ()):
            common = sorted(set(hosts[follower]).intersection(hosts.get(unit, ())))
            if common != hosts[follower]:
                hosts[follower] = common
                queue.append(follower)
    return hosts


def lost_providers(state: ClusterState, hosts: Hosts) -> dict[UnitName, Lacking]:
    """Return for each unit the nodes after whose loss it may lack another unit, each with that unit."""
    found: dict[UnitName, Lacking] = {unit: {} for unit in state.rows}
    for unit in (queue := sorted(state.rows)):
        spec = state.rows[unit].spec
        lacking = {} if spec is None else _lacking(state, spec, hosts, found)
        if len(lacking) > len(found[unit]):
            found[unit] = lacking | found[unit]
            queue += sorted((*state.edges.needed_by.get(unit, ()), *state.edges.followed_by.get(unit, ())))
    return found


def _lacking(state: ClusterState, spec: UnitSpec, hosts: Hosts, down: Mapping[UnitName, Lacking]) -> Lacking:
    """Find the losses after which a unit that ``spec`` needs or follows is ``down`` or lacks hosts."""

    def needed_nodes(name: UnitName) -> set[NodeName]:
        row, nodes, share = state.rows.get(name), hosts.get(name, []), spec.share_of(name)
        for term in share.where if share else ():
            nodes = [node for node in nodes if term.holds(state.nodes[node].attribute(term.attribute))]
        spare = len(nodes) - (share.count if share else 1)
        if row is None or row.lacks or spare < 0:
            return set(state.nodes)
        is_fixed = row.is_left_alone and not row.is_per_node
        return {*down[name], *(hosts[name] if is_fixed else () if spare else nodes)}

    found: Lacking = {}
    if spec.requires_any:
        common = set.intersection(*map(needed_nodes, spec.requires_any))
        found = dict.fromkeys(sorted(common), spec.requires_any[0])
    for name in (*spec.needed, *spec.colocate_with):
        found = dict.fromkeys(sorted(needed_nodes(name)), name) | found
    return found
