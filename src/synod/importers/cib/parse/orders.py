# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts order constraints to orders between actions. Source: Pacemaker's pcmk_sched_ordering.c."""

from collections.abc import Iterator

from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.names import Names, Set
from synod.importers.cib.parse.rules import is_true
from synod.planner.core.facts import Gate, Kind, Order
from synod.planner.core.order_flags import (
    BLOCKS,
    IF_NEEDED_THERE,
    ONE_WAY,
    OPPOSITE,
    PULLS,
    PUSHES,
    SEQUENCE,
    UP,
)
from synod.planner.core.scores import read_integer, read_score


def read_order(element: Element, names: Names) -> Iterator[Order | Gate]:
    """Yield the orders that an rsc_order element defines, including the inverse orders."""
    kind = _kind(element.get("kind"), element.get("score"))
    is_symmetric = _is_symmetric(element.get("symmetrical"), kind)
    sets = names.sets(element) or names.as_sets(
        element, ("first", "first-action", "action"), ("then", "then-action", "action")
    )
    if not sets:
        if element.first("resource_set") is None:
            yield from _read_simple(element, names, kind, is_symmetric=is_symmetric)
        return
    last: Set | None = None
    for one in sets:
        yield from _inside(one, kind, element)
        if last is not None:
            yield from _between(last, one, kind, is_symmetric=is_symmetric, is_inverse=False)
            if is_symmetric:
                yield from _between(one, last, kind, is_symmetric=True, is_inverse=True)
        last = one


def _kind(kind: str | None, score: str | None) -> str:
    if kind is None:
        return "Optional" if score is not None and read_score(score) == 0 else "Mandatory"
    return kind if kind in ("Optional", "Serialize") else "Mandatory"


def _is_symmetric(text: str | None, kind: str) -> bool:
    return kind != "Serialize" and is_true(text, default=True)


def _rules(kind: str, first: str, *, is_symmetric: bool, is_inverse: bool = False) -> int:
    """Return the order flags for a kind of constraint whose first action is ``first``."""
    if kind == "Optional":
        return SEQUENCE
    if kind == "Serialize":
        return IF_NEEDED_THERE
    if not is_symmetric:
        return SEQUENCE | ONE_WAY
    if is_inverse:
        return SEQUENCE | PUSHES
    return SEQUENCE | PULLS | (BLOCKS if first in UP else 0)


def _read_simple(element: Element, names: Names, kind: str, *, is_symmetric: bool) -> Iterator[Order | Gate]:
    first, then = (names.resource(element.get(side)) for side in ("first", "then"))
    if first is None or then is None:
        for side in ("first", "then"):
            names.resources(element.get(side), element.line)
        return
    first_action = element.get("first-action") or "start"
    then_action = element.get("then-action") or first_action
    rules = _rules(kind, first_action, is_symmetric=is_symmetric)
    facts = names.inventory.all[first].facts
    minimum = 0
    if facts.kind is Kind.CLONE:
        require_all = element.get("require-all")
        meta = names.inventory.all[first].meta
        if "clone-min" in meta:
            minimum = read_integer(meta["clone-min"])
        elif require_all is not None and not is_true(require_all):
            minimum = 1
    if minimum > 0:
        yield Gate(
            name=f"enough:{element.id}",
            minimum=minimum,
            firsts=(first,),
            first_action=first_action,
            thens=(then,),
            then_action=then_action,
            rules=rules,
        )
    else:
        yield Order(first=first, first_action=first_action, then=then, then_action=then_action, rules=rules)
    if is_symmetric and first_action in OPPOSITE and then_action in OPPOSITE:
        back = _rules(kind, OPPOSITE[first_action], is_symmetric=True, is_inverse=True)
        yield Order(
            first=then,
            first_action=OPPOSITE[then_action],
            then=first,
            then_action=OPPOSITE[first_action],
            rules=back,
        )


def _inside(one: Set, parent_kind: str, element: Element) -> Iterator[Order]:
    """Order the members of a set."""
    get = one.attributes.get
    kind = _kind(get("kind"), None) if get("kind") else parent_kind
    action = get("action") or "start"
    symmetrical = get("symmetrical") or element.get("symmetrical")
    is_symmetric = _is_symmetric(symmetrical, kind)
    rules = _rules(kind, action, is_symmetric=is_symmetric)
    if kind == "Serialize":
        for place, first in enumerate(one.members):
            for then in one.members[place + 1 :]:
                yield Order(first=first, first_action=action, then=then, then_action=action, rules=rules)
        return
    if not one.is_sequential:
        return
    pairs = list(zip(one.members, one.members[1:], strict=False))
    for first, then in pairs:
        yield Order(first=first, first_action=action, then=then, then_action=action, rules=rules)
    if is_symmetric and action in OPPOSITE:
        back = OPPOSITE[action]
        rules = _rules(kind, back, is_symmetric=True, is_inverse=True)
        for first, then in pairs:
            yield Order(first=then, first_action=back, then=first, then_action=back, rules=rules)


def _between(
    first: Set, then: Set, kind: str, *, is_symmetric: bool, is_inverse: bool
) -> Iterator[Order | Gate]:
    """Order two sets: their adjacent members if they are chained, otherwise all members."""
    actions = [one.attributes.get("action") or "start" for one in (first, then)]
    if is_inverse:
        actions = [OPPOSITE.get(action, "") for action in actions]
    rules = _rules(kind, actions[0], is_symmetric=is_symmetric, is_inverse=is_inverse)
    require_all = is_true(first.attributes.get("require-all"), default=True)
    if not require_all and actions[0] not in ("stop", "demote"):
        yield Gate(
            name=f"one-of:{first.id}",
            minimum=1,
            firsts=first.members,
            first_action=actions[0],
            thens=then.members,
            then_action=actions[1],
            rules=rules,
        )
        return
    ends = (0, -1) if is_inverse else (-1, 0)
    firsts = (first.members[ends[0]],) if first.is_chained else first.members
    thens = (then.members[ends[1]],) if then.is_chained else then.members
    for one in firsts:
        for other in thens:
            yield Order(first=one, first_action=actions[0], then=other, then_action=actions[1], rules=rules)
