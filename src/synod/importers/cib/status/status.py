# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers of the replay: record where a resource runs, ban nodes, and mark nodes for fencing."""

from synod.importers.cib.parse.resources import Configured, Inventory
from synod.model.attributes import INFINITY
from synod.planner.core.facts import Kind, Multiple, Needs, Node, NoQuorum, Resource, Role
from synod.planner.core.scores import add


def ban(inventory: Inventory, facts: Resource, node: str = "") -> None:
    """Ban a resource and its children from a node, or by default from all nodes."""
    for child in facts.children:
        ban(inventory, child, node)
    nodes = [node] if node else [row.name for row in inventory.members.sorted()]
    facts.table = {**facts.table, **dict.fromkeys(nodes, -INFINITY)}


def mark_to_fence(inventory: Inventory, node: Node) -> None:
    """Mark a node for fencing. A guest node is fenced by restarting its container."""
    if node.launcher:
        launcher = inventory.all[node.launcher].facts
        if not launcher.is_failed and launcher.is_managed:
            node.is_reset = True
            launcher.is_failed = launcher.must_stop = True
        return
    if node.is_remote:
        connection = inventory.all.get(node.connection)
        if connection is not None and connection.is_launched_orphan:
            connection.facts.is_failed = connection.facts.must_stop = True
            return
        if connection is None or connection.facts.is_managed:
            node.is_reset = True
    node.is_unclean = True


def can_fence(inventory: Inventory, node: Node) -> bool:
    """Return whether a node can be fenced, according to the state replayed so far."""
    tunables = inventory.options.tunables
    if node.launcher:
        hosts = [inventory.members.nodes[name] for name in inventory.all[node.launcher].facts.active]
        return all(host.is_online or can_fence(inventory, host) for host in hosts)
    if not tunables.fences or not tunables.has_device:
        return False
    return tunables.has_quorum or tunables.no_quorum is NoQuorum.IGNORE or node.is_online


def look_at_remote(inventory: Inventory, node: Node) -> None:
    """Derive the state of a remote node or guest from its connection."""
    connection = inventory.all.get(node.connection)
    if connection is None:
        node.is_online = False
        return
    facts = connection.facts
    launcher = inventory.all[node.launcher].facts if node.launcher else None
    host = inventory.members.nodes[facts.active[0]] if launcher and len(facts.active) == 1 else None
    if facts.role is Role.STARTED:
        node.is_online = True
        node.is_leaving = node.is_leaving or facts.next_role is Role.STOPPED
    if launcher is not None and launcher.is_failed:
        node.is_online, node.is_reset = False, True
    elif facts.is_failed:
        node.is_online = False
    elif facts.role is Role.STOPPED or (launcher is not None and launcher.role is Role.STOPPED):
        node.is_online = node.is_reset = False
    elif host is not None and not host.is_online and host.is_unclean:
        node.is_online, node.is_reset = False, True


def add_running(inventory: Inventory, one: Configured, node: Node) -> None:
    """Record that a resource and its parents are active on a node, and apply multiple-active."""
    facts, parent = one.facts, one.parent
    if node.name in facts.active:
        return
    facts.active.append(node.name)
    if facts.kind is Kind.PRIMITIVE and node.is_maintained:
        facts.is_managed, facts.is_maintained = False, True
    if not facts.is_managed:
        _favour(facts, node)
        while parent is not None:
            parent.facts.active.append(node.name)
            parent = parent.parent
        return
    if facts.kind is Kind.PRIMITIVE and _copies(inventory, facts) > 1:
        if facts.multiple is Multiple.STOP:
            ban(inventory, facts)
        elif facts.multiple is Multiple.BLOCK:
            _block(one)
    if parent is not None:
        add_running(inventory, parent, node)


def _favour(facts: Resource, node: Node) -> None:
    for child in facts.children:
        _favour(child, node)
    facts.table = {**facts.table, node.name: add(facts.table.get(node.name, node.score), INFINITY)}


def _copies(inventory: Inventory, facts: Resource) -> int:
    nodes = [inventory.members.nodes[name] for name in facts.active]
    return sum(facts.needs is Needs.FENCING or (node.is_online and not node.is_unclean) for node in nodes)


def _block(one: Configured) -> None:
    """Unmanage a resource that is active more than once, and its group if that has the same policy."""
    blocked, parent = [one.facts], one.parent
    is_together = parent is not None and parent.facts.kind in (Kind.GROUP, Kind.BUNDLE)
    if is_together and parent is not None and parent.facts.multiple is Multiple.BLOCK:
        blocked += parent.facts.children
    for facts in blocked:
        facts.is_managed, facts.is_blocked = False, True
