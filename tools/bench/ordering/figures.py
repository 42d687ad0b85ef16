# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-ordering. A ratio is Synod's median divided by that of plain systemd."""

from dataclasses import dataclass
from typing import Final

from harness.results import OURS, Comparison, Measure, last_line

PLAIN: Final = "systemd"
"""The same units on one node, with the same dependencies as keys of [Unit]."""
SYSTEMS: Final = (PLAIN, OURS)
GATED: Final = "gated"
"""Plain systemd again, with a /bin/true where the gate would be: what is paid before any agent is asked."""


LIMITS: Final = {"provider_up": 2.0, "provider_down": 2.4, "chain20": 5.0, "fan50": 5.0}
"""The largest ratio of each measure that is not a regression."""


def _measure(name: str, text: str) -> Measure:
    return Measure(name=name, text=text, unit="ms", goal=f"<= {LIMITS[name]}" if name in LIMITS else "")


PROVIDER_UP: Final = _measure("provider_up", "a unit whose provider is up")
STANDING: Final = _measure("standing", "the same with Instances=all")
PROVIDER_DOWN: Final = _measure("provider_down", "a unit and its provider")
CHAIN: Final = _measure("chain20", "a chain of 20")
FAN: Final = _measure("fan50", "a unit that needs 50 others")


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

    def regressions(self) -> list[str]:
        """Return one line for each ratio that exceeds its limit."""
        return [
            f"{name} is {ratio:.2f} times plain systemd; the limit is {LIMITS[name]}"
            for name, ratio in self.ratios(self.measures, 2).items()
            if name in LIMITS and ratio is not None and ratio > LIMITS[name]
        ]

    def result(self, idle: Idle) -> str:
        """Return the last line: ratios, medians, and the cost of idle units."""
        flat = self.flat("{}_{}_median_s", 4) | {
            "idle_units": idle.units,
            "idle_reloads": idle.reloads,
            "idle_cpu_percent": round(idle.cpu_percent, 4),
            "idle_follower_cpu_percent": round(idle.follower_cpu_percent, 4),
            "agent_kb_per_unit": round(idle.agent_kb, 4),
            "manager_kb_per_unit": round(idle.manager_kb, 4),
        }
        return last_line("ordering", flat, self.ratios(self.measures, 4))
