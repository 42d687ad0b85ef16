# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-ordering.

A time is compared with that of plain systemd, and has no limit, because it varies between runs by more than
a regression would add. The limits are on what a start costs, compared with the last release in the same run.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from harness.builds import LAST_RELEASE
from harness.results import OURS, Comparison, Measure, last_line

PLAIN: Final = "systemd"
"""The same units on one node, with the same dependencies as keys of [Unit]."""
SYSTEMS: Final = (PLAIN, OURS)
GATED: Final = "gated"
"""Plain systemd again, with a /bin/true where the gate would be: what is paid before any agent is asked."""


def _measure(name: str, text: str) -> Measure:
    return Measure(name=name, text=text, unit="ms")


PROVIDER_UP: Final = _measure("provider_up", "a unit whose provider is up")
STANDING: Final = _measure("standing", "the same with Instances=all")
PROVIDER_DOWN: Final = _measure("provider_down", "a unit and its provider")
CHAIN: Final = _measure("chain20", "a chain of 20")
FAN: Final = _measure("fan50", "a unit that needs 50 others")
GUARDED: Final = (PROVIDER_DOWN, CHAIN, FAN)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cost:
    """A quantity that a start uses up, summed over the three nodes."""

    name: str
    unit: str
    limit: float
    """The largest ratio to the last release that is not a regression."""

    def of(self, start: Measure) -> Measure:
        """Return the measure for one of GUARDED."""
        name, text = f"{start.name}_{self.name}", f"{start.text}: {self.name}"
        return Measure(name=name, text=text, unit=self.unit, goal=f"<= {self.limit}")


CPU: Final = Cost(name="cpu", unit="ms", limit=1.25)
"""Of everything on the nodes."""
CALLS: Final = Cost(name="calls", unit="", limit=1.25)
"""To PID 1, through the message bus. The agent joins reads, so the count varies by a tenth."""
ENTRIES: Final = Cost(name="entries", unit="", limit=1.25)
"""Of the log. One more for a single start exceeds the limit."""
PROCESSES: Final = Cost(name="processes", unit="", limit=1.1)
"""New processes and threads."""
_LIMITS: Final = {
    cost.of(start): cost.limit for start in GUARDED for cost in (CPU, CALLS, ENTRIES, PROCESSES)
}


class Costs(Comparison):
    """The costs of the starts, each in the unit of its measure."""

    heading = "what a start costs"
    measures = tuple(_LIMITS)
    systems = (LAST_RELEASE, OURS)
    baseline, compared = LAST_RELEASE, (OURS,)
    show = staticmethod("{:.0f}".format)

    def record(self, start: Measure, system: str, used: Mapping[Cost, float]) -> None:
        """Add the costs of one start."""
        for cost, value in used.items():
            self.add(cost.of(start), system, value)

    def regressions(self) -> list[str]:
        """Return one line for each ratio that exceeds its limit."""
        return [
            f"{measure.name} is {ratio:.2f} times that of {LAST_RELEASE}; the limit is {limit}"
            for measure, limit in _LIMITS.items()
            if (ratio := self.ratio(measure)) is not None and ratio > limit
        ]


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
            f"    the agent uses {self.cpu_percent:.2f} % of a processor",
            f"    that of a follower {self.follower_cpu_percent:.2f} %",
            f"    {self.reloads} daemon-reloads (goal: 0)",
            f"    memory for each unit: agent {self.agent_kb:.1f} kB, PID 1 {self.manager_kb:.1f} kB",
        ]


class Figures(Comparison):
    """The times of ``systemctl start``, recorded in seconds and shown in milliseconds."""

    title = "Dependencies over three nodes, and the same on one with plain systemd"
    heading = "milliseconds until it is active"
    measures = (PROVIDER_UP, STANDING, PROVIDER_DOWN, CHAIN, FAN)
    systems = (PLAIN, GATED, OURS)
    baseline, compared = PLAIN, (OURS, GATED)

    @staticmethod
    def show(seconds: float) -> str:
        """Return milliseconds."""
        return f"{1000 * seconds:.1f}"

    def result(self, idle: Idle, costs: Costs) -> str:
        """Return the last line: ratios, medians, and the cost of idle units."""
        flat = self.flat("{}_{}_median_s", 4) | {
            "idle_units": idle.units,
            "idle_reloads": idle.reloads,
            "idle_cpu_percent": round(idle.cpu_percent, 4),
            "idle_follower_cpu_percent": round(idle.follower_cpu_percent, 4),
            "agent_kb_per_unit": round(idle.agent_kb, 4),
            "manager_kb_per_unit": round(idle.manager_kb, 4),
        }
        ratios = self.ratios(self.measures, 4) | costs.ratios(costs.measures, 4)
        return last_line("ordering", flat | costs.flat("{}_{}", 1), ratios)
