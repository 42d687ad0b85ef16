# SPDX-License-Identifier: LGPL-2.1-or-later
"""The costs of the rows by size, and how they grow. Pure."""

import math
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from harness.results import last_line, rounded, table
from synod.base.usec import USEC_PER_SEC
from synod.net.settings import HEARTBEAT_USEC

HEARTBEAT_SEC: Final = HEARTBEAT_USEC / USEC_PER_SEC
"""The shortest interval of heartbeats."""
NOISE_SEC: Final = 0.1
"""A smaller cost counts as this in a growth, because the idle nodes vary by as much."""
GOAL: Final = 12
"""The largest growth that counts as linear."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """The seconds that a row took. All but ``wall`` and ``turn_wall`` are processor time."""

    wall: float
    cpu: float
    """Of the client and all nodes, until they were idle again."""
    client: float = 0.0
    agents: float = 0.0
    pid1: float = 0.0
    turn: float = 0.0
    """The longest turn of any agent's loop."""
    turn_wall: float = 0.0
    problem: str = ""
    """What went wrong. The cost of such a row is no figure."""

    def __str__(self) -> str:
        parts = f"client {self.client:.2f}, agents {self.agents:.2f}, PID 1 {self.pid1:.2f}"
        times = f"{self.wall:7.2f} s, CPU {self.cpu:6.2f} s ({parts}), turn {1000 * self.turn:.0f} ms"
        return f"{times}  FAILED: {self.problem}" if self.problem else times


class Figures:
    """The results of a run."""

    def __init__(self, seed: int, sizes: list[int]) -> None:
        self._seed, self._sizes = seed, sorted(sizes)
        self.costs: dict[str, dict[int, Cost]] = {}
        """By row and size."""
        self.idle: dict[int, float] = {}
        """The share of a processor that the agents use together while all units run, by size."""

    def record(self, row: str, size: int, cost: Cost) -> None:
        """Add a cost, and print it at once."""
        self.costs.setdefault(row, {})[size] = cost
        print(f"{size:5} {row:<18}{cost}", flush=True)

    def problems(self) -> list[str]:
        """Describe the rows that have failed."""
        return [
            f"{row} with {size} units: {cost.problem}" for row, size, cost in self._all() if cost.problem
        ]

    def growth(self, row: str) -> float | None:
        """Return the worst factor between two neighbouring sizes, as a power law for ten times the size.

        It is None unless the row has succeeded at several sizes, and at all of them.
        """
        costs = [self._cpu(row, size) for size in self._sizes]
        if None in costs:
            return None
        points = zip(self._sizes, (max(cost, NOISE_SEC) for cost in costs), strict=True)
        factors = (
            (late / early) ** (1 / math.log10(large / small))
            for (small, early), (large, late) in pairwise(points)
        )
        return max(factors, default=None)

    def table(self) -> list[str]:
        """Return the table, and the two results."""
        largest = self._sizes[-1]
        columns = ("row", *(f"CPU s, {size}:.2f" for size in self._sizes), "growth:.1f")
        columns += (f"wall s, {largest}:.2f", "turn ms:.0f", "wall ms:.0f")
        rows = []
        for row, costs in self.costs.items():
            last = costs.get(largest)
            times = (last.wall, 1000 * last.turn, 1000 * last.turn_wall) if last else (None,) * 3
            cpu = (
                "failed" if size in costs and costs[size].problem else self._cpu(row, size)
                for size in self._sizes
            )
            rows.append((row, *cpu, self.growth(row), *times))
        lines = [*table(columns, rows), ""]
        if worst := self._worst_growth():
            lines.append(
                f"worst growth for ten times the size: {worst[0]:.1f}, in {worst[1]} (goal: <= {GOAL})"
            )
        if longest := self._longest_turn():
            lines.append(
                f"longest turn with {largest} units: {1000 * longest[0]:.0f} ms, in {longest[1]} "
                f"(goal: <= {1000 * HEARTBEAT_SEC:.0f} ms, the shortest heartbeat interval)"
            )
        return lines

    def result(self) -> str:
        """Return the last line. A failed row makes the ratios null, because it may have been the worst."""
        worst, longest, is_valid = self._worst_growth(), self._longest_turn(), not self.problems()
        ratios = {
            "worst_growth": round(worst[0], 1) if worst and is_valid else None,
            "longest_turn": round(longest[0] / HEARTBEAT_SEC, 2) if longest and is_valid else None,
        }
        figures: dict[str, object] = {"seed": self._seed, "failed": len(self.problems())}
        figures |= {"worst_growth_row": worst and worst[1], "longest_turn_row": longest and longest[1]}
        figures |= {f"idle_{size}_cpu_percent": round(100 * share, 1) for size, share in self.idle.items()}
        for row, size, cost in self._all():
            values = {"cpu": cost.cpu, "wall": cost.wall, "turn": cost.turn}
            figures |= {
                f"{row}_{size}_{key}_s": None if cost.problem else round(value, 3)
                for key, value in values.items()
            }
        figures |= {f"{row}_growth": rounded(self.growth(row), 1) for row in self.costs}
        return last_line("width", figures, ratios)

    def _all(self) -> list[tuple[str, int, Cost]]:
        return [(row, size, cost) for row, costs in self.costs.items() for size, cost in costs.items()]

    def _cpu(self, row: str, size: int) -> float | None:
        cost = self.costs[row].get(size)
        return None if cost is None or cost.problem else cost.cpu

    def _worst_growth(self) -> tuple[float, str] | None:
        return max(((growth, row) for row in self.costs if (growth := self.growth(row))), default=None)

    def _longest_turn(self) -> tuple[float, str] | None:
        """Return None if the probes have seen no turn."""
        found = (
            (cost.turn, row) for row, size, cost in self._all() if size == self._sizes[-1] and cost.turn
        )
        return max(found, default=None)
