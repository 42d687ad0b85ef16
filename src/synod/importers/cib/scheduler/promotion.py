# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the instances of a promotable clone that are promoted.

Promotion scores come from the node attributes ``master-NAME``, which resource agents set. Source:
Pacemaker's pcmk_sched_promotable.c.
"""

from functools import cmp_to_key

from synod.importers.cib.scheduler.instances import compare, partner
from synod.model.attributes import INFINITY
from synod.planner.core.colocation import blend, followers, has_influence, leaders, single
from synod.planner.core.facts import NoQuorum, Role
from synod.planner.core.scores import add, read_score
from synod.planner.core.working_set import Colocation, Item


def prefer_promotable(clone: Item) -> None:
    """Add positive promotion scores to the instances' tables, before the instances are placed."""
    usable = clone.draft.usable
    for instance in clone.children:
        table = dict(instance.table)
        for node in table:
            if node in usable:
                points = _points(instance, node) or 0
                if points > 0:
                    table[node] = add(table[node], points)
                instance.priority = max(instance.priority, points)
        instance.table = table


def _points(item: Item, node: str) -> int | None:
    """Return an instance's promotion score on a node, or None if it has no score there."""
    if item.children:
        points = [_points(child, node) for child in item.children]
        return None if all(one is None for one in points) else sum(one or 0 for one in points)
    if not _applies(item, node):
        return None
    name = item.facts.history_name or item.id
    value = item.attribute(node, f"master-{name}", now=not item.is_assigned)
    if value is None and not item.facts.is_unique:
        value = item.attribute(node, f"master-{item.facts.name}", now=not item.is_assigned)
    return None if value is None else read_score(value)


def _applies(item: Item, node: str) -> bool:
    """Return whether an instance may run on a node, and the node's promotion score refers to it."""
    return item.may(node) and _is_about(item, node)


def _is_about(item: Item, node: str) -> bool:
    facts = item.facts
    if not facts.is_unique:
        same = [leaf for leaf in item.top.leaves() if leaf.facts.name == facts.name]
        there = next((leaf for leaf in same if node in leaf.active), None)
        if there is item or (there is None and any(node in leaf.facts.known for leaf in same)):
            return True
    return (not item.active and not facts.known) or node in facts.known or node in item.active


def promote(clone: Item) -> None:
    """Assign the promoted role to the best instances, after the instances were placed."""
    clone.counts = {}
    for instance in clone.children:
        _weigh(clone, instance)
    _rank(clone)
    count = 0
    for instance in clone.children:
        count += _choose(clone, instance, count)


def _weigh(clone: Item, instance: Item) -> None:
    """Compute an instance's promotion priority on its assigned node."""
    if instance.state(now=True) is Role.STARTED:
        for item in instance.inner():
            item.role = Role.UNPROMOTED if item.role is Role.STARTED else item.role
    node = instance.place()
    if not node:
        return
    goal = instance.state(now=False)
    if goal in (Role.STARTED, Role.UNKNOWN):
        points = _points(instance, node)
        instance.priority = -1 if points is None else points
    elif goal is not Role.PROMOTED:
        instance.priority = -INFINITY
    for likes in (instance.likes, clone.likes):
        for scores, role in reversed(likes):
            if role is Role.PROMOTED and node in scores:
                instance.priority = add(instance.priority, scores[node])
    for colocation in leaders(instance):
        instance.follow(colocation.primary, colocation)
    instance.promotion = INFINITY if goal is Role.PROMOTED else instance.priority


def _rank(clone: Item) -> None:
    """Add the preferences of resources colocated with the promoted role, then sort the instances."""
    clone.is_summing = clone.is_ranked = True
    for instance in clone.children:
        node = instance.place()
        if instance.promotion >= 0 and node in clone.table:
            clone.table = {**clone.table, node: add(instance.promotion, clone.table[node])}
    for colocation in followers(clone):
        if colocation.primary_role is Role.PROMOTED and has_influence(colocation):
            factor = single(colocation.score / INFINITY)
            clone.table = blend(
                colocation.dependent, clone, clone.table, colocation, factor, careful=True, positive=True
            )
    if Role.PROMOTED in clone.tickets:
        clone.ban()
    for instance in clone.children:
        node = instance.place()
        if not instance.is_managed and instance.next_role is Role.PROMOTED:
            instance.promotion = INFINITY
        elif not node:
            instance.promotion = -INFINITY
        elif instance.promotion >= 0:
            instance.promotion = clone.table.get(node, -INFINITY)
    clone.children.sort(key=cmp_to_key(_compare))
    clone.is_summing = False


