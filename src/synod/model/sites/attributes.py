# SPDX-License-Identifier: LGPL-2.1-or-later
"""The attributes that every node has from its cluster: ``site``, and ``ticket.NAME`` (synod-unit(5))."""

from collections.abc import Mapping
from dataclasses import replace

from synod.base.ids import NodeName, UnitName
from synod.model.attributes import SITE, TICKET_PREFIX, is_of_cluster
from synod.model.commands import Change
from synod.model.rows import NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges
from synod.model.tickets import Ticket


def spread_attributes(
    site: str, tickets: Mapping[str, Ticket], nodes: Mapping[NodeName, NodeRow]
) -> list[NodeName]:
    """Give each node the cluster's attributes, and list the nodes that had others."""
    values = {TICKET_PREFIX + name: one.state for name, one in tickets.items() if one.is_granted}
    if site:
        values[SITE] = site
    changed = [name for name, node in nodes.items() if node.cluster_attributes != values]
    for name in changed:
        nodes[name].cluster_attributes = values
    return changed


def with_nodes(change: Change, nodes: list[NodeName], rows: Mapping[UnitName, Row], edges: Edges) -> Change:
    """Add the result of spread_attributes() to a change, if any unit tests such an attribute."""
    specs = (
        rows[unit].spec for name in filter(is_of_cluster, edges.tested_by) for unit in edges.tested_by[name]
    )
    if nodes and any(spec is not None and _tests_cluster(spec) for spec in specs):
        return replace(change, nodes=tuple(dict.fromkeys([*change.nodes, *nodes])))
    return change


def _tests_cluster(spec: UnitSpec) -> bool:
    conditions = [*spec.where, *(one for share in spec.shares for one in share.where)]
    for preference in spec.prefer:
        conditions += [*preference.provided, preference.condition]
    return any(is_of_cluster(one.attribute) for one in conditions)
