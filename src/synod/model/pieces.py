# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which annotations go into the log together, when a node has many to report.

All nodes stand still while they apply an entry, 0.1 s for 1,000 annotations, and leases are not renewed. But
a wish may come between two entries: so a unit is never reported before what its start has to reckon with.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from synod.base.ids import UnitName
from synod.model.spec import COMPANY, UNIT_LISTS, UnitSpec

PIECE_UNITS: Final = 100
"""A piece is full with so many, and with what these are tied to."""
_ONE_WAY: Final = (
    "after", "after_any", "requires", "requires_any", "requisite", "wants", "binds_to", "part_of",
)  # fmt: skip
"""Lists that mean nothing for the start of those that they name."""


def first_piece(
    news: Sequence[UnitName], specs: Mapping[UnitName, UnitSpec], size: int = PIECE_UNITS
) -> list[UnitName]:
    """Return those of ``news`` that are reported next, in their order; ``specs`` are all of the node."""
    if len(news) <= size:
        return list(news)
    ties, left, reached = _ties(specs), set(news), set[UnitName]()
    for unit in news:
        stack = [unit]
        while stack:
            if (name := stack.pop()) not in reached:
                reached.add(name)
                left.discard(name)
                stack += ties.get(name, ())
        if len(news) - len(left) >= size:
            break
    return [unit for unit in news if unit in reached]


def _ties(specs: Mapping[UnitName, UnitSpec]) -> dict[UnitName, list[UnitName]]:
    """Return for each unit those that must not come after it."""
    ties: dict[UnitName, list[UnitName]] = {}
    for unit, spec in specs.items():
        named = [(key, name) for key in UNIT_LISTS for name in getattr(spec, key)]
        named += [(key, one.unit) for key in COMPANY for one in getattr(spec, key)]
        for key, name in named:
            ties.setdefault(unit, []).append(name)
            if key not in _ONE_WAY:
                ties.setdefault(name, []).append(unit)
    return ties
