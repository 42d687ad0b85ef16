# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates location constraints to Nodes=, AvoidNodes= and Prefer=.

Pacemaker adds the scores of all constraints, while in Prefer= the last mention of a node counts. So the
scores of a unit are added first. A rule that Prefer= cannot express is evaluated for the nodes of the CIB.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from itertools import cycle
from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.nodes import Nodes, node_name
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import INFINITY, MEASURE, Condition, Operator, format_score, is_built_in
from synod.planner.core.facts import Discovery, Location
from synod.planner.core.scores import add, read_score

_SIGNS: Final = {
    "eq": Operator.EQUAL, "ne": Operator.UNEQUAL, "lt": Operator.LESS, "lte": Operator.AT_MOST,
    "gt": Operator.GREATER, "gte": Operator.AT_LEAST,
}  # fmt: skip


@dataclass(slots=True, kw_only=True)
class _Scores:
    """The sum of the locations of a unit. Nodes have their names in Synod."""

    terms: dict[str | Condition, int] = field(default_factory=dict)
    """A node or a condition -> its score."""
    named: set[str] = field(default_factory=set)
    """The nodes that have any score. With symmetric-cluster=false, only these are allowed."""
    exclusive: set[str] | None = None
    """The nodes with resource-discovery=exclusive, which rules out all others."""
    is_closed: bool = False
    """Whether a ban might apply to a node that the CIB lacks, so that Nodes= has to list the others."""


def translate_locations(loaded: Loaded, nodes: Nodes, result: Translation) -> None:
    """Translate all locations. One that applies to no unit is left unmarked, so that it is reported."""
    sums: dict[str, _Scores] = defaultdict(_Scores)
    for element in loaded.constraint_elements("rsc_location"):
        locations = loaded.constraints.located.get(id(element)) or _of_unknown_node(element)
        # Each resource of the constraint has a location for each rule.
        rules: list[Element | None] = [] if element.get("node") else list(element.all("rule"))
        for location, rule in zip(locations, cycle(rules or [None])):
            if result.of(location.resource, location.role):
                _add(element, rule, location, nodes, sums, result)
    for unit in result.units:
        is_opt_in = not loaded.options.tunables.is_symmetric and unit not in result.primaries.values()
        _write(unit, sums[unit], nodes, result, is_opt_in=is_opt_in)


def _of_unknown_node(element: Element) -> list[Location]:
    """Return the plain location for a node that the CIB does not list, and that may join later."""
    if element.children or element.get("role") or not element.get("node"):
        return []
    scores = {element.attributes["node"]: read_score(element.get("score"))}
    return [Location(resource=element.get("rsc") or "", scores=scores)]


def _add(
    element: Element, rule: Element | None, location: Location, nodes: Nodes, sums: dict[str, _Scores],
    result: Translation,
) -> None:  # fmt: skip
    result.tick(element)
    units, what = result.of(location.resource, location.role), f"location {element.id}"
    by_node = {
        node_name(host): score for host, score in location.scores.items() if host in nodes.names or not rule
    }
    terms: dict[str | Condition, int] = {name: score for name, score in by_node.items() if name}
    is_ban = read_score((rule or element).get("score")) <= -INFINITY
    condition = _condition(rule, location, nodes) if rule else None
    tested = _attributes(rule) if rule else []
    if unset := [name for name in tested if name not in nodes.permanent and not name.startswith("#")]:
        hint = f"nothing sets the node attribute {unset[0]}"
        if is_ban:
            result.leave(element, what, f"{hint}, so write a HealthCheck= or a Where= instead", units)
            return
        result.change(element, what, hint)
    if rule and condition:
        terms = {condition: read_score(rule.get("score"))}
    elif set(tested) - {"#uname"} or any(inner.tag == "date_expression" for inner in element.walk()):
        result.change(element, what, "its rule was evaluated only once, for the nodes of the CIB")
    # Synod adds the scores of the units that follow a unit, so a group's score must be written only once.
    heads = result.heads(units, "ColocateWith")
    for unit in units:
        scores = sums[unit]
        scores.named.update(by_node)
        scores.is_closed |= is_ban and (condition is None if rule else "" in by_node)
        if location.discovery is Discovery.EXCLUSIVE:
            scores.exclusive = {*(scores.exclusive or ()), *by_node}
        for term, score in terms.items():
            if unit in heads or score <= -INFINITY:
                scores.terms[term] = add(scores.terms.get(term, 0), score)


def _attributes(rule: Element) -> list[str]:
    """Return the node attributes that a rule reads."""
    return [name for one in rule.walk() if (name := one.get("attribute") or one.get("score-attribute"))]


def _condition(rule: Element, location: Location, nodes: Nodes) -> Condition | None:
    """Return the condition for a rule with one simple expression, if both select the same nodes."""
    if [child.tag for child in rule.children] != ["expression"] or rule.get("score") is None:
        return None
    get = rule.children[0].get
    name, value, sign = get("attribute") or "", get("value") or "", _SIGNS.get(get("operation") or "")
    if sign is None or is_built_in(name) or value == MEASURE or get("value-source") is not None:
        return None
    if sign.is_numeric and get("type") in ("string", "version"):
        return None
    try:
        condition = Condition(attribute=name, operator=sign, value=value)
    except ValueError:
        return None
    selected = {host for host, values in nodes.attributes.items() if condition.holds(values.get(name))}
    return condition if selected == location.scores.keys() & nodes.names.keys() else None


def _write(unit: str, scores: _Scores, nodes: Nodes, result: Translation, *, is_opt_in: bool) -> None:
    origin, everyone = result.origins[unit], list(nodes.names.values())
    banned = [term for term, score in scores.terms.items() if isinstance(term, str) and score <= -INFINITY]
    listed = scores.exclusive if scores.exclusive is not None else scores.named if is_opt_in else None
    if listed is not None or scores.is_closed:
        allowed = [name for name in everyone if name not in banned and (listed is None or name in listed)]
        banned += [name for name in everyone if name not in allowed]
        result.say(unit, "Nodes", *allowed)
        if not allowed:  # an empty Nodes= would allow all nodes
            result.stopped.add(unit)
            result.change(origin, f"resource {origin.id}", "no node may run it, so it is not started")
    if "Nodes" not in result.units[unit]:
        result.say(unit, "AvoidNodes", *banned)
    for term, score in scores.terms.items():
        if score and term not in banned:
            result.say(unit, "Prefer", f"{term}:{format_score(score)}")
            if -INFINITY < score < 0:
                hint = "only -INFINITY rules a node out"
                result.change(origin, f"resource {origin.id}: score {score} for {term}", hint)
