# SPDX-License-Identifier: LGPL-2.1-or-later
"""The values of runs, by measure and system. Pure."""

import statistics
from dataclasses import dataclass, field
from typing import Protocol


class Named(Protocol):
    """Something that is measured."""

    @property
    def name(self) -> str:
        """As in the JSON line of the benchmark."""


@dataclass(slots=True)
class Series:
    """Values by measure and system, in the order in which they were measured."""

    values: dict[tuple[str, str], list[float]] = field(default_factory=dict)

    def add(self, measure: Named, system: str, value: float) -> None:
        """Note one measurement."""
        self.values.setdefault((measure.name, system), []).append(value)

    def of(self, measure: Named, system: str) -> list[float]:
        """Return what was measured, perhaps nothing."""
        return self.values.get((measure.name, system), [])

    def compare(self, measure: Named, one: str, other: str) -> float | None:
        """Return the median of one system by that of another; None where there is nothing to compare."""
        values, others = self.of(measure, one), self.of(measure, other)
        return statistics.median(values) / statistics.median(others) if values and others else None


def rounded(value: float | None, digits: int) -> float | None:
    """Round a figure; an absent one stays absent, and must not look like a good one."""
    return round(value, digits) if value is not None else None
