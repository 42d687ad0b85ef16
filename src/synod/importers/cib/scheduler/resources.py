# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds the tree of resources and computes their initial node scores, before any resource is placed."""

from collections.abc import Callable, Mapping
from typing import Final

from synod.importers.cib.scheduler.bundle import Bundle
from synod.importers.cib.scheduler.clone import Clone
from synod.importers.cib.scheduler.group import Group
from synod.model.attributes import INFINITY
from synod.planner.core.actions import act
from synod.planner.core.colocation import colocate
from synod.planner.core.facts import Cluster, Discovery, Gate, Kind, Loss, Resource, Role, Ticket
from synod.planner.core.fencing import mark_to_fence
from synod.planner.core.order_flags import BLOCKS, COUNTS, IF_NEEDED_THERE
from synod.planner.core.primitive import Primitive
from synod.planner.core.working_set import Colocation, Draft, Item, Relation

_KINDS: Final[Mapping[Kind, Callable[[Draft, Resource, Item | None], Item]]] = {
    Kind.PRIMITIVE: Primitive,
    Kind.GROUP: Group,
    Kind.CLONE: Clone,
    Kind.BUNDLE: Bundle,
}


def begin(cluster: Cluster) -> Draft:
    """Return a draft of a cluster in which no resource is placed yet."""
    draft = Draft(cluster)
    draft.tops = [_grow(draft, resource, None) for resource in cluster.resources]
    for item in list(draft.items.values()):
        for node, is_needed in item.facts.stops.items():
            act(item, "stop", node, is_needed=is_needed)
        for node in item.facts.demotes:
            act(item, "demote", node, is_needed=True)
        if item.facts.must_restart:
            act(item, "start", "", is_needed=True)
    _relate(draft)
    for ticket in cluster.tickets:
        _miss(draft.items[ticket.resource], ticket)
    if cluster.tunables.locks:
        for item in draft.tops:
            _lock(item)
    for location in cluster.locations:
        item = draft.items[location.resource]
        item.likes.append((location.scores, location.role))
        item.is_exclusive = item.is_exclusive or location.discovery is Discovery.EXCLUSIVE
        item.locate(location.scores, location.role, location.discovery)
    _weigh_nodes(draft)
    for item in draft.tops:
        item.relate()
    return draft


def _grow(draft: Draft, facts: Resource, parent: Item | None) -> Item:
    item = _KINDS[facts.kind](draft, facts, parent)
    item.children = [_grow(draft, child, item) for child in facts.children]
    return item


def _relate(draft: Draft) -> None:
    """Register the configured colocations and orders."""
    items, cluster = draft.items, draft.cluster
    for pair in cluster.pairs:
        one, other = items[pair.dependent], items[pair.primary]
        colocate(
            Colocation(
                dependent=one,
                primary=other,
                score=pair.score,
                dependent_role=pair.dependent_role,
                primary_role=pair.primary_role,
                attribute=pair.attribute,
                has_influence=pair.has_influence,
            )
        )
        if pair.score <= -INFINITY:
            _keep_apart(draft, one, pair.dependent_role, other, pair.primary_role)
            _keep_apart(draft, other, pair.primary_role, one, pair.dependent_role)
    for order in cluster.orders:
        if isinstance(order, Gate):
            _open(draft, order)
        else:
            draft.order(
                items[order.first], order.first_action, items[order.then], order.then_action, order.rules
            )


def _keep_apart(draft: Draft, first: Item, first_role: Role, then: Item, then_role: Role) -> None:
    """Order the actions of two anti-colocated resources, so that they never overlap on a node."""
    leaves = {Role.PROMOTED: ("demote",), Role.UNPROMOTED: ("stop", "promote")}.get(first_role, ("stop",))
    comes = {Role.PROMOTED: ("promote",), Role.UNPROMOTED: ("start", "demote")}.get(then_role, ("start",))
    for one in leaves:
        for other in comes:
            draft.order(first, one, then, other, IF_NEEDED_THERE)


def _open(draft: Draft, order: Gate) -> None:
    gate = draft.single(order.name)
    gate.minimum = order.minimum
    for name in order.firsts:
        first = draft.items[name]
        for item in first.children if first.kind is Kind.CLONE else (first,):
            draft.relations.append(Relation(item, order.first_action, gate, "", COUNTS))
    for name in order.thens:
        then = draft.items[name]
        draft.relations.append(Relation(gate, "", then, order.then_action, order.rules | BLOCKS))


def _miss(item: Item, ticket: Ticket) -> None:
    """Apply the loss policy of a missing ticket to each primitive of a resource."""
    if ticket.role is Role.PROMOTED:
        item.tickets.append(Role.PROMOTED)
    for leaf in item.leaves():
        is_lost = not ticket.is_granted and bool(leaf.active)
        is_same = ticket.role in (Role.UNKNOWN, leaf.role)
        if not is_lost:
            if ticket.role is not Role.PROMOTED or ticket.loss is Loss.STOP:
                leaf.ban()
        elif ticket.loss is Loss.STOP or (ticket.loss is Loss.DEMOTE and ticket.role is not Role.PROMOTED):
            leaf.ban()
        elif ticket.loss is Loss.FENCE and is_same:
            leaf.ban()
            for node in leaf.active:
                mark_to_fence(leaf.draft, leaf.draft.nodes[node], "ticket-lost")
        elif ticket.loss is Loss.FREEZE and is_same:
            leaf.is_managed, leaf.is_blocked = False, True


def _lock(item: Item) -> None:
    """Apply shutdown-lock: confine a resource to its node while that node is shutting down or is down."""
    if item.kind is Kind.GROUP:
        for member in item.children:
            _lock(member)
    if item.kind is not Kind.PRIMITIVE or item.facts.is_device or item.facts.is_connection:
        return
    node = item.facts.lock if not item.active else ""
    if not item.facts.lock and len(item.active) == 1:
        row = item.draft.nodes[item.active[0]]
        node = row.name if row.is_leaving and not row.is_unclean else ""
    if node:
        item.table = {name: score if name == node else -INFINITY for name, score in item.table.items()}


def _weigh_nodes(draft: Draft) -> None:
    """Add health and stickiness scores, and apply migration thresholds and exclusive discovery."""
    sick = [node for node in draft.nodes.values() if node.health]
    for top in draft.tops:
        for node in sick:
            if node.health > 0 or not top.facts.tolerates_illness:
                top.locate({node.name: node.health}, Role.UNKNOWN, Discovery.ALWAYS)
        for leaf in top.leaves():
            facts = leaf.facts
            sticks = leaf.is_managed and facts.stickiness > 0 and len(leaf.active) == 1
            if sticks and (draft.cluster.tunables.is_symmetric or leaf.active[0] in leaf.table):
                leaf.like(leaf.active[0], facts.stickiness)
            if facts.threshold and not facts.ignores_failures:
                _count_failures(leaf)
        for item in top.inner():
            if item.is_exclusive or item.top.is_exclusive:
                item.table = {
                    node: score if item.discovery.get(node) is Discovery.EXCLUSIVE else -INFINITY
                    for node, score in item.table.items()
                }


def _count_failures(leaf: Item) -> None:
    failures = dict(leaf.facts.failures)
    if leaf.bundle is None:
        for name in leaf.facts.launched:
            for node, count in leaf.draft.items[name].facts.failures.items():
                failures[node] = failures.get(node, 0) + count
    for node, count in failures.items():
        if count >= leaf.facts.threshold:
            (leaf if leaf.facts.is_unique else leaf.top).ban(node)