def _compare(one: Item, other: Item) -> int:
    if one.promotion != other.promotion:
        return other.promotion - one.promotion
    if _is_favoured(one) is not _is_favoured(other):
        return -1 if _is_favoured(one) else 1
    roles = one.state(now=True), other.state(now=True)
    return roles[1] - roles[0] if roles[0] is not roles[1] else compare(one, other)


def _is_favoured(instance: Item) -> bool:
    return instance.place() in next(instance.leaves(), instance).facts.favoured_promoted


def _choose(clone: Item, instance: Item, count: int) -> bool:
    tunables = clone.draft.cluster.tunables
    node = ""
    if instance.promotion >= 0 and (count < clone.facts.promoted or not clone.is_managed):
        node = _may_be_promoted(clone, instance)
    is_frozen = not tunables.has_quorum and tunables.no_quorum is NoQuorum.FREEZE
    if not node or (instance.role < Role.PROMOTED and is_frozen):
        for item in instance.inner():
            item.next_role = Role.UNPROMOTED if item.places() else Role.STOPPED
        return False
    clone.counts[node] = clone.counts.get(node, 0) + 1
    for item in instance.inner():
        item.next_role = item.next_role or Role.PROMOTED
    return True


def _may_be_promoted(clone: Item, item: Item) -> str:
    """Return the node on which a resource and all its children can be promoted, or ""."""
    if not all(_may_be_promoted(clone, child) for child in item.children):
        return ""
    node = item.place()
    if not node or node not in clone.table:
        return ""
    if not item.is_managed:
        return node if item.state(now=True) is Role.PROMOTED else ""
    row = clone.draft.nodes[node]
    is_there = not row.is_guest or bool(clone.draft.items[row.launcher].assigned)
    if item.priority < 0 or node not in clone.draft.usable or not is_there:
        return ""
    return node if clone.counts.get(node, 0) < clone.facts.promoted_per_node else ""


def attract_by_role(clone: Item, dependent: Item, colocation: Colocation) -> int | None:
    """Apply a colocation with a role of the clone to a dependent's table or promotion priority.

    Return the change of the priority, or None if the caller has to apply the colocation without roles.
    """
    if colocation.primary_role is Role.UNKNOWN:
        return None
    if dependent.is_assigned:
        if colocation.dependent_role is not Role.PROMOTED:
            return None
        return _prefer_partners(clone, dependent, colocation)
    found: dict[str, int] = {}
    for instance in clone.children:
        node = instance.place()
        if node and instance.state(now=False) is colocation.primary_role:
            found[node] = next(instance.leaves()).table.get(node, 0)
            if colocation.score < INFINITY:
                _add_points(clone, dependent, node, colocation)
    both = colocation.dependent_role is colocation.primary_role is Role.PROMOTED
    if colocation.score >= INFINITY and not both:
        dependent.table = {
            node: add(score, found[node]) if node in found else -INFINITY
            for node, score in dependent.table.items()
        }
    return 0


def _add_points(clone: Item, dependent: Item, node: str, colocation: Colocation) -> None:
    value = clone.attribute(node, colocation.attribute, as_bundled=True)
    dependent.table = {
        name: add(score, colocation.score)
        if dependent.attribute(name, colocation.attribute, as_bundled=True) == value
        else score
        for name, score in dependent.table.items()
    }


def _prefer_partners(clone: Item, dependent: Item, colocation: Colocation) -> int:
    other = partner(dependent, clone.children, role=colocation.primary_role, attribute=colocation.attribute)
    if other is not None:
        dependent.priority = add(dependent.priority, colocation.score)
        return colocation.score
    if colocation.score >= INFINITY:
        dependent.priority = -INFINITY
        return -INFINITY
    return 0
