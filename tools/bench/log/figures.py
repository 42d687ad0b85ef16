# SPDX-License-Identifier: LGPL-2.1-or-later
"""What was measured, as a table for people and as one line of JSON for comparison. Pure.

A ratio is our median by etcd's. Where there is nothing to compare with, it is null: an absent figure must
not look like a good one.
"""

import json
import statistics
from dataclasses import dataclass
from typing import Final

from harness.results import Series, rounded

OURS: Final = "synod"
PEER: Final = "etcd"
PROPOSERS: Final = (1, 8, 64)


@dataclass(frozen=True, slots=True, kw_only=True)
class Measure:
    """Something that is measured several times on each system."""

    name: str
    """As in the JSON line."""
    text: str
    unit: str
    goal: str = ""
    """What we promise of the ratio, for people."""


def throughput(proposers: int) -> Measure:
    """Return the measure of entries per second."""
    return Measure(name=f"throughput_{proposers}", text=f"entries, {proposers} at a time", unit="/s",
                   goal=">= 2" if proposers == max(PROPOSERS) else ">= 1")


def p50(proposers: int) -> Measure:
    """Return the measure of the median time from a proposal to its commit."""
    return Measure(name=f"p50_{proposers}", text=f"an entry's median time, {proposers} at a time", unit="ms")


def p99(proposers: int) -> Measure:
    """Return the measure of the time that one entry in a hundred exceeds."""
    return Measure(name=f"p99_{proposers}", text=f"99th percentile, {proposers} at a time", unit="ms",
                   goal="<= 1")


GAP: Final = Measure(name="gap", text="no write succeeds after the leader's power is cut", unit="s",
                     goal="ours <= 0.5 s")
PAUSE: Final = Measure(name="pause", text="longest without a write, all processors busy", unit="s",
                       goal="no election")
MEASURES: Final = (*(make(proposers) for proposers in PROPOSERS for make in (throughput, p50, p99)),
                   PAUSE, GAP)  # fmt: skip
COMPARED: Final = (*map(throughput, PROPOSERS), *map(p99, PROPOSERS), GAP)


class Figures(Series):
    """What was measured."""

    def ratio(self, measure: Measure) -> float | None:
        """Return our median by the other's."""
        return self.compare(measure, OURS, PEER)


def table(figures: Figures) -> list[str]:
    """Return the lines of the table."""
    head = (f"{'':<52} {'system':<7} {'runs':>4} {'median':>10} {'least':>10} {'most':>10}     "
            f"{'ratio':>6}  goal")
    lines = [head, "-" * len(head)]
    for measure in MEASURES:
        for system in (OURS, PEER):
            values = figures.of(measure, system)
            if values:
                ratio = figures.ratio(measure) if system == OURS else None
                spread = statistics.median(values), min(values), max(values)
                columns = [f"{shown(value):>10}" for value in spread]
                text, goal = (measure.text, measure.goal) if system == OURS else ("", "")
                line = (f"{text:<52} {system:<7} {len(values):>4} {' '.join(columns)} {measure.unit:<3} "
                        f"{'' if ratio is None else f'{ratio:.2f}':>6}  {goal}")
                lines.append(line.rstrip())
    return lines


def result(figures: Figures, more: dict[str, int | float | str]) -> str:
    """Return the last line: ratios, medians, and ``more`` figures."""
    flat: dict[str, int | float | str | None] = {
        f"{name}_{system}": rounded(statistics.median(values), 3)
        for (name, system), values in figures.values.items()
    }
    ratios = {measure.name: rounded(figures.ratio(measure), 3) for measure in COMPARED}
    return json.dumps({"bench": "log", "ratios": ratios, "figures": flat | more})


def shown(value: float) -> str:
    """Return three digits or more of a value."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
