# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine's transition tables are complete, and docs/state-machines.md draws each of them as it is.

A diagram follows a line ``<!-- MODULE.TABLE -->``. SYNOD_REWRITE=1 generates the diagrams again.
"""

import importlib
import os
import pkgutil
import re
from enum import Enum, auto
from typing import Any

import pytest

from synod import engine, model, ocf
from synod.base.transitions import Transitions
from tests.paths import ROOT

DOCUMENT = ROOT / "docs/state-machines.md"
TABLES: dict[str, Transitions[Any, Any]] = {
    f"{module.name}.{name}": value
    for package in (engine, model, ocf)
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
    for name, value in vars(importlib.import_module(module.name)).items()
    if isinstance(value, Transitions) and type(next(iter(value.table))).__module__ == module.name
}


def diagram(transitions: Transitions[Any, Any]) -> str:
    lines = ["```mermaid", "stateDiagram-v2", f"    [*] --> {next(iter(transitions.table)).name}"]
    for state, row in transitions.table.items():
        for target in dict.fromkeys(row.values()):
            causes = [cause.name.lower().replace("_", " ") for cause in row if row[cause] is target]
            lines.append(f"    {state.name} --> {target.name}: {', '.join(causes)}")
    return "\n".join([*lines, "```\n"])


def test_the_document_draws_every_table() -> None:
    text = DOCUMENT.read_text()
    pattern = re.compile(r"^<!-- (synod\.\S+) -->\n(?:```mermaid\n.*?```\n)?", re.MULTILINE | re.DOTALL)
    assert sorted(pattern.findall(text)) == sorted(TABLES)
    expected = pattern.sub(lambda found: f"<!-- {found[1]} -->\n{diagram(TABLES[found[1]])}", text)
    if os.environ.get("SYNOD_REWRITE"):
        DOCUMENT.write_text(text := expected)
    assert text == expected, "rewrite it with SYNOD_REWRITE=1 and read the diff"


@pytest.mark.parametrize("name", TABLES)
def test_every_state_is_reachable_and_every_input_is_used(name: str) -> None:
    table = TABLES[name].table
    reached = [next(iter(table))]
    for state in reached:
        reached += [target for target in dict.fromkeys(table[state].values()) if target not in reached]
    assert set(reached) == set(type(reached[0]))
    causes = {cause for row in table.values() for cause in row}
    assert causes == set(type(next(iter(causes))))


def test_an_input_outside_the_table_is_a_defect() -> None:
    class Door(Enum):
        CLOSED = auto()
        OPEN = auto()

    class Action(Enum):
        PUSH = auto()

    transitions = Transitions({Door.CLOSED: {Action.PUSH: Door.OPEN}, Door.OPEN: {}})
    assert transitions.next(Door.CLOSED, Action.PUSH) is Door.OPEN
    with pytest.raises(AssertionError, match=r"Door\.OPEN has no transition for PUSH"):
        transitions.next(Door.OPEN, Action.PUSH)
