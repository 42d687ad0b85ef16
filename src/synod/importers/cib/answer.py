# SPDX-License-Identifier: LGPL-2.1-or-later
"""The plan for an imported configuration, in the form that ``synodctl import cib --plan`` prints."""

from collections.abc import Iterator, Mapping
from typing import TypedDict

from synod.importers.cib.load import Loaded
from synod.importers.cib.scheduler.outcome import Plan
from synod.planner.core.facts import Kind, Resource, Role


class Answer(TypedDict):
    """The JSON output of ``synodctl import cib --plan``."""

    resources: dict[str, list[list[str]]]
    """Resource -> [node, role] for each node on which it will run."""
    fenced: list[str]
    actions: list[list[str]]
    """[task, resource, node] in order of execution. The resource is empty for a fencing action."""


Places = Mapping[str, tuple[tuple[str, Role], ...]]


def answer(loaded: Loaded, plan: Plan) -> Answer:
    """Return the final placement of each resource, the nodes to fence, and the ordered actions."""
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
    """Yield the displayed name and the nodes of each primitive or replica in a resource.

    Instances of an anonymous clone share a name. A replica is shown under the name of its guest node, or of
    its container if it has no guest node.
    """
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
