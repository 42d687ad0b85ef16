# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-log. A ratio is Synod's median divided by etcd's."""

from collections.abc import Mapping
from typing import Final

from harness.results import OURS, Comparison, Measure, last_line

PEER: Final = "etcd"
PROPOSERS: Final = (1, 8, 64)


def throughput(proposers: int) -> Measure:
    """Return the measure of entries per second."""
    return Measure(
        name=f"throughput_{proposers}",
        text=f"entries, {proposers} at a time",
        unit="/s",
        goal=">= 1" if proposers == max(PROPOSERS) else "",
    )


def p50(proposers: int) -> Measure:
    """Return the measure of the median time from a proposal to its commit."""
    return Measure(name=f"p50_{proposers}", text=f"an entry's median time, {proposers} at a time", unit="ms")


def p99(proposers: int) -> Measure:
    """Return the measure of the time that one entry in a hundred exceeds."""
    return Measure(
        name=f"p99_{proposers}", text=f"99th percentile, {proposers} at a time", unit="ms", goal="<= 1"
    )


GAP: Final = Measure(
    name="gap", text="no write succeeds after the leader's power is cut", unit="s", goal="ours <= 0.5 s"
)
PAUSE: Final = Measure(
    name="pause", text="longest without a write, all processors busy", unit="s", goal="no election"
)


class Figures(Comparison):
    """The measured values, each in the unit of its measure."""

    title = "The ordered log: Synod's own and etcd on the same machine"
    measures = (*(make(count) for count in PROPOSERS for make in (throughput, p50, p99)), PAUSE, GAP)
    systems = (OURS, PEER)
    baseline, compared = PEER, (OURS,)

    @staticmethod
    def show(value: float) -> str:
        """Return at least three significant digits."""
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    def result(self, more: Mapping[str, object]) -> str:
        """Return the last line: ratios, medians, and ``more`` figures."""
        ratios = self.ratios((*map(throughput, PROPOSERS), *map(p99, PROPOSERS), GAP), 3)
        return last_line("log", {**self.flat("{}_{}", 3), **more}, ratios)
