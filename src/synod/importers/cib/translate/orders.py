# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates order constraints to Requires=, After= and their relatives.

After= orders both the starts and, in reverse, the stops. Pacemaker can order each separately. An order of
stops that differs becomes StopAfter=, unless a third unit that starts between the two prevents that.
"""

from itertools import product
from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.translate.translation import Translation
from synod.planner.core.facts import Gate, Order, Pair, Role
from synod.planner.core.order_flags import IF_NEEDED_THERE, ONE_WAY, PULLS, UP

_ORDERING: Final = ("After", "AfterAny")


def translate_orders(loaded: Loaded, result: Translation) -> None:
    """Translate all orders. An order that would close a cycle yields to the more important orders."""
    orders = [
        (element, order)
        for element in loaded.constraint_elements("rsc_order")
        for order in loaded.constraints.made.get(id(element), ())
        if not isinstance(order, Pair)
    ]
    orders.sort(key=lambda both: (not _is_required(both[1]), not _is_of_starts(both[1])))
    for element, order in orders:
        firsts = order.firsts if isinstance(order, Gate) else (order.first,)
        thens = order.thens if isinstance(order, Gate) else (order.then,)
        providers = [result.tails(_units(result, name, order.first_action), "Requires") for name in firsts]
        dependents = [unit for name in thens for unit in _units(result, name, order.then_action)]
        if not dependents or not all(providers):
            missing = next((name for name, units in zip(firsts, providers, strict=True) if not units), "")
            if dependents and _is_required(order) and not loaded.is_fence_device(missing):
                hint = f"{missing} has no unit, so add this dependency to {dependents[0]}"
                result.leave(element, f"order {element.id}", hint, dependents)
            elif id(element) not in result.used or _is_of_starts(order):
                result.drop(element, f"order {element.id}", "one of its resources has no unit")
        elif _is_of_starts(order) and not order.rules & IF_NEEDED_THERE:
            if len(firsts) == 1 and firsts[0] in result.copies:  # any one instance is enough
                providers = [result.tails(units, "Requires") for units in result.copies[firsts[0]]]
            for name in thens:
                for then in result.heads(_units(result, name, order.then_action), "Requires"):
                    _order_starts(element, order, providers, then, result)
        else:
            earlier = [unit for name in firsts for unit in _units(result, name, order.first_action)]
            for first, then in product(earlier, reversed(dependents)):
                _order_others(element, order, (first, then), [*earlier, *dependents], result)


def _is_of_starts(order: Order | Gate) -> bool:
    return order.first_action in UP and order.then_action in UP


def _is_required(order: Order | Gate) -> bool:
    return _is_of_starts(order) and bool(order.rules & (PULLS | ONE_WAY))


def _units(result: Translation, resource: str, action: str) -> list[str]:
    return result.of(resource, Role.PROMOTED if action in ("promote", "demote") else Role.UNKNOWN)


def _order_starts(
    element: Element, order: Order | Gate, providers: list[list[str]], then: str, result: Translation
) -> None:
    """Start ``then`` after any one of the resources whose units are in ``providers``."""
    what, suffix = f"order {element.id}", ""
    result.tick(element)
    count = f"+{order.minimum}" if isinstance(order, Gate) and order.minimum > 1 else ""
    if len(providers) > 1:
        if count or "AfterAny" in result.units[then] or any(len(units) > 1 for units in providers):
            result.change(element, what, f"{then} waits for all resources of the set")
        else:
            suffix = "Any"
        count = ""
    # Pacemaker stops the dependents as soon as a clone has too few instances, for whatever reason.
    is_bound = isinstance(order, Gate) and len(providers) == 1 and not order.rules & ONE_WAY
    for first in (unit for units in providers for unit in units):
        if then in result.reach(first, *_ORDERING):
            hint = f"it closes a cycle, because {first} already starts after {then}"
            if _is_required(order):
                result.leave(element, what, hint, [then])
            else:
                result.drop(element, what, hint)
            continue
        result.say(then, f"After{suffix}", first + count)
        if _is_required(order):
            result.say(then, "BindsTo" if is_bound else f"Requires{suffix}", first + count)
        if order.rules & ONE_WAY:
            result.change(element, f"{what}: symmetrical=false", f"{then} also stops when {first} does")


def _order_others(
    element: Element, order: Order | Gate, pair: tuple[str, str], named: list[str], result: Translation
) -> None:
    """Translate a serialization, or an order of which at least one action is a stop or a demotion.

    ``pair`` has two of the units ``named`` that the order applies to.
    """
    what, (first, then) = f"order {element.id}", pair
    result.tick(element)
    if first == then:
        return
    if order.rules & IF_NEEDED_THERE:
        result.say(then, "Serialize", first)
        return
    earlier = result.reach(then, *_ORDERING)
    is_reversed = first in earlier
    is_contrary = is_reversed and order.then_action not in UP
    others = (name for name in earlier if is_contrary and name not in named)
    between = next((name for name in others if first in result.reach(name, *_ORDERING)), None)
    if order.first_action in UP:
        result.drop(element, what, f"the stop of {then} does not wait for the start of {first}")
    elif between is not None:
        hint = f"{then} stops before {first}, not after it, because {between} starts between them"
        if first in result.bases:  # the guides of pgsqlms have this order for the address of the replication
            result.leave(element, what, f"{hint}; a switchover fails if the standbys replicate through it")
        else:
            result.drop(element, what, hint)
    else:
        # With After= in either direction, a stop comes before a start.
        if is_contrary:
            result.say(then, "StopAfter", first)
        elif not is_reversed and then not in result.reach(first, *_ORDERING):
            result.say(first, "After", then)
            result.change(element, what, f"{first} also starts after {then}")
        if order.rules & (PULLS | ONE_WAY):
            result.change(element, what, "it applies only if both of its actions are requested")
