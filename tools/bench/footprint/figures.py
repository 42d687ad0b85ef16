# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-footprint. A ratio is Synod's median divided by that of the measure's peer."""

from typing import Final

from harness.builds import LAST_RELEASE
from harness.results import OURS, Comparison, Measure, last_line

PACEMAKER: Final = "pacemaker"
"""With corosync."""
KEEPALIVED: Final = "keepalived"
PLAIN: Final = "systemd"
FEW_UNITS: Final = "synod_10"
"""Synod itself, with 10 units."""

LOADED_PSS: Final = Measure(
    name="loaded_pss", text="memory with 150 resources", unit="MB", goal="<= 0.8", peer=PACEMAKER
)
EMPTY_PSS: Final = Measure(
    name="empty_pss", text="memory without resources", unit="MB", goal="<= 0.5", peer=PACEMAKER
)
LOADED_CPU: Final = Measure(
    name="loaded_cpu", text="idle node with 150 resources", unit="% CPU", goal="< 0.25", peer=PACEMAKER
)
RELOAD_CPU: Final = Measure(
    name="reload_cpu", text="reload of 200 unchanged units", unit="ms CPU", goal="<= 3", peer=PLAIN
)
ATTRIBUTE_GROWTH: Final = Measure(
    name="attribute_growth",
    text="an attribute, with 5,000 units",
    unit="ms CPU",
    goal="<= 2",
    peer=FEW_UNITS,
)
LONGEST_STEP: Final = Measure(
    name="longest_step",
    text="longest step, takeover of 1,000",
    unit="ms CPU",
    goal="<= 1.25",
    peer=LAST_RELEASE,
)
AGENT_RESTART: Final = Measure(
    name="agent_restart", text="SIGKILL to a renewed lease", unit="ms", goal="<= 1.25", peer=LAST_RELEASE
)
ADDRESSES: Final = Measure(
    name="addresses_50", text="failover of 50 addresses", unit="ms", goal="<= 1.5", peer=KEEPALIVED
)


class Figures(Comparison):
    """Each value is recorded in the unit of its measure."""

    title = "What a node costs"
    measures = (
        LOADED_PSS,
        EMPTY_PSS,
        LOADED_CPU,
        RELOAD_CPU,
        ATTRIBUTE_GROWTH,
        LONGEST_STEP,
        AGENT_RESTART,
        ADDRESSES,
    )
    systems = (PACEMAKER, KEEPALIVED, PLAIN, FEW_UNITS, LAST_RELEASE, OURS)
    compared = (OURS,)
    show = staticmethod("{:.1f}".format)

    def record(self, measure: Measure, system: str, value: float) -> None:
        """Add a value, and print it at once."""
        self.add(measure, system, value)
        print(f"{measure.name:<17}{system:<11}{value:9.1f} {measure.unit}", flush=True)

    def result(self) -> str:
        """Return the last line."""
        return last_line("footprint", self.flat("{}_{}", 2), self.ratios(self.measures, 3))
