# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates location constraints to Nodes=, AvoidNodes= and Prefer=.

Pacemaker adds the scores of all constraints, while in Prefer= the last mention of a node counts. So the
scores of a unit are added first. A rule that Prefer= cannot express is evaluated for the nodes of the CIB.
"""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import cycle, product

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate import connectivity
from synod.importers.cib.translate.nodes import Nodes, node_name
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import INFINITY, Condition, format_score
from synod.planner.core.facts import Discovery, Location
from synod.planner.core.scores import add, read_score


@dataclass(slots=True, kw_only=True)
class _Scores:
    """The sum of the locations of a unit. Nodes have their names in Synod."""

    terms: dict[str | Condition, int] = field(default_factory=dict)
    """A node, @ATTRIBUTE or a condition -> its score."""
    named: set[str] = field(default_factory=set)
    """The nodes that have any score. With symmetric-cluster=false, only these are allowed."""
    exclusive: set[str] | None = None
    """The nodes with resource-discovery=exclusive, which rules out all others."""
    is_closed: bool = False
    """Whether a ban might apply to a node that the CIB lacks, so that Nodes= has to list the others."""


def translate_locations(loaded: Loaded, nodes: Nodes, measured: set[str], result: Translation) -> None:
    """Translate all locations. One that applies to no unit is left unmarked, so that it is reported.

    ``measured`` has the node attributes that resource agents keep up to date.
    """
    sums: dict[str, _Scores] = defaultdict(_Scores)
    for element in loaded.constraint_elements("rsc_location"):
        locations = loaded.constraints.located.get(id(element)) or _of_unknown_node(element)
        # Each resource of the constraint has a location for each rule.
        rules: list[Element | None] = [] if element.get("node") else list(element.all("rule"))
        for location, rule in zip(locations, cycle(rules or [None])):
            heads = result.heads(result.of(location.resource, location.role), "ColocateWith")
            # In an opt-in cluster or with exclusive discovery, a score also allows a node.
            is_plain = loaded.options.tunables.is_symmetric and location.discovery is not Discovery.EXCLUSIVE
            if rule and _is_ban(rule) and (cases := connectivity.alternatives(rule, measured)):
                for unit in heads:
                    connectivity.ban(element, cases, unit, result)
            elif rule and is_plain and (terms := _measured_terms(rule, measured)):
                for unit, term in product(heads, terms):
                    sums[unit].terms[term] = add(sums[unit].terms.get(term, 0), terms[term])
                    hint = "a new score moves a running unit only with Failback=yes"
                    result.change(element, f"location {element.id}", hint)
            elif heads:
                _add(element, rule, location, nodes, sums, result)
    for unit in result.units:
        is_opt_in = not loaded.options.tunables.is_symmetric and unit not in result.bases
        _write(unit, sums[unit], nodes, result, is_opt_in=is_opt_in)


def _is_ban(element: Element) -> bool:
    return read_score(element.get("score")) <= -INFINITY


def _measured_terms(rule: Element, measured: Collection[str]) -> dict[str | Condition, int]:
    """Return the term of Prefer= for a rule about a measured attribute, or nothing."""
    if connectivity.is_proportional(rule, measured):
        return {f"@{rule.get('score-attribute')}": 1}
    match connectivity.alternatives(rule, measured):
        case [Condition() as only] if rule.get("score"):
            return {only: read_score(rule.get("score"))}
    return {}


def _of_unknown_node(element: Element) -> list[Location]:
    """Return the plain location for a node that the CIB does not list, and that may join later."""
    if element.children or element.get("role") or not element.get("node"):
        return []
    scores = {element.attributes["node"]: read_score(element.get("score"))}
    return [Location(resource=element.get("rsc") or "", scores=scores)]


def _add(
    element: Element,
    rule: Element | None,
    location: Location,
    nodes: Nodes,
    sums: dict[str, _Scores],
    result: Translation,
) -> None:
    result.tick(element)
    units, what = result.of(location.resource, location.role), f"location {element.id}"
    by_node = {
        node_name(host): score for host, score in location.scores.items() if host in nodes.names or not rule
    }
    terms: dict[str | Condition, int] = {name: score for name, score in by_node.items() if name}
    is_ban = _is_ban(rule or element)
    condition = _condition(rule, location, nodes) if rule else None
    tested = _attributes(rule) if rule else []
    changing = (name for name in tested if name == "#is_dc" or not name.startswith("#"))
    if unset := [name for name in changing if name not in nodes.permanent]:
        hint = f"the node attribute {unset[0]} is transient or not set"
        if is_ban:
            result.leave(element, what, f"{hint}, so write Where= and a NodeCheck= for it", units)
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
    if (condition := connectivity.comparison(rule.children[0])) is None:
        return None
    name = condition.attribute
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
        is_ruled_out = f"{term}:-INFINITY" in result.units[unit].get("Prefer", ())
        if score and term not in banned and not is_ruled_out:
            result.say(unit, "Prefer", f"{term}:{format_score(score)}")
            if -INFINITY < score < 0:
                hint = "only -INFINITY rules a node out"
                result.change(origin, f"resource {origin.id}: score {score} for {term}", hint)
