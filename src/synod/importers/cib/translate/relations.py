# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates location, colocation, order and ticket constraints to keys of [X-Synod].

A constraint on the promoted role of a resource applies to the unit that represents that role.
"""

from typing import Final

from synod.base.ids import is_node_name
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import ROLES
from synod.importers.cib.translate import tickets
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import INFINITY, Condition, Operator, format_score
from synod.planner.core.facts import Gate, Order, Pair, Role
from synod.planner.core.order_flags import ONE_WAY, PULLS
from synod.planner.core.scores import read_score

_SIGNS: Final = {
    "eq": Operator.EQUAL, "ne": Operator.UNEQUAL, "lt": Operator.LESS, "lte": Operator.AT_MOST,
    "gt": Operator.GREATER, "gte": Operator.AT_LEAST,
}  # fmt: skip
_STARTS: Final = {"start": Role.UNKNOWN, "promote": Role.PROMOTED}
"""The actions whose order can be translated -> the role of the unit that performs them."""


def relate(loaded: Loaded, element: Element, result: Translation) -> None:
    """Translate a constraint. An untranslatable constraint is left unmarked, so that it is reported."""
    match element.tag:
        case "rsc_location":
            _locate(element, result)
        case "rsc_ticket":
            _need_ticket(loaded, element, result)
        case "rsc_colocation" | "rsc_order":
            for made in loaded.constraints.made.get(id(element), ()):
                if isinstance(made, Pair):
                    _colocate(element, made, result)
                elif isinstance(made, Order):
                    _order(element, made, made.first, made.then, result)
                elif isinstance(made, Gate) and len(made.firsts) == 1:
                    _order(element, made, made.firsts[0], made.thens[0], result, count=made.minimum)
    if element.get("rsc") in loaded.names.unknown:
        result.drop(element, f"constraint {element.id}", f"there is no resource {element.get('rsc')}")


def _locate(element: Element, result: Translation) -> None:
    """Translate a location's node score, or its rules on node attributes, to Prefer=."""
    node, score, rules = element.get("node"), element.get("score"), element.all("rule")
    resource, terms = element.get("rsc") or "", list[tuple[str, str, int]]()
    if node is not None and score is not None and is_node_name(node):
        terms.append((element.get("role") or "", node, read_score(score)))
    for rule in rules:
        term = _term(rule)
        if term is None:
            return
        terms.append((rule.get("role") or element.get("role") or "", term, read_score(rule.get("score"))))
    preferences = [
        (_units(result, resource, role), f"{term}:{format_score(points)}") for role, term, points in terms
    ]
    if not preferences or not all(units for units, _ in preferences):
        return
    for unit, wanted in ((unit, wanted) for units, wanted in preferences for unit in units):
        result.say(unit, "Prefer", wanted)
    result.tick(element)


def _units(result: Translation, resource: str, word: str) -> list[str]:
    """Return the units of a resource in a role; empty for a role that has no unit of its own."""
    role = ROLES.get(word.casefold(), Role.UNKNOWN)
    if role in (Role.UNKNOWN, Role.STARTED):
        return result.of(resource)
    return result.of(resource, role) if role is Role.PROMOTED else []


def _colocate(element: Element, pair: Pair, result: Translation) -> None:
    ours = result.of(pair.dependent, pair.dependent_role)
    theirs = result.of(pair.primary, pair.primary_role)
    if not ours or not theirs or pair.attribute:
        return
    if abs(pair.score) < INFINITY:  # an optional colocation with a group refers to its first member
        key = "PreferWith" if pair.score > 0 else "PreferApart"
        result.say(ours[0], key, f"{theirs[0]}:{abs(pair.score)}")
    else:
        result.say(ours[0], "ColocateWith" if pair.score > 0 else "SeparateFrom", theirs[-1])
    if abs(pair.score) < INFINITY or pair.score > 0:
        result.influence.setdefault(ours[0], {})[pair.has_influence] = element
    result.tick(element)


def _order(
    element: Element, order: Order | Gate, first: str, then: str, result: Translation, *, count: int = 1
) -> None:
    """Translate an order. ``count`` is the number of instances of ``first`` that have to be up."""
    if order.first_action not in _STARTS or order.then_action not in _STARTS or order.rules & ONE_WAY:
        return
    firsts = result.of(first, _STARTS[order.first_action])
    thens = result.of(then, _STARTS[order.then_action])
    if not firsts or not thens:
        return
    name = f"{firsts[-1]}+{count}" if count > 1 else firsts[-1]
    if order.rules & PULLS:
        result.say(thens[0], "Requires", name)
    result.say(thens[0], "After", name)
    result.tick(element)


def _need_ticket(loaded: Loaded, element: Element, result: Translation) -> None:
    needed = tickets.read(loaded.constraints, element, result.names)
    if needed is not None:
        result.tick(element)
        losses = [tickets.require(result.units[unit], needed) for unit in needed.units]
        hint = "the units are stopped"
        if needed.policy == "fence":
            hint += "; their nodes are reset only if the ticket expires or a stop fails"
            for unit in needed.units:
                result.say(unit, "OnStopFailure", "fence")
        if lost := next(filter(None, losses), ""):
            result.drop(element, f"ticket {element.id}: {lost}", hint)


def _term(rule: Element) -> str | None:
    """Return the term of Prefer= for a rule with one simple expression."""
    expression = rule.children[0] if len(rule.children) == 1 else None
    sign = _SIGNS.get(expression.get("operation") or "") if expression is not None else None
    if expression is None or expression.tag != "expression" or sign is None:
        return None
    name, value = expression.get("attribute") or "", expression.get("value") or ""
    if rule.get("score") is None or expression.get("value-source") is not None:
        return None
    if name == "#uname":
        return value if is_node_name(value) and sign is Operator.EQUAL else None
    if sign.is_numeric and expression.get("type") in ("string", "version"):
        return None
    try:
        return str(Condition(attribute=name, operator=sign, value=value))
    except ValueError:
        return None
