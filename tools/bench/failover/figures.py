# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-failover. A ratio is Pacemaker's median divided by Synod's: above 1, Synod wins."""

from collections.abc import Mapping
from typing import Final

from harness.results import OURS, Comparison, Measure, last_line

PEER: Final = "pacemaker"
PLAIN: Final = "systemd"
"""A unit that no cluster manages."""

_ADDRESS: Final = "... the client misses the address for"
UNFENCED: Final = Measure(name="unfenced", text="power loss -> pair active, no fence device", unit="s",
                          goal="6.0 (LeaseSec= and 1)")
UNFENCED_ADDRESS: Final = Measure(name="unfenced_address", text=_ADDRESS, unit="s")
FENCED: Final = Measure(name="fenced", text="power loss -> pair active, fence device", unit="s",
                        goal="1.0, max 1.5")
FENCED_ADDRESS: Final = Measure(name="fenced_address", text=_ADDRESS, unit="s")
ADDRESS_START: Final = Measure(name="address_start", text="start of the address, in these failovers",
                               unit="s", goal="below 0.1")
CRASH: Final = Measure(name="crash", text="db killed -> db active again", unit="s")


class Figures(Comparison):
    """The measured times, in seconds."""

    title = "When a node or a service dies: Synod and Pacemaker on the same machine"
    heading = "seconds"
    measures = (UNFENCED, UNFENCED_ADDRESS, FENCED, FENCED_ADDRESS, ADDRESS_START, CRASH)
    systems = (OURS, PEER, PLAIN)
    baseline, compared = OURS, (PEER,)
    summaries = ("median", "max")
    show = "{:.3f}".format
    ratio_format = "{:.1f} x"
    is_logarithmic = True

    def result(self, more: Mapping[str, object]) -> str:
        """Return the last line: ratios, medians, maxima, and ``more`` figures."""
        flat = {**self.flat("{}_{}_median_s", 3), **self.flat("{}_{}_max_s", 3, "max"), **more}
        return last_line("failover", flat, self.ratios((FENCED, UNFENCED, CRASH), 3))
