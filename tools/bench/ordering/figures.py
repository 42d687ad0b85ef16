# SPDX-License-Identifier: LGPL-2.1-or-later
"""What was measured, as a table for people and as one line of JSON for comparison. Pure.

A ratio is our median by that of plain systemd: 1 would be a dependency that costs nothing.
"""

import json
import statistics
from dataclasses import dataclass
from typing import Final

from harness.results import Series, rounded

OURS: Final = "synod"
PLAIN: Final = "systemd"
"""The same units on one node, with the same dependencies as keys of [Unit]."""
SYSTEMS: Final = (PLAIN, OURS)
GATED: Final = "gated"
"""Plain systemd again, with a /bin/true where the gate would be: what is paid before any agent is asked."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Measure:
    """A start that is measured several times."""

    name: str
    """As in the JSON line."""
    text: str
    goal: str
    """What we promise of the ratio, for people."""


PROVIDER_UP: Final = Measure(name="provider_up", text="a unit whose provider is up", goal="<= 1.3")
STANDING: Final = Measure(name="standing", text="the same with Instances=all", goal="")
PROVIDER_DOWN: Final = Measure(name="provider_down", text="a unit and its provider", goal="<= 2")
CHAIN: Final = Measure(name="chain20", text="a chain of 20", goal="<= 2, max 5")
FAN: Final = Measure(name="fan50", text="a unit that needs 50 others", goal="<= 2, max 5")
MEASURES: Final = (PROVIDER_UP, STANDING, PROVIDER_DOWN, CHAIN, FAN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Idle:
    """What a node does for annotated units while nothing happens."""

    units: int
    cpu_percent: float
    """Of one processor, by the agent, which leads as well."""
    follower_cpu_percent: float
    """The most of the other agents, which know of the units by the log."""
    reloads: int
    """How often systemd read all unit files again."""
    agent_kb: float
    """Memory of the agent for each unit."""
    manager_kb: float
    """The same of PID 1."""

    def lines(self) -> list[str]:
        """Return it for people."""
        return [
            f"{self.units} annotated units on the leader, while nothing happens:",
            f"    the agent uses {self.cpu_percent:.2f} % of a processor (goal: below 1)",
            f"    that of a follower {self.follower_cpu_percent:.2f} %",
            f"    {self.reloads} daemon-reloads (goal: 0)",
            f"    memory for each unit: agent {self.agent_kb:.1f} kB, PID 1 {self.manager_kb:.1f} kB",
        ]


class Figures(Series):
    """What was measured."""

    def ratio(self, measure: Measure) -> float | None:
        """Return by how much our median is longer."""
        return self.compare(measure, OURS, PLAIN)


def table(figures: Figures) -> list[str]:
    """Return the lines of the table."""
    head = (f"{'milliseconds until it is active':<34} {'system':<8} {'runs':>4} {'median':>8} {'least':>8} "
            f"{'most':>8}  {'ratio':>6}  goal")  # fmt: skip
    lines = [head, "-" * len(head)]
    for measure in MEASURES:
        for system in (PLAIN, GATED, OURS):
            values = [1000 * value for value in figures.of(measure, system)]
            if values:
                ratio = figures.compare(measure, system, PLAIN) if system != PLAIN else None
                text, goal = measure.text if system == PLAIN else "", measure.goal if system == OURS else ""
                shown = f"{ratio:.2f}" if ratio is not None else ""
                line = (f"{text:<34} {system:<8} {len(values):>4} {statistics.median(values):>8.1f} "
                        f"{min(values):>8.1f} {max(values):>8.1f}  {shown:>6}  {goal}")  # fmt: skip
                lines.append(line.rstrip())
    return lines


def result(figures: Figures, idle: Idle) -> str:
    """Return the last line: ratios, medians, and what idleness costs."""
    ratios = {measure.name: rounded(figures.ratio(measure), 4) for measure in MEASURES}
    flat: dict[str, int | float | None] = {
        f"{name}_{system}_median_s": rounded(statistics.median(values), 4)
        for (name, system), values in figures.values.items()
    }
    flat |= {
        "idle_units": idle.units, "idle_reloads": idle.reloads,
        "idle_cpu_percent": rounded(idle.cpu_percent, 4),
        "idle_follower_cpu_percent": rounded(idle.follower_cpu_percent, 4),
        "agent_kb_per_unit": rounded(idle.agent_kb, 4), "manager_kb_per_unit": rounded(idle.manager_kb, 4),
    }  # fmt: skip
    return json.dumps({"bench": "ordering", "ratios": ratios, "figures": flat})
