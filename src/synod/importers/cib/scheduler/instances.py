# SPDX-License-Identifier: LGPL-2.1-or-later
"""Instances of clones and containers of bundles: their order of placement, distribution and pairing."""

from collections.abc import Iterable, Sequence
from functools import cmp_to_key

from synod.importers.cib.scheduler.pseudo_actions import formal, told
from synod.model.attributes import INFINITY
from synod.planner.core.colocation import blend, followers, has_influence, leaders, single
from synod.planner.core.facts import Kind, Role
from synod.planner.core.order_flags import BLOCKS, PULLS, TOLD, UNDONE
from synod.planner.core.primitive import put, take_back
from synod.planner.core.propagate import apply
from synod.planner.core.scores import read_integer
from synod.planner.core.working_set import Action, Item


def number(item: Item) -> int:
    """Return the number at the end of an instance's name."""
    digits = item.id.rpartition(":")[2] if ":" in item.id else item.id.rpartition("-")[2]
    return read_integer(digits)


def in_turn(instances: Iterable[Item]) -> list[Item]:
    """Sort instances for placement. Healthy instances that run on an allowed node come first."""
    return sorted(instances, key=cmp_to_key(compare))


def compare(one: Item, other: Item) -> int:
    """Return a negative number if the first instance is to be placed before the second."""
    nodes = [one.current, other.current]
    counts = [_copies(one), _copies(other)]
    if all(counts) and counts[0] != counts[1]:
        return counts[0] - counts[1]
    may = [not node or item.may(node) for item, node in zip((one, other), nodes, strict=True)]
    if may[0] is not may[1]:
        return -1 if may[0] else 1
    nodes = [node if is_allowed else "" for node, is_allowed in zip(nodes, may, strict=True)]
    if one.priority != other.priority:
        return other.priority - one.priority
    if not all(nodes):
        return bool(nodes[1]) - bool(nodes[0])
    return _compare_active(one, other, nodes[0], nodes[1])


def _copies(item: Item) -> int:
    return len(item.active)


def _compare_active(one: Item, other: Item, here: str, there: str) -> int:
    usable = one.draft.usable
    if (here in usable) is not (there in usable):
        return -1 if here in usable else 1
    known = [here in _parent_table(one), there in _parent_table(other)]
    if not all(known):
        return known[1] - known[0]
    counts = [_parent(one).counts.get(here, 0), _parent(other).counts.get(there, 0)]
    if counts[0] != counts[1]:
        return counts[0] - counts[1]
    if one.any("is_failed") is not other.any("is_failed"):
        return 1 if one.any("is_failed") else -1
    scores = [_partners_like(one, here), _partners_like(other, there)]
    if scores[0] != scores[1]:
        return 1 if scores[0] < scores[1] else -1
    return number(one) - number(other)


def _parent(item: Item) -> Item:
    return item.parent or item


def _parent_table(item: Item) -> Iterable[str]:
    return _parent(item).table


def _partners_like(item: Item, node: str) -> int:
    """Return the score that the resources colocated with an instance give to its current node."""
    table = {node: item.draft.nodes[node].score}
    for colocation in leaders(item):
        factor = single(colocation.score / INFINITY)
        table = dict(blend(colocation.primary, item, table, colocation, factor))
    for colocation in followers(item):
        if has_influence(colocation, item):
            factor = single(colocation.score / INFINITY)
            table = dict(blend(colocation.dependent, item, table, colocation, factor, positive=True))
    return table[node]


# Placement


