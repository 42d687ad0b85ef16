# SPDX-License-Identifier: LGPL-2.1-or-later
"""The figures of bench-scale. Pure.

A ratio is the other system's median divided by Synod's: above 1, Synod wins. Only ``satellite_growth``
compares Synod with itself, and there lower is better. The ratios call an idle child a satellite.
"""

import statistics
from collections.abc import Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from harness.results import OURS, Comparison, Measure, last_line, rounded, table

OLD: Final = "f47e5fb"
"""A commit at which every node had a stream to every other."""
SERF: Final = "serf"
SMALL: Final = 8
"""The number of nodes from which growth is measured: five voters and three children."""

DETECTION: Final = Measure(
    name="detection",
    text="power loss of an idle child -> all nodes know",
    unit="s",
    goal="ratio of 2 or more",
)
DETECTION_HOLDER: Final = Measure(
    name="detection_holder", text="... of a child with an exclusive unit", unit="s"
)
DETECTION_PARENT: Final = Measure(name="detection_parent", text="... of a parent", unit="s")
REATTACH: Final = Measure(
    name="reattach", text="a child notices its parent's loss -> attached", unit="s", goal="at most 2"
)
REATTACH_TOTAL: Final = Measure(name="reattach_total", text="power loss of its parent -> attached", unit="s")
_GOALS: Final = {
    "leader_cpu": "4 or more",
    "satellite_cpu": "5 or more",
    "satellite_packets": "20 or more",
    "satellite_growth": "at most 1.25",
    "detection": "2 or more",
}


class Kind(StrEnum):
    """The kinds of nodes whose costs differ."""

    LEADER = "leader"
    PARENT = "parent"
    """A voter other than the leader."""
    CHILD = "child"
    """A node without a vote and without units."""
    HOLDER = "holder"
    """A child that runs an exclusive unit, and so holds a lease."""


class Cost(NamedTuple):
    """What Synod costs a node while nothing happens."""

    cpu_percent: float
    """Of one processor, for the agent and the watchdog together."""
    agent_cpu_percent: float
    packets_per_s: float
    """Sent and received on the node's interface, including TCP acknowledgements and ARP."""
    rss_mb: float
    """Of the agent."""
    streams: float


class Figures(Comparison):
    """The times in seconds, the idle costs and the counts of a run."""

    title = "Power losses: Synod and serf observe the same failures"
    heading = "seconds"
    measures = (DETECTION, DETECTION_HOLDER, DETECTION_PARENT, REATTACH, REATTACH_TOTAL)
    systems = (OURS, SERF)
    baseline, compared = OURS, (SERF,)
    summaries = ("median", "max")
    show = "{:.2f}".format

    def __init__(self, nodes: int) -> None:
        super().__init__()
        self.nodes = nodes
        self.costs: dict[tuple[Kind, str, int], Cost] = {}
        """By kind of node, system and size of the cluster."""
        self.more: dict[str, float | None] = {"nodes": nodes, "false_accusations": None}

    def add_costs(self, kind: Kind, system: str, size: int, costs: Sequence[Cost]) -> None:
        """Record the medians over the nodes of a kind."""
        self.costs[kind, system, size] = Cost(*map(statistics.median, zip(*costs, strict=True)))

    def curves(self, kind: Kind, field: str) -> dict[str, dict[int, float]]:
        """Return a field of Cost by system and size."""
        found: dict[str, dict[int, float]] = {}
        for (its_kind, system, size), cost in self.costs.items():
            if its_kind is kind:
                found.setdefault(system, {})[size] = getattr(cost, field)
        return found

    def largest(self, system: str) -> int:
        """Return the largest size at which a system was measured, or 0."""
        return max((size for _, its_system, size in self.costs if its_system == system), default=0)

    def expected_processors(self, system: str, size: int) -> float:
        """Extrapolate the load of a whole idle cluster from its last two sizes; 0 with fewer sizes."""
        points = sorted(self.curves(Kind.CHILD, "cpu_percent").get(system, {}).items())[-2:]
        if len(points) < 2:
            return 0.0
        line = statistics.linear_regression([one for one, _ in points], [cost for _, cost in points])
        return size * (line.intercept + line.slope * size) / 100

    def targets(self) -> dict[str, float | None]:
        """Return the ratios. ``satellite_growth`` is the larger of the growths of CPU time and memory."""
        cpu, memory = self._growth("cpu_percent"), self._growth("rss_mb")
        return {
            "leader_cpu": self._saving(Kind.LEADER, "cpu_percent"),
            "satellite_cpu": self._saving(Kind.CHILD, "cpu_percent"),
            "satellite_packets": self._saving(Kind.CHILD, "packets_per_s"),
            "satellite_growth": max(cpu, memory) if cpu and memory else None,
            "detection": rounded(self.ratio(DETECTION), 3),
        }

    def tables(self) -> list[list[str]]:
        """Return the tables that have rows."""
        columns = (
            "idle",
            "system",
            "nodes:d",
            "CPU %:.2f",
            "agent alone:.2f",
            "packets/s:.1f",
            "RSS MB:.1f",
            "streams:g",
        )
        costs = [(*key, *cost) for key, cost in sorted(self.costs.items())]
        totals = [
            (name, value, _GOALS.get(name, ""))
            for name, value in (self.more | self.targets()).items()
            if value is not None
        ]
        return [
            *([table(columns, costs)] if costs else []),
            *([self.table()] if self.values else []),
            table(("", "result:g", "goal at 48 nodes"), totals),
        ]

    def result(self) -> str:
        """Return the last line."""
        costs = {
            f"{kind}_{system}_{size}_{field}": round(value, 3)
            for (kind, system, size), cost in self.costs.items()
            for field, value in cost._asdict().items()
        }
        growth = {
            "satellite_cpu_growth": self._growth("cpu_percent"),
            "satellite_rss_growth": self._growth("rss_mb"),
        }
        times = self.flat("{}_{}_median_s", 3) | self.flat("{}_{}_max_s", 3, "max")
        return last_line("scale", {**self.more, **growth, **times, **costs}, self.targets())

    def _saving(self, kind: Kind, field: str) -> float | None:
        curves = self.curves(kind, field)
        old, ours = curves.get(OLD, {}).get(self.largest(OLD)), curves.get(OURS, {}).get(self.nodes)
        return round(old / ours, 3) if old and ours else None

    def _growth(self, field: str) -> float | None:
        large, small = map(self.curves(Kind.CHILD, field).get(OURS, {}).get, (self.nodes, SMALL))
        return round(large / small, 3) if large and small and self.nodes > SMALL else None
