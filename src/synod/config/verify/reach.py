# SPDX-License-Identifier: LGPL-2.1-or-later
"""Answers questions about all units that a unit reaches, with a single walk for all units.

A walk for each unit would take quadratic time for a chain.
"""

from collections.abc import Callable, Collection, Iterable
from functools import reduce
from operator import or_
from typing import TypeVar

from synod.base.walks import components
from synod.config.verify.view import View

_Value = TypeVar("_Value")


def fold(
    view: View,
    keys: Collection[str],
    value: Callable[[str], _Value],
    merge: Callable[[_Value, _Value], _Value],
) -> Callable[[str], _Value]:
    """Return a function that merges the values of a unit and of all units that it reaches through the keys.

    The result of ``merge`` must not depend on the order of the values, or on how often each occurs.
    """
    onward: dict[str, list[str]] = {}
    for key in keys:
        for unit, other in view.pairs.get(key, ()):
            onward.setdefault(unit, []).append(other)
    component = components(onward, lambda name: onward.get(name, ()))
    merged: dict[int, _Value] = {}
    for name, number in component.items():  # a component follows all those that it reaches
        known = (
            merged[one]
            for one in (number, *map(component.__getitem__, onward.get(name, ())))
            if one in merged
        )
        merged[number] = reduce(merge, known, value(name))
    return lambda name: merged[component[name]] if name in component else value(name)


class Reach:
    """Tells which of some ``targets`` a unit is or reaches through the keys. A set of them is a bit mask."""

    def __init__(self, view: View, keys: Collection[str], targets: Iterable[str]) -> None:
        self._targets = sorted(set(targets))
        self._places = {name: place for place, name in enumerate(self._targets)}
        self.of: Callable[[str], int] = fold(view, keys, self.bit, or_)

    def bit(self, name: str) -> int:
        """Return the set of a single target; the empty set for another unit."""
        return 1 << self._places[name] if name in self._places else 0

    def first(self, found: int) -> str:
        """Return the first name of a set that is not empty."""
        return self._targets[lowest(found)]


def lowest(mask: int) -> int:
    """Return the position of the lowest bit that is set."""
    return (mask & -mask).bit_length() - 1
