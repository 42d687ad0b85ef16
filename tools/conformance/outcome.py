# SPDX-License-Identifier: LGPL-2.1-or-later
"""The outcome of a cell: its comparison between one node and the cluster, and its file format."""

import itertools
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from conformance.matrix import Cell


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """What became of a cell in one of the two worlds."""

    status: int
    """Exit status of the command."""
    states: dict[str, str]
    """Role -> ActiveState at the end."""
    history: tuple[str, ...]
    """``ROLE up``, ``down``, ``failed`` or ``reloaded``, in the order in which it happened."""


def difference(cell: Cell, alone: Outcome, across: Outcome) -> str:
    """Say what differs; empty when nothing does. The order of what is not ordered is chance."""
    found = []
    if alone.status != across.status:
        found.append(f"exit status {across.status} instead of {alone.status}")
    for role, state in alone.states.items():
        if across.states[role] != state:
            found.append(f"{role} {across.states[role]} instead of {state}")
    if _histories(cell, alone) != _histories(cell, across):
        one, other = (", ".join(outcome.history) or "nothing" for outcome in (across, alone))
        found.append(f"{one} instead of {other}")
    return "; ".join(found)


def _histories(cell: Cell, outcome: Outcome) -> list[list[str]]:
    """Return what happened to each unit, to each pair that is ordered, and first to one that is caused.

    How often a start failed in a row does not count: one node has start limits, a cluster FailureLimit=.
    """
    groups = [(role,) for role in outcome.states] + list(cell.ordered)
    found = [[line for line in outcome.history if line.split()[0] in group] for group in groups]
    found += [[line for line in outcome.history if line.split()[0] in pair][:1] for pair in cell.rule.caused]
    return [[line for line, _ in itertools.groupby(lines)] for lines in found]


def write(path: Path, outcomes: Mapping[Cell, Outcome]) -> None:
    """Keep outcomes, one line for each cell."""
    lines = (
        json.dumps([cell.title, found.status, found.states, found.history])
        for cell, found in outcomes.items()
    )
    path.write_text("\n".join(lines) + "\n")


def read(path: Path) -> dict[str, Outcome]:
    """Return outcomes by the titles of their cells."""
    rows = [json.loads(line) for line in path.read_text().splitlines()]
    return {
        title: Outcome(status=status, states=states, history=tuple(history))
        for title, status, states, history in rows
    }