def spread_out(parent: Item, instances: Sequence[Item], total: int, per_node: int) -> None:
    """Place up to ``total`` instances, at most ``per_node`` on each node.

    Running instances first keep their nodes, as far as that allows an even distribution.
    """
    usable = parent.draft.usable
    parent.counts = {}
    available = sum(node in usable for node in parent.table)
    even = max(total // available if available else 0, 1)
    placed = 0
    for instance in instances:
        if placed >= total:
            break
        if instance.is_assigned:
            continue
        node = _may_stay(parent, instance, even)
        placed += bool(node) and _keep(parent, instance, node, per_node, total - placed)
    for instance in instances:
        if instance.is_assigned:
            continue
        if placed >= total:
            instance.ban()
        elif _place(parent, instance, "", per_node):
            placed += 1


def _may_stay(parent: Item, instance: Item, even: int) -> str:
    if not instance.active or instance.is_failed:
        return ""
    node = instance.current
    return node if node in instance.draft.usable and parent.counts.get(node, 0) < even else ""


def _keep(parent: Item, instance: Item, node: str, per_node: int, available: int) -> bool:
    """Assign an instance to its current node; return False, and defer it, if it prefers another node."""
    if node not in instance.draft.usable or not instance.may(node):
        return False
    tables, table, counts = instance.tables(), parent.table, dict(parent.counts)
    chosen, reserved = "", 0
    while reserved < available:
        chosen = _place(parent, instance, node, per_node)
        if chosen == node:
            break
        instance.restore(iter(tables))
        if not chosen:
            instance.is_assigned = False
            break
        reserved += 1  # reserve the preferred node for another instance, and retry
        take_back(instance)
        chosen = ""
    parent.table, parent.counts = table, counts
    if chosen:
        counts[chosen] = counts.get(chosen, 0) + 1
    return bool(chosen)


def _place(parent: Item, instance: Item, prefer: str, per_node: int) -> str:
    if instance.is_assigning:
        return ""
    usable, counts = instance.draft.usable, parent.counts
    full = [
        node
        for node in instance.table
        if instance.facts.is_orphan
        or node not in usable
        or not parent.may(node)
        or counts.get(node, 0) >= per_node
    ]
    if full:
        for item in (instance, *instance.children):
            item.table = {**item.table, **{node: -INFINITY for node in full if node in item.table}}
    chosen = instance.assign(prefer, stops=not prefer)
    if chosen in parent.table:
        counts[chosen] = counts.get(chosen, 0) + 1
    return chosen


# Pairing with the instances of another clone


def matches(instance: Item, node: str, role: Role, attribute: str | None, *, now: bool) -> bool:
    """Return whether an instance has ``role`` and is on ``node``, or on a node with an equal attribute."""
    if role is not Role.UNKNOWN and instance.state(now=now) is not role:
        return False
    place = "" if instance.any("is_blocked") else instance.place(now=now)
    if not place:
        return False
    if attribute is None:
        return place == node
    ours = instance.attribute(place, attribute, as_bundled=True)
    theirs = instance.attribute(node, attribute, as_bundled=True)
    return (ours or "").casefold() == (theirs or "").casefold()


def partner(
    item: Item,
    instances: Sequence[Item],
    *,
    now: bool = False,
    role: Role = Role.UNKNOWN,
    attribute: str | None = None,
) -> Item | None:
    """Return the instance on an item's node, or on its best node if the item has no node."""
    node = item.place(now=now)
    draft = item.draft
    nodes = (
        [node]
        if node
        else sorted(
            item.table,
            key=lambda name: (
                -item.table[name] if name in draft.usable else INFINITY,
                draft.load[name],
                name,
            ),
        )
    )
    for name in nodes:
        for instance in instances:
            if matches(instance, name, role, attribute, now=now):
                return instance
    return None


# Pseudo-actions of a collective


def sum_up(action: Action, instances: Sequence[Item], node: str) -> tuple[bool, bool]:
    """Return whether an action is required for any instance, and whether it can run for any."""
    needed = can_run = False
    for instance in instances:
        task = action.task.removesuffix(TOLD)
        task = task if instance.children else UNDONE.get(task, task)
        theirs = instance.newest(task, "" if instance.children else node)
        if theirs is None:
            continue
        is_needed, is_possible = instance.flags(theirs, node)
        needed, can_run = needed or is_needed, can_run or is_possible
    action.is_needed = action.is_needed or needed
    if not can_run and not node:
        action.can_run = False
    return needed, can_run


def pass_on(
    item: Item,
    first: Action,
    then: Action,
    node: str,
    seen: tuple[bool, bool],
    rule: int,
    instances: Sequence[Item],
    others: Sequence[Item],
) -> None:
    """Apply a rule to the instances' actions behind a pseudo-action, in pairs if they are interleaved."""
    if others and _are_paired(first, then):
        _pass_on_in_pairs(first, then, node, rule, instances, others)
        return
    apply(item.draft, first, then, seen, rule)
    for instance in instances:
        theirs = instance.newest(then.task, node)
        if theirs is not None and instance.flags(theirs, node)[1]:
            instance.obey(first, theirs, node, seen, rule)


def _are_paired(first: Action, then: Action) -> bool:
    one, other = first.item, then.item
    if one is None or other is None or one is other or min(one.kind, other.kind) < Kind.CLONE:
        return False
    return (one if then.task in ("stop", "demote") else other).facts.interleaves


def _pass_on_in_pairs(
    first: Action, then: Action, node: str, rule: int, instances: Sequence[Item], others: Sequence[Item]
) -> None:
    task = first.task.removesuffix(TOLD)
    now = task in ("stopped", "demoted")
    for instance in instances:
        other = partner(instance, others, now=now)
        if other is None:
            if not now and rule in (PULLS, BLOCKS) and put(instance, "", stops=True, is_forced=True):
                instance.draft.push(then)
            continue
        theirs = _instance_action(
            other, task if other.children else UNDONE.get(task, task), node, is_first=True
        )
        ours = _instance_action(instance, then.task, node, is_first=False)
        if theirs is None or ours is None:
            continue
        instance.draft.join(theirs, ours, rule)
        seen = (theirs.item or other).flags(theirs, node)
        (ours.item or instance).obey(theirs, ours, node, seen, rule)


def _instance_action(instance: Item, task: str, node: str, *, is_first: bool) -> Action | None:
    """Return an instance's action. For a container, some tasks use the resource inside instead."""
    inside: Item | None = None
    bundle = instance.parent
    is_about_child = task != "stop" if is_first else task in ("promote", "demote")
    if bundle is not None and bundle.kind is Kind.BUNDLE and is_about_child:
        for replica in bundle.facts.replicas:
            if replica.container is instance.facts and replica.child is not None:
                inside = instance.draft.items[replica.child.id]
    return (inside or instance).newest(task, "" if inside else node)


def stand_for(item: Item, instances: Sequence[Item]) -> None:
    """Create a collective's start and stop pseudo-actions, after the actions of its instances."""
    starts = stops = is_active = False
    for leaf in [leaf for instance in instances for leaf in instance.leaves()]:
        is_active = is_active or bool(leaf.active)
        starts = starts or any(act.is_needed and act.can_run for act in leaf.acts.get("start", ()))
        stops = stops or any(
            act.is_needed and (act.can_run or act.is_formal) for act in leaf.acts.get("stop", ())
        )
    formal(item, "start", is_needed=starts, can_run=True)
    told(item, formal(item, "running", is_needed=starts, can_run=is_active or starts))
    formal(item, "stop", is_needed=stops, can_run=True).migrates = not (starts and stops)
    told(item, formal(item, "stopped", is_needed=stops, can_run=True))
