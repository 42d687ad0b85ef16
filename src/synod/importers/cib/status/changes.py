# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds running resources that need a restart because their agent or parameters have changed."""

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.members import states
from synod.importers.cib.parse.resources import Configured, Inventory
from synod.importers.cib.status.digests import Match, check, is_same_but_for_secrets
from synod.importers.cib.status.history import current, in_turn, resources
from synod.planner.core.facts import Kind, Node


def find_changes(cib: Element, inventory: Inventory) -> None:
    """Mark the resources that have to restart, on nodes that are usable or in maintenance."""
    by_name: dict[str, list[Configured]] = {}
    for one in inventory.all.values():
        if one.facts.kind is Kind.PRIMITIVE and not one.facts.is_orphan:
            for name in dict.fromkeys((one.facts.id, one.facts.history_name)):
                by_name.setdefault(name, []).append(one)
    for state in states(cib):
        node = inventory.members.find(None, state.get("uname"))
        if node is None or not (node.is_maintained or node.is_usable):
            continue
        for element in resources(state):
            for one in by_name.get(element.id, ()):
                if node.name in one.facts.active:
                    _compare(inventory, one, node, element)


def _compare(inventory: Inventory, one: Configured, node: Node, element: Element) -> None:
    facts = one.facts
    if one.agent != (element.get("class"), element.get("provider"), element.get("type")):
        facts.stops[node.name] = True
        facts.is_start_pending = True
    for entry in current(in_turn(element)):
        if entry.interval or entry.task not in ("monitor", "start", "promote", "migrate_from"):
            continue
        match = check(inventory, one, entry, node.name)
        if match is Match.SAME or is_same_but_for_secrets(inventory, one, entry, node.name):
            continue
        if match is Match.RESTART or entry.element.get("op-restart-digest") is None:
            facts.must_restart = True
        elif facts.is_managed and not facts.is_failed and facts.is_start_pending:
            facts.stops[node.name] = True
