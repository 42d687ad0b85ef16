# SPDX-License-Identifier: LGPL-2.1-or-later
"""Computes the plan for a Pacemaker configuration.

The planner first places all resources in order of priority, then creates the actions that the placement
needs. Finally it propagates the orders between the actions, which may require more stops or block starts.
The input is not modified.
"""

from dataclasses import replace

from synod.importers.cib.scheduler import remote
from synod.importers.cib.scheduler.ordering import link
from synod.importers.cib.scheduler.outcome import Plan, conclude
from synod.importers.cib.scheduler.repack import repair
from synod.importers.cib.scheduler.resources import begin
from synod.planner.core import fencing
from synod.planner.core.capacity import by_room
from synod.planner.core.colocation import share_of
from synod.planner.core.facts import Cluster, Strategy
from synod.planner.core.propagate import settle
from synod.planner.core.working_set import Draft, Item


def plan(cluster: Cluster) -> Plan:
    """Decide where each resource runs, and which actions lead to that placement."""
    draft = _place(cluster)
    if cluster.tunables.repairs:
        places = repair(draft)
        if places:
            draft.dissolve()
            draft = _place(replace(cluster, locations=(*cluster.locations, *places)))
    remote.look(draft)
    for item in draft.tops:
        item.create_actions()
    remote.connect(draft)
    fencing.schedule(draft)
    link(draft)
    settle(draft)
    result = conclude(draft)
    draft.dissolve()
    return result


def _place(cluster: Cluster) -> Draft:
    """Place the resources one after the other, connection resources first."""
    draft = begin(cluster)
    if cluster.tunables.strategy is not Strategy.DEFAULT:
        _sort(draft)
    for item in draft.tops:
        if item.facts.is_connection:
            item.assign(item.target, stops=True)
    for item in draft.tops:
        if not item.facts.is_connection:
            item.assign("", stops=True)
    return draft


def _sort(draft: Draft) -> None:
    """Sort the resources for placement with capacities: by priority, then by their node scores."""
    table = {name: node.score for name, node in draft.nodes.items()}
    nodes = sorted(draft.nodes, key=lambda name: (-table[name] if name in draft.usable else 1, name))
    if draft.cluster.tunables.strategy is Strategy.BALANCED:
        nodes.sort(key=by_room(draft))

    def rank(item: Item) -> tuple[int, ...]:
        scores = share_of(draft, item)
        return (
            -item.priority,
            -scores.get(item.current, -(10**6)) if item.current else 10**6,
            *(-scores.get(node, -(10**6)) for node in nodes),
        )

    draft.tops.sort(key=rank)
