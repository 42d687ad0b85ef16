# SPDX-License-Identifier: LGPL-2.1-or-later
"""Creates the actions of resources, and decides whether each action is required and whether it can run."""

from synod.planner.core.facts import Needs, NoQuorum, Role
from synod.planner.core.fencing import can_fence, mark_to_fence
from synod.planner.core.working_set import Action, Item


def act(item: Item, task: str, node: str, *, is_needed: bool) -> Action:
    """Return the action of a resource on a node, creating it if necessary."""
    action = item.find(task, node)
    if action is None:
        action = Action(item, task, node, is_needed=is_needed)
        if task in ("start", "promote"):
            action.needs = item.facts.needs
        item.enter(action)
    if action.node and not action.is_formal and not item.is_managed:
        action.is_needed = False
    elif is_needed:
        action.is_needed = True
    if not action.is_formal:
        _judge(action, item)
    return action


def _judge(action: Action, item: Item) -> None:
    """Set ``can_run`` from the state of the action's node and from the quorum."""
    draft = item.draft
    if not action.node:
        action.can_run = False
        return
    node = draft.nodes[action.node]
    if not node.is_online and (not node.is_guest or node.is_reset):
        action.can_run = False
        if item.is_managed and action.task == "stop" and not node.is_unclean:
            mark_to_fence(draft, node, f"cannot-stop:{item.id}")
    elif node.is_pending:
        action.can_run = False
    elif action.needs is Needs.NOTHING:
        action.can_run = not node.is_guest or can_fence(draft, node)
    else:
        tunables = draft.cluster.tunables
        is_frozen = not tunables.has_quorum and tunables.no_quorum is NoQuorum.FREEZE
        action.can_run = _has_quorum(item) and (action.can_run or not is_frozen)


def _has_quorum(item: Item) -> bool:
    """Return whether the quorum policy lets a resource start or be promoted."""
    tunables = item.draft.cluster.tunables
    if tunables.has_quorum:
        return True
    match tunables.no_quorum:
        case NoQuorum.STOP:
            return False
        case NoQuorum.FREEZE:
            return _is_active(item) and item.next_role <= item.role
        case NoQuorum.DEMOTE:
            if item.role < Role.UNPROMOTED:
                return False
            item.next_role = min(item.next_role, Role.UNPROMOTED)
    return True


def _is_active(item: Item) -> bool:
    nodes = [item.draft.nodes[name] for name in item.active]
    return any(node.is_unclean or node.is_online or not item.is_managed for node in nodes)
