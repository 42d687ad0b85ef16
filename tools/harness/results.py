# SPDX-License-Identifier: LGPL-2.1-or-later
"""The results of a tool: a table for people, and a last line of JSON for comparing runs. Pure.

A figure that could not be measured is None (null), so that it never looks like a good result.
"""

import json
import statistics
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar, Final

from tabulate import tabulate

OURS: Final = "synod"
_STATISTICS: Final = {"median": statistics.median, "least": min, "most": max, "max": max}


def table(columns: Sequence[str], rows: Iterable[Sequence[object]]) -> list[str]:
    """Return the lines of a table: headings, a rule, and one line per row.

    A column is ``HEADING`` for text, aligned left, or ``HEADING:FORMAT`` for figures, aligned right, with a
    format of format(). None is an empty cell, and a string is printed as it is.
    """
    headings, _, formats = zip(*(column.partition(":") for column in columns), strict=True)
    cells = [
        [
            value if isinstance(value, str) else "" if value is None else format(value, spec)
            for value, spec in zip(row, formats, strict=True)
        ]
        for row in rows
    ]
    # tabulate 0.8.9 raises IndexError for colalign in a table without rows.
    aligns = ["right" if spec else "left" for spec in formats] if cells else None
    return tabulate(cells, headings, disable_numparse=True, colalign=aligns).splitlines()


def last_line(
    bench: str, figures: Mapping[str, object], ratios: Mapping[str, float | None] | None = None
) -> str:
    """Return the JSON object that a tool prints last; without ``ratios`` it has no such key."""
    return json.dumps({"bench": bench, **({} if ratios is None else {"ratios": ratios}), "figures": figures})


def rounded(value: float | None, digits: int) -> float | None:
    """Round a figure that may be missing."""
    return round(value, digits) if value is not None else None


def median_and_max(values: Sequence[float]) -> tuple[float | None, float | None]:
    """Return both, or None twice if there are no values."""
    return (statistics.median(values), max(values)) if values else (None, None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Measure:
    """A quantity that is measured several times on each system."""

    name: str
    """As in the JSON line."""
    text: str
    unit: str
    goal: str = ""
    """Printed in Synod's row."""
    peer: str = ""
    """Replaces the ``baseline`` of the comparison for this measure."""


class Comparison:
    """The values of a benchmark that compares systems. A subclass declares how they are presented."""

    title: ClassVar[str]
    """Of the chart."""
    heading: ClassVar[str] = ""
    """Of the table's first column."""
    measures: ClassVar[Sequence[Measure]]
    systems: ClassVar[Sequence[str]]
    baseline: ClassVar[str]
    """A ratio is the median of a system divided by the median of this one."""
    compared: ClassVar[Sequence[str]]
    """The systems whose rows show a ratio; the ratios of the first go into the JSON line."""
    summaries: ClassVar[Sequence[str]] = ("median", "least", "most")
    show: ClassVar[Callable[[float], str]]
    """Formats a value in the unit of its measure."""
    ratio_format: ClassVar[str] = "{:.2f}"
    is_logarithmic: ClassVar[bool] = False
    """Whether the chart has one logarithmic scale instead of a linear one per measure."""

    def __init__(self) -> None:
        self.values: dict[tuple[str, str], list[float]] = {}
        """By measure name and system, in the order of measurement."""

    def add(self, measure: Measure, system: str, value: float) -> None:
        """Record one measurement."""
        self.values.setdefault((measure.name, system), []).append(value)

    def of(self, measure: Measure) -> dict[str, list[float]]:
        """Return the values of a measure by system, for the systems that have any."""
        return {name: found for name in self.systems if (found := self.values.get((measure.name, name)))}

    def ratio(self, measure: Measure, system: str = "") -> float | None:
        """Return the ratio of a system, by default the first of ``compared``; None if values are missing."""
        found = self.of(measure)
        values, baseline = found.get(system or self.compared[0]), found.get(measure.peer or self.baseline)
        return statistics.median(values) / statistics.median(baseline) if values and baseline else None

    def ratios(self, measures: Iterable[Measure], digits: int) -> dict[str, float | None]:
        """Return the ratios for the JSON line."""
        return {measure.name: rounded(self.ratio(measure), digits) for measure in measures}

    def flat(self, key: str, digits: int, summary: str = "median") -> dict[str, float]:
        """Return figures for the JSON line; ``key`` is a template for measure name and system."""
        return {
            key.format(*names): round(_STATISTICS[summary](values), digits)
            for names, values in self.values.items()
        }

    def table(self) -> list[str]:
        """Return the table: one row per measure and system, with a column of units if they differ."""
        has_units = len({measure.unit for measure in self.measures}) > 1
        columns = [
            self.heading,
            "system",
            "runs:d",
            *(f"{name}:s" for name in self.summaries),
            *([""] if has_units else []),
            "ratio:s",
            "goal",
        ]
        return table(columns, (row for measure in self.measures for row in self._rows(measure, has_units)))

    def _rows(self, measure: Measure, has_units: bool) -> Iterator[list[object]]:
        for number, (system, values) in enumerate(self.of(measure).items()):
            ratio = self.ratio(measure, system) if system in self.compared else None
            yield [
                "" if number else measure.text,
                system,
                len(values),
                *(self.show(_STATISTICS[name](values)) for name in self.summaries),
                *([measure.unit] if has_units else []),
                "" if ratio is None else self.ratio_format.format(ratio),
                measure.goal if system == OURS else "",
            ]
