# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the units that ran before an event with those that run after it. Pure."""

from collections import Counter
from collections.abc import Collection, Mapping

Invocations = Mapping[tuple[str, str], str]
"""The invocation ID of everything that runs, by node and unit."""


def complaints(
    before: Invocations, after: Invocations, wanted: Collection[str], emptied: str = ""
) -> list[str]:
    """Say what is wrong: what is ``wanted`` is to run once, and untouched unless its node is emptied."""
    copies = Counter(unit for _, unit in after)
    kept = [(node, unit) for node, unit in before if node != emptied and unit in wanted]
    found = {
        "are down": [unit for unit in wanted if unit not in copies],
        "run twice": [unit for unit, count in copies.items() if count > 1],
        "should not run": [unit for node, unit in after if unit not in wanted or node == emptied],
        "were disturbed": [unit for node, unit in kept if after.get((node, unit)) != before[node, unit]],
    }
    return [f"{len(units)} units {text}, such as {min(units)}" for text, units in found.items() if units]
