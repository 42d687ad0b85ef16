# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of synod-differences(7): how a unit reacts to an event of its provider, for each dependency."""

from collections.abc import Mapping
from typing import Final

from conformance.matrix import RULES, Cell, cells
from conformance.outcome import Outcome
from conformance.reasons import intended

COLUMNS: Final = {
    "stop": "stop",
    "restart": "restart",
    "start failure": "no start",
    "crash": "crash",
    "crash, Restart=": "Restart=",
}
"""Event -> heading."""
_WIDTHS: Final = (22, 10)
_WORDS: Final = {
    (): "-",
    ("up",): "starts",
    ("down",): "stops",
    ("down", "up"): "restarts",
    ("reloaded",): "reloads",
}


def table(outcomes: Mapping[str, Outcome]) -> list[str]:
    """Return the lines for services; outcomes are those of one node, by the titles of their cells."""
    first, width = _WIDTHS
    lines = [" " * first + "".join(heading.ljust(width) for heading in COLUMNS.values()).rstrip()]
    found = {(cell.rule, cell.event.name): cell for cell in cells(("notify",))}
    for rule in RULES:
        words = []
        for event in COLUMNS:
            cell = found[rule, event]
            number = intended(cell).partition(":")[0]
            mark = f"[{number}]" if number.isdecimal() else "[*]" if number else ""
            words.append(effect(cell, outcomes[cell.title]) + mark)
        lines.append(rule.name.ljust(first) + "".join(word.ljust(width) for word in words).rstrip())
    return lines


def effect(cell: Cell, outcome: Outcome) -> str:
    """Say in a word what became of *web*."""
    told = tuple(line.split()[1] for line in outcome.history if line.startswith("web "))
    if outcome.status and not told and not cell.event.role and "web" in cell.rule.starts:
        return "fails"
    return _WORDS.get(told, "/".join(told))
