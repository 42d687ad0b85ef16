# SPDX-License-Identifier: LGPL-2.1-or-later
"""The record of ``make faults-phases``: a line of JSON per cell, the table, the last line. Pure."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from faults.phases.cells import PHASES, Fault, Phase
from faults.phases.checks import Outcome, complaints
from harness import results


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
        return json.dumps(
            {
                "fault": self.fault.name,
                "phase": self.phase.name,
                "answers": answers,
                "meanwhile": self.outcome.meanwhile,
                "steps": told,
                "wrong": self.wrong,
            }
        )


def cells_of(fault: Fault, outcomes: Mapping[Phase, Outcome]) -> list[Cell]:
    """Return the cells of one fault."""
    return [Cell(fault=fault, phase=phase, outcome=outcome) for phase, outcome in outcomes.items()]


def table(cells: Sequence[Cell]) -> list[str]:
    """Return the table: a row per fault, a column per phase, with the time of the slowest answer."""
    found = {(cell.fault, cell.phase): _word(cell) for cell in cells}
    faults = dict.fromkeys(cell.fault for cell in cells)
    rows = [(fault.text, *(found.get((fault, phase)) for phase in PHASES)) for fault in faults]
    return results.table(("seconds until the last answer", *(f"{phase.name}:s" for phase in PHASES)), rows)


def _word(cell: Cell) -> str:
    if cell.wrong:
        return "WRONG"
    return "good" if cell.slowest_sec is None else f"{max(0.0, cell.slowest_sec):.1f}"


def result(cells: Sequence[Cell]) -> str:
    """Return the last line."""
    times = [cell.slowest_sec for cell in cells if cell.slowest_sec is not None]
    figures = {
        "cells": len(cells),
        "wrong": sum(bool(cell.wrong) for cell in cells),
        "slowest_answer_s": round(max(times, default=0.0), 1),
    }
    return results.last_line("faults-phases", figures)
