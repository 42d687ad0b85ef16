# SPDX-License-Identifier: LGPL-2.1-or-later
"""A plan for an imported configuration, as programs read it: ``synodctl import cib --plan``."""

from collections.abc import Iterator, Mapping
from typing import TypedDict

from synod.importers.cib.load import Loaded
from synod.planner.core.facts import Kind, Resource, Role
from synod.planner.pacemaker.outcome import Plan


class Answer(TypedDict):
    """What is printed."""

    resources: dict[str, list[list[str]]]
    """Resource -> its nodes, each with a role."""
    fenced: list[str]
    actions: list[list[str]]
    """Task, resource and node, in order; of a fencing only task and node are not empty."""


Places = Mapping[str, tuple[tuple[str, Role], ...]]


def answer(loaded: Loaded, plan: Plan) -> Answer:
    """Return where each resource will be, who is fenced, and what is done in which order."""
    places = {place.resource: place.nodes for place in plan.places}
    resources: dict[str, list[list[str]]] = {}
    for top in loaded.cluster.resources:
        for name, nodes in _shown(top, places):
            where = resources.setdefault(name, [])
            where += [[node, role.name.capitalize()] for node, role in nodes]
    for where in resources.values():
        where.sort()
    actions = [[planned.task, planned.resource, planned.node] for planned in plan.actions]
    return {"resources": resources, "fenced": sorted(plan.fenced), "actions": actions}


def _shown(facts: Resource, places: Places) -> Iterator[tuple[str, tuple[tuple[str, Role], ...]]]:
    """Yield what is shown: instances by the name that they share, replicas by that of their guest."""
    if facts.kind is not Kind.BUNDLE:
        for child in facts.children:
            yield from _shown(child, places)
        if not facts.children:
            yield facts.id if facts.is_unique else facts.name, places[facts.id]
        return
    for replica in facts.replicas:
        container = places[replica.container.id]
        name = replica.connection.id if replica.connection is not None else replica.container.id
        if replica.child is not None:
            roles = [role for _, role in places[replica.child.id]]
            container = tuple((node, roles[0]) for node, _ in container) if roles else ()
        yield name, container
