# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the matrix showed: a line of JSON for each cell, a table for people, one JSON object. Pure."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from faults.phases.cells import PHASES, Fault, Phase
from faults.phases.checks import Outcome, complaints

_WIDTHS: Final = (46, 11)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """What came of one phase under one fault."""

    fault: Fault
    phase: Phase
    outcome: Outcome

    @property
    def wrong(self) -> list[str]:
        """What ought not to be."""
        return complaints(self.phase, self.fault, self.outcome)

    @property
    def slowest_sec(self) -> float | None:
        """How long the last answer took; None: nobody was answered."""
        times = [one.took_sec for one in self.outcome.answers if one.node != self.fault.powers_off]
        return max(times, default=None)

    def line(self) -> str:
        """Return the cell as a line of JSON."""
        answers = [[one.node, one.status, one.took_sec] for one in self.outcome.answers]
        injected_at, steps = self.outcome.injected_at, sorted(self.outcome.steps)
        told = [[round(step.when - injected_at, 3), step.role, step.state] for step in steps]
        return json.dumps({
            "fault": self.fault.name, "phase": self.phase.name, "answers": answers,
            "meanwhile": self.outcome.meanwhile, "steps": told, "wrong": self.wrong,
        })  # fmt: skip


def cells_of(fault: Fault, outcomes: Mapping[Phase, Outcome]) -> list[Cell]:
    """Return the cells of one fault."""
    return [Cell(fault=fault, phase=phase, outcome=outcome) for phase, outcome in outcomes.items()]


def head() -> str:
    """Return the heading of the table."""
    first, width = _WIDTHS
    names = "".join(phase.name.rjust(width) for phase in PHASES)
    return "seconds until the last answer".ljust(first) + names


def row(cells: Sequence[Cell]) -> str:
    """Return the table's line of one fault: the time of the slowest answer, or that something is wrong."""
    first, width = _WIDTHS
    return cells[0].fault.text.ljust(first) + "".join(_word(cell).rjust(width) for cell in cells)


def _word(cell: Cell) -> str:
    if cell.wrong:
        return "WRONG"
    return "good" if cell.slowest_sec is None else f"{max(0.0, cell.slowest_sec):.1f}"


def result(cells: Sequence[Cell]) -> str:
    """Return the last line."""
    times = [cell.slowest_sec for cell in cells if cell.slowest_sec is not None]
    figures = {"cells": len(cells), "wrong": sum(bool(cell.wrong) for cell in cells),
               "slowest_answer_s": round(max(times, default=0.0), 1)}  # fmt: skip
    return json.dumps({"bench": "faults-phases", "figures": figures})
