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


PROVIDER_UP: Final = Measure(
    name="provider_up", text="a unit whose provider is up", unit="ms", goal="<= 1.3"
)
STANDING: Final = Measure(name="standing", text="the same with Instances=all", unit="ms")
PROVIDER_DOWN: Final = Measure(name="provider_down", text="a unit and its provider", unit="ms", goal="<= 2")
CHAIN: Final = Measure(name="chain20", text="a chain of 20", unit="ms", goal="<= 2, max 5")
FAN: Final = Measure(name="fan50", text="a unit that needs 50 others", unit="ms", goal="<= 2, max 5")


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

    def result(self, idle: Idle) -> str:
        """Return the last line: ratios, medians, and the cost of idle units."""
        flat = self.flat("{}_{}_median_s", 4) | {
            "idle_units": idle.units, "idle_reloads": idle.reloads,
            "idle_cpu_percent": round(idle.cpu_percent, 4),
            "idle_follower_cpu_percent": round(idle.follower_cpu_percent, 4),
            "agent_kb_per_unit": round(idle.agent_kb, 4), "manager_kb_per_unit": round(idle.manager_kb, 4),
        }  # fmt: skip
        return last_line("ordering", flat, self.ratios(self.measures, 4))
