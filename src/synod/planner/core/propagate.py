# SPDX-License-Identifier: LGPL-2.1-or-later
"""Propagates along the links which actions are required and which cannot run, up to a fixed point."""

from typing import Final

from synod.model.attributes import INFINITY
from synod.planner.core.colocation import followers
from synod.planner.core.facts import Kind, Role
from synod.planner.core.order_flags import (
    BLOCKS,
    COUNTS,
    DEMOTES,
    DONE,
    MIGRATES,
    ONE_WAY,
    PULLS,
    PUSHES,
    REPLACES,
    RESTARTS,
    SAME_NODE,
    SEQUENCE,
    TOLD,
)
from synod.planner.core.working_set import Action, Draft, Item, Link

_APPLIED: Final = (PULLS, RESTARTS, PUSHES, DEMOTES, BLOCKS, MIGRATES, REPLACES, SEQUENCE, ONE_WAY)
"""The rules that are applied to a link, in the order of application."""
_ROUNDS_MAX: Final = 200
"""The most evaluations of a single action. Without a limit, a cycle of orders would never end."""


def settle(draft: Draft) -> None:
    """Update all actions whose predecessors or successors have changed."""
    seen: dict[Action, int] = {}
    for action in draft.actions:
        block_dependents(action)
    while draft.queue:
        action = draft.queue.popleft()
        action.is_queued = False
        seen[action] = seen.get(action, 0) + 1
        if action.before and seen[action] < _ROUNDS_MAX:
            _look(draft, action)


def _look(draft: Draft, then: Action) -> None:
    """Apply all links that end in an action."""
    count = 0
    for link in list(then.before):
        if not link.rules:
            continue
        first, item = link.first, then.item
        if link.rules & SAME_NODE and _is_apart(first, then):
            link.rules = 0
            continue
        if first.item is not None and item is not None and first.item is not item:
            stand_in = first if item.is_inside(first.item) else _completion(first)
            if stand_in is not first:
                draft.join(stand_in, then, link.rules)
                link.rules = 0
                continue
        seen = _flags(first, _node(then))
        if link.rules & COUNTS:
            count += seen[1]
        _apply_all(draft, link, seen)
    if then.minimum and then.can_run is not (count >= then.minimum):
        then.can_run = not then.can_run
        _tell(draft, then)


def _apply_all(draft: Draft, link: Link, seen: tuple[bool, bool]) -> None:
    first, then, item = link.first, link.then, link.then.item
    for rule in _APPLIED:
        if not link.rules & rule:
            continue
        if item is not None:
            item.obey(first, then, then.node, seen, rule)
        elif rule in (PULLS, BLOCKS):
            apply(draft, first, then, seen, rule)
    owner = first.item
    if (
        link.rules & (PULLS | PUSHES | RESTARTS)
        and first.task == "stop"
        and not first.can_run
        and then.can_run
        and owner is not None
        and owner.is_blocked
        and not owner.is_managed
    ):
        then.can_run = False
        _tell(draft, then)


def _node(action: Action) -> str:
    """Return the node of an action. For the start of a group, that is the group's assigned node."""
    item = action.item
    if item is not None and item.kind is Kind.GROUP and action.task == "start":
        return item.place()
    return action.node


def _is_apart(first: Action, then: Action) -> bool:
    one, other = _node(first), _node(then)
    return bool(one and other) and one != other


def _completion(first: Action) -> Action:
    """Return the pseudo-action that completes a collective's action, or else the action itself."""
    item = first.item
    if item is None or item.kind is Kind.PRIMITIVE or first.task.endswith(TOLD):
        return first
    task = DONE.get(first.task, first.task)
    hears = item.facts.notifies and (item.kind is Kind.CLONE or item.bundle is not None)
    return item.newest(task + TOLD if hears else task) or first


def _flags(action: Action, node: str) -> tuple[bool, bool]:
    """Return whether an action is required and whether it can run. ``node`` narrows a clone's action."""
    item = action.item
    if item is None:
        return action.is_needed, action.can_run
    needed, can_run = item.flags(action, "")
    if node and item.kind is Kind.CLONE:
        return item.flags(action, node)[0], can_run
    return needed, can_run


