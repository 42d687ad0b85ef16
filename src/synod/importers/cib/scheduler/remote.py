# SPDX-License-Identifier: LGPL-2.1-or-later
"""Remote and guest nodes: orders their actions around the connection, and fences unreachable nodes."""

from enum import Enum

from synod.planner.core.actions import act
from synod.planner.core.facts import Discovery, Kind, Node, Role
from synod.planner.core.fencing import mark_to_fence
from synod.planner.core.order_flags import BLOCKS, INSIDE, PULLS, PUSHES, SEQUENCE
from synod.planner.core.working_set import Action, Draft, Item, Relation


class Reach(Enum):
    """The state of a connection in this plan."""

    UNKNOWN = "unknown"
    ALIVE = "alive"
    RESTING = "resting"
    """The connection is being established again from another node."""
    FAILED = "failed"
    STOPPED = "stopped"


def _reach(draft: Draft, node: Node) -> Reach:
    connection = draft.items[node.connection]
    host = draft.nodes.get(connection.current)
    if connection.next_role is Role.STOPPED or not connection.assigned:
        if host is not None and host.is_unclean:
            return Reach.FAILED
        if not connection.is_failed:
            return Reach.STOPPED
        is_waiting = connection.next_role is Role.STOPPED and connection.facts.reconnects
        is_wanted = node.attributes.get("shutdown", "0") == "0"
        return Reach.UNKNOWN if is_waiting and node.was_fenced and is_wanted else Reach.FAILED
    if host is None:
        return Reach.UNKNOWN
    if host.is_unclean or not host.is_online:
        return Reach.RESTING
    return Reach.RESTING if len(connection.active) > 1 and connection.target else Reach.ALIVE


def look(draft: Draft) -> None:
    """Schedule the probes that affect the plan, which are those on nodes that cannot answer now.

    Also mark an offline remote node for fencing if its connection has failed.
    """
    if not draft.cluster.tunables.probes:
        return
    for node in list(draft.nodes.values()):
        is_lost = node.is_remote and bool(node.connection) and not node.launcher
        is_lost = is_lost and _reach(draft, node) is Reach.FAILED
        if not node.is_online:
            if is_lost:
                mark_to_fence(draft, node, "connection-lost")
        elif not node.is_unclean and node.is_probed and (node.is_pending or is_lost):
            for top in draft.tops:
                _probe(top, node)


def _probe(top: Item, node: Node) -> None:
    instances = top.children if top.kind is Kind.CLONE and not top.facts.is_unique else [top]
    known = [one for one in instances if any(node.name in leaf.facts.known for leaf in one.leaves())]
    placed = [one for one in instances if one.place() == node.name]
    chosen = (known or placed or instances)[0] if len(instances) > 1 else instances[0]
    for leaf in chosen.leaves():
        if _is_looked_for(leaf, node):
            probe = act(leaf, "monitor", node.name, is_needed=True)
            _hold_starts(top if top.kind is Kind.CLONE else leaf, probe)


def _is_looked_for(leaf: Item, node: Node) -> bool:
    facts = leaf.facts
    if node.is_remote and (facts.is_device or facts.is_connection):
        return False
    if (facts.launcher and not facts.is_connection) or facts.is_orphan or node.name in facts.known:
        return False
    word = leaf.discovery.get(node.name, Discovery.ALWAYS)
    is_exclusive = leaf.is_exclusive or leaf.top.is_exclusive
    return word is Discovery.EXCLUSIVE if is_exclusive else word is not Discovery.NEVER


def _hold_starts(item: Item, probe: Action) -> None:
    """Order starts after a probe. If the probe cannot run, an inactive resource does not start."""
    relations = item.draft.relations
    is_blocking = not probe.can_run and not item.active
    relations.append(Relation(probe, "", item, "start", SEQUENCE | (BLOCKS if is_blocking else 0)))
    if not probe.can_run and not is_blocking and item.kind is Kind.CLONE:
        for instance in item.children:
            if not instance.active:
                relations.append(Relation(probe, "", instance, "start", SEQUENCE | BLOCKS))


def connect(draft: Draft) -> None:
    """Order the actions on remote and guest nodes after their connection's start, or before its stop."""
    if not any(node.is_remote for node in draft.nodes.values()):
        return
    for action in list(draft.actions):
        node = draft.nodes.get(action.node)
        if action.item is None or node is None or not node.connection or action.is_formal:
            continue
        if node.launcher:
            _order_guest(draft, action, node)
        else:
            _order_remote(draft, action, node)


def _after_start(draft: Draft, first: Item, action: Action, more: int = 0) -> None:
    draft.relations.append(Relation(first, "start", action, "", INSIDE | BLOCKS | more))


def _before_stop(draft: Draft, action: Action, then: Item, more: int = 0) -> None:
    draft.relations.append(Relation(action, "", then, "stop", INSIDE | SEQUENCE | more))


def _order_remote(draft: Draft, action: Action, node: Node) -> None:
    connection, reach = draft.items[node.connection], _reach(draft, node)
    match action.task:
        case "start" | "promote":
            _after_start(draft, connection, action, PULLS if reach is Reach.FAILED else 0)
        case "stop" | "migrate_to" | "migrate_from":
            if reach is Reach.FAILED:
                mark_to_fence(draft, node, "connection-lost")
            elif reach is Reach.ALIVE or connection.next_role is Role.STOPPED:
                _before_stop(draft, action, connection, PUSHES)
            else:
                _after_start(draft, connection, action)
        case "demote":
            if reach in (Reach.RESTING, Reach.UNKNOWN):
                _after_start(draft, connection, action)
        case _:
            if reach is Reach.FAILED:
                mark_to_fence(draft, node, "connection-lost")
            if connection.current and reach is Reach.STOPPED:
                _before_stop(draft, action, connection, BLOCKS)
            else:
                _after_start(draft, connection, action)


def _order_guest(draft: Draft, action: Action, node: Node) -> None:
    connection, launcher = draft.items[node.connection], draft.items[node.launcher]
    if launcher.is_failed:
        mark_to_fence(draft, node, "container-failed")
    match action.task:
        case "start" | "promote":
            _after_start(draft, launcher, action, PULLS)
            _after_start(draft, connection, action)
        case "stop" | "demote" | "migrate_to" | "migrate_from":
            if not launcher.is_failed:
                _before_stop(draft, action, connection)
        case _:
            _after_start(draft, connection, action)
