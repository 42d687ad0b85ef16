# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which nodes need fencing, whether they can be fenced, and which actions wait for the fencing."""

from itertools import pairwise

from synod.planner.core.facts import Needs, Node, NoQuorum
from synod.planner.core.order_flags import BLOCKS, INSIDE, PULLS, SEQUENCE
from synod.planner.core.working_set import Action, Draft, Item

FENCE = "fence"
SHUTDOWN = "do_shutdown"


def can_fence(draft: Draft, node: Node) -> bool:
    """Return whether a node can be fenced: a device exists, and the quorum policy allows its use."""
    tunables = draft.cluster.tunables
    if node.is_guest:
        hosts = [draft.nodes[name] for name in draft.items[node.launcher].active]
        return all(host.is_online or can_fence(draft, host) for host in hosts)
    if not tunables.fences or not tunables.has_device:
        return False
    if tunables.has_quorum or tunables.no_quorum is NoQuorum.IGNORE:
        return True
    if not node.is_online:
        return False
    if node.is_remote and node.connection and not tunables.fences_remote_without_quorum:
        return all(draft.nodes[name].is_online for name in draft.items[node.connection].table)
    return True


def mark_to_fence(draft: Draft, node: Node, reason: str) -> None:
    """Mark a node for fencing. A guest node is fenced by restarting its container."""
    if node.is_guest:
        launcher = draft.items[node.launcher]
        if not launcher.is_failed and launcher.is_managed:
            node.is_reset = True
            launcher.is_failed = launcher.must_stop = True
        return
    if node.is_remote and (not node.connection or draft.items[node.connection].is_managed):
        node.is_reset = True
    if not node.is_unclean:
        node.is_unclean = True
        draft.look()
        _fencing(draft, node).reason = reason


def _fencing(draft: Draft, node: Node) -> Action:
    return draft.single(f"{FENCE}_{draft.cluster.tunables.fence_action}-{node.name}", node.name)


def schedule(draft: Draft) -> None:
    """Create the fencing and shutdown actions, with the coordinator's action last."""
    if not any(item.any("is_managed") for item in draft.tops):
        return
    downs = {
        node.name: down for node in draft.nodes.values() if (down := _take_down(draft, node)) is not None
    }
    last = downs.pop(draft.cluster.tunables.coordinator, None)
    fences = [down for down in downs.values() if down.task.startswith(FENCE)]
    if not draft.cluster.tunables.fences_at_once:
        for one, other in pairwise(fences):
            draft.join(one, other, SEQUENCE)
    if last is not None:
        for down in downs.values() if last.task.startswith(SHUTDOWN) else fences:
            draft.join(down, last, SEQUENCE)


def _take_down(draft: Draft, node: Node) -> Action | None:
    if node.is_guest:
        if node.is_reset and can_fence(draft, node):
            _reset_guest(draft, node)
        return None
    if node.is_unclean and can_fence(draft, node):
        return _fence(draft, node)
    if node.is_online and node.is_leaving and not node.is_remote:
        return _shut_down(draft, node)
    return None


def _fence(draft: Draft, node: Node) -> Action:
    action = _fencing(draft, node)
    action.is_needed, action.is_formal = True, False
    action.reason = action.reason or "unclean"
    _order_after(draft, action, node)
    return action


def _shut_down(draft: Draft, node: Node) -> Action:
    action = draft.single(f"{SHUTDOWN}-{node.name}", node.name)
    action.is_needed, action.is_formal = True, False
    for stop in list(draft.actions):
        item = stop.item
        if item is None or stop.task != "stop" or stop.node != node.name or node.is_maintained:
            continue
        if item.facts.is_maintained or not (item.is_managed or item.is_blocked):
            continue
        stop.is_needed = True
        draft.push(stop)
        draft.join(stop, action, SEQUENCE | BLOCKS)
    return action


def _reset_guest(draft: Draft, node: Node) -> None:
    """Add a pseudo-action that resets a guest once its container has stopped or its host is fenced."""
    action = draft.single(f"reset-{node.name}", node.name)
    action.is_needed = True
    stop = draft.items[node.launcher].newest("stop")
    if stop is not None and stop.is_formal:
        draft.join(_fencing(draft, draft.nodes[stop.node]), action, BLOCKS | PULLS)
    elif stop is not None:
        draft.join(stop, action, BLOCKS | PULLS)
    else:
        stop = draft.items[node.connection].newest("stop")
        if stop is not None:
            draft.join(stop, action, SEQUENCE)
    _order_after(draft, action, node)


def _order_after(draft: Draft, fencing: Action, node: Node) -> None:
    """Order starts after a fencing action, and turn the stops on the fenced node into pseudo-actions."""
    for action in list(draft.actions):
        item = action.item
        if item is None or item.children or not item.is_managed:
            continue
        if action.needs is Needs.FENCING:
            draft.join(fencing, action, SEQUENCE)
        elif action.needs is Needs.QUORUM and action.task == "start" and _is_doubtful(item, node.name):
            draft.join(fencing, action, SEQUENCE | BLOCKS)
        if action.node != node.name:
            continue
        is_dead = not node.is_online or node.is_unclean or item.is_failed
        if action.task == "stop" or (action.task == "demote" and is_dead):
            action.is_formal = action.can_run = True
            if item.facts.needs is Needs.FENCING or node.is_guest:
                draft.join(fencing, action, SEQUENCE | INSIDE)


def _is_doubtful(item: Item, node: str) -> bool:
    """Return whether a resource is allowed on a node on which its state is unknown."""
    parent = item.parent
    is_known = node in item.facts.known or (
        parent is not None and not parent.facts.is_unique and node in parent.facts.known
    )
    return node in item.table and not is_known
