# SPDX-License-Identifier: LGPL-2.1-or-later
"""The result of a plan: the ordered actions, and the placement of all resources after these actions."""

from dataclasses import dataclass
from heapq import heapify, heappop, heappush

from synod.planner.core.facts import Role
from synod.planner.core.fencing import FENCE
from synod.planner.core.order_flags import (
    IF_NEEDED_THERE,
    INSIDE,
    ROOM,
    SAME_NODE,
    SEQUENCE,
    UNLESS_MIGRATED,
)
from synod.planner.core.tables import Table
from synod.planner.core.working_set import Action, Draft, Item, Link


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedAction:
    """An action to execute. ``reason`` is a keyword, optionally followed by a colon and details."""

    task: str
    resource: str
    node: str
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """The final nodes of a resource, its scores, and a reason if it is unmanaged or has no node."""

    resource: str
    nodes: tuple[tuple[str, Role], ...]
    scores: Table
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The resulting placement, the actions in order, and the nodes that are fenced."""

    places: tuple[Place, ...]
    actions: tuple[PlannedAction, ...]
    fenced: tuple[str, ...]


def conclude(draft: Draft) -> Plan:
    """Return the plan for a draft whose links have been propagated."""
    actions = in_order(draft)
    fenced = [action.node for action in actions if action.task.startswith(FENCE)]
    roles = _play(draft, actions, fenced)
    places = tuple(
        Place(resource=leaf.id, nodes=tuple(roles[leaf].items()), scores=leaf.table, reason=_why(leaf))
        for top in draft.tops
        for leaf in top.leaves()
    )
    planned_actions = tuple(
        PlannedAction(
            task=action.task.partition("-")[0],
            resource=action.item.id if action.item else "",
            node=action.node,
            reason=action.reason or _cause(action),
        )
        for action in actions
        if not (action.is_formal and action.item is None)
        and not (action.item is not None and (action.item.children or action.is_formal))
    )
    return Plan(places=places, actions=planned_actions, fenced=tuple(fenced))


def _cause(action: Action) -> str:
    """Return the reason for an action that no other action has caused."""
    item = action.item
    if item is None:
        return "leaves"
    if action.task in ("promote", "demote"):
        return "role"
    if item.is_failed:
        return "failed"
    if item.assigned and item.current and item.assigned != item.current:
        return "moves"
    if not item.assigned:
        return _why(item)
    return "wanted" if item.role is Role.STOPPED else "restarts"


def _why(leaf: Item) -> str:
    if not leaf.is_managed:
        return "unmanaged"
    if leaf.assigned:
        return ""
    return "stopped" if leaf.facts.next_role is Role.STOPPED else "no-node"


def _is_due(draft: Draft, action: Action) -> bool:
    """Return whether an action will be carried out."""
    if not action.can_run or not action.is_needed:
        return False
    if action.item is not None and not action.item.is_managed and not action.item.children:
        return False
    if action.is_formal or action.item is None:
        return True
    if not action.node:
        return False
    node = draft.nodes[action.node]
    if node.is_guest and not node.is_reset:
        return True
    return node.is_online and not node.is_unclean


def in_order(draft: Draft) -> list[Action]:
    """Return the actions that will be executed, in topological order."""
    place = {action: number for number, action in enumerate(draft.actions)}
    due = {action for action in draft.actions if _is_due(draft, action)}
    waits = {action: sum(_counts(link) and link.first in due for link in action.before) for action in due}
    ready = [place[action] for action, count in waits.items() if not count]
    heapify(ready)
    done: list[Action] = []
    while ready:
        action = draft.actions[heappop(ready)]
        done.append(action)
        for link in action.after:
            if link.then in due and _counts(link):
                waits[link.then] -= 1
                if not waits[link.then]:
                    heappush(ready, place[link.then])
    if len(done) < len(due):  # a cycle of orders: use the order of creation
        done += [action for action in draft.actions if action in due and waits[action] > 0]
    return done


def _counts(link: Link) -> bool:
    """Return whether the later action waits for the first one."""
    first, then, rules = link.first, link.then, link.rules
    if not rules or (rules & UNLESS_MIGRATED and first.migrates):
        return False
    if rules == SEQUENCE and first.migrates and first.task == "stop":
        return False
    if rules & (SAME_NODE | IF_NEEDED_THERE | ROOM) and first.node and then.node:
        return first.node == then.node
    if rules & INSIDE or then.item is None or not first.node:
        return True
    node = then.item.draft.nodes.get(first.node)
    return node is None or node.launcher != then.item.id


def _play(draft: Draft, actions: list[Action], fenced: list[str]) -> dict[Item, dict[str, Role]]:
    """Simulate the actions, and return the resulting nodes and roles of each primitive."""
    roles: dict[Item, dict[str, Role]] = {}
    for top in draft.tops:
        for leaf in top.leaves():
            role = leaf.role if leaf.role >= Role.STARTED else Role.STARTED
            roles[leaf] = dict.fromkeys((node for node in leaf.active if node not in fenced), role)
    for action in actions:
        item = action.item
        if item is None or item.children:
            continue
        there = roles[item]
        match action.task:
            case "stop":
                there.pop(action.node, None)
            case "start" | "migrate_from":
                there[action.node] = Role.UNPROMOTED if item.top.facts.is_promotable else Role.STARTED
            case "promote":
                there[action.node] = Role.PROMOTED
            case "demote" if action.node in there:
                there[action.node] = Role.UNPROMOTED
    return roles