def apply(draft: Draft, first: Action, then: Action, seen: tuple[bool, bool], rule: int) -> None:
    """Apply a rule to two actions, and queue each changed action and its successors."""
    before = first.is_needed, first.can_run, first.migrates
    after = then.is_needed, then.can_run, then.migrates, then.is_formal
    planned = _ACTIONS.get(rule)
    if planned is not None:
        planned(first, then, seen)
    if (first.is_needed, first.can_run, first.migrates) != before:
        _tell(draft, first)
    if (then.is_needed, then.can_run, then.migrates, then.is_formal) != after:
        _tell(draft, then)


def _pull(first: Action, then: Action, seen: tuple[bool, bool]) -> None:
    if seen[0] and not first.migrates and not then.is_needed:
        then.is_needed = True
        then.reason = then.reason or _why(first, "follows")


def _block_then(first: Action, then: Action, seen: tuple[bool, bool]) -> None:
    if not seen[1] and then.can_run:
        then.can_run = then.migrates = False
        then.reason = then.reason or _why(first, "blocked-by")


def _push(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    """Cancel the live migration of ``first`` if ``then`` is a required action that does not migrate."""
    first.migrates = first.migrates and (then.migrates or not then.is_needed)


def _demote(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    if then.is_needed and then.item is not None and then.item.role is Role.PROMOTED:
        first.is_needed = True
        first.migrates = first.migrates and then.migrates


def _migrate(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    first.can_run = first.can_run and then.migrates and then.can_run
    first.is_needed = first.is_needed or then.is_needed


def _replace(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    if not first.can_run:
        then.migrates = then.is_formal = False


def _why(action: Action, what: str) -> str:
    return f"{what}:{action.task}:{action.item.id if action.item is not None else action.node}"


def _couple(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    """Apply RESTARTS: a start that is required, or that cannot run, requires the preceding stop."""
    item = then.item
    is_own = first.item is item
    if not then.is_needed and not (not then.can_run and is_own and item is not None and item.is_managed):
        return
    if first.can_run or then.is_needed:
        first.is_needed = True
    if not then.migrates:
        first.migrates = False
    if first.is_needed and not first.can_run:
        then.can_run = False


def _forbid(first: Action, then: Action, _: tuple[bool, bool]) -> None:
    """Apply ONE_WAY: block ``then`` if ``first`` cannot run, unless the resource is in its target state."""
    item = then.item
    if item is None or first.can_run:
        return
    if not then.is_needed:
        role = item.state(now=True)
        if role is Role.STOPPED and then.task == "stop":
            return
        if role >= Role.STARTED and then.task == "start" and item.active == [then.node]:
            return
    then.is_needed = True
    then.can_run = False


_ACTIONS: Final = {
    PULLS: _pull,
    BLOCKS: _block_then,
    RESTARTS: _couple,
    PUSHES: _push,
    DEMOTES: _demote,
    MIGRATES: _migrate,
    REPLACES: _replace,
    ONE_WAY: _forbid,
}


def _tell(draft: Draft, action: Action) -> None:
    draft.push(action)
    for link in action.after:
        draft.push(link.then)
    block_dependents(action)


def block_dependents(action: Action) -> None:
    """If a start or promotion cannot run, block the resources that have a mandatory colocation with it."""
    item = action.item
    if action.can_run or item is None or action.task not in ("start", "promote"):
        return
    top = item.top
    top = top.parent or top
    for child in top.children:
        theirs = child.newest(action.task)
        if theirs is None or theirs.can_run:
            return
    for colocation in followers(top):
        if colocation.score < INFINITY:
            continue
        if action.task == "promote" and colocation.primary_role is not Role.PROMOTED:
            continue
        task = "promote" if colocation.dependent_role is Role.PROMOTED else "start"
        _block(colocation.dependent, task, f"blocked-by:{action.task}:{item.id}")


def _block(item: Item, task: str, reason: str) -> None:
    for action in item.acts.get(task, ()):
        if action.can_run:
            action.can_run = False
            action.reason = action.reason or reason
            _tell(item.draft, action)
    for child in item.children:
        _block(child, task, reason)
