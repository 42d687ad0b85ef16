# SPDX-License-Identifier: LGPL-2.1-or-later
"""The measures of bench-failover. A ratio is Pacemaker's median divided by Synod's: above 1, Synod wins.

Those named ``_vs_keepalived`` have keepalived's median instead. Only ``crash_vs_systemd`` is the other way
round: Synod's median divided by that of plain systemd.
"""

import statistics
from collections.abc import Mapping
from typing import Final

from harness.results import OURS, Comparison, Measure, last_line, rounded

PEER: Final = "pacemaker"
FAST: Final = "synod_fast"
"""Synod with LeaseSec=5s."""
KEEPALIVED: Final = "keepalived"
PLAIN: Final = "systemd"
"""A unit that no cluster manages."""

_ADDRESS: Final = "... the client misses the address for"
UNFENCED: Final = Measure(
    name="unfenced",
    text="power loss -> pair active, no fence device",
    unit="s",
    goal="12.0 (LeaseSec= and 1)",
)
UNFENCED_ADDRESS: Final = Measure(name="unfenced_address", text=_ADDRESS, unit="s")
FENCED: Final = Measure(
    name="fenced", text="power loss -> pair active, fence device", unit="s", goal="3.3, max 3.6"
)
FENCED_ADDRESS: Final = Measure(name="fenced_address", text=_ADDRESS, unit="s")
ADDRESS_START: Final = Measure(
    name="address_start", text="start of the address, in these failovers", unit="s", goal="below 0.1"
)
CRASH: Final = Measure(name="crash", text="db killed -> db active again", unit="s")
MOVE: Final = Measure(
    name="move", text="move of mount, service, address -> client served", unit="s", goal="ratio of 5 or more"
)
MOVE_OVERHEAD: Final = Measure(
    name="move_overhead", text="... beyond the units' own stops and starts", unit="s", goal="at most 0.3"
)
PROMOTION: Final = Measure(
    name="promotion", text="power loss of a primary -> write succeeds", unit="s", goal="ratio of 2 or more"
)
PAIR: Final = Measure(
    name="pair", text="power loss in a pair -> client served", unit="s", goal="ratio of 1 or more"
)
PRIMARY: Final = Measure(
    name="primary", text="new primary, by a check -> client served", unit="s", goal="ratio of 1 or more"
)
PRIMARY_LEFT: Final = Measure(name="primary_left", text="... demotion -> the address is gone", unit="s")


class Figures(Comparison):
    """The measured times, in seconds."""

    title = "Failovers, restarts and moves: Synod and Pacemaker on the same machine"
    heading = "seconds"
    measures = (
        UNFENCED,
        UNFENCED_ADDRESS,
        FENCED,
        FENCED_ADDRESS,
        ADDRESS_START,
        CRASH,
        MOVE,
        MOVE_OVERHEAD,
        PROMOTION,
        PAIR,
        PRIMARY,
        PRIMARY_LEFT,
    )
    systems = (OURS, FAST, PEER, KEEPALIVED, PLAIN)
    baseline, compared = OURS, (PEER, KEEPALIVED)
    summaries = ("median", "max")
    show = "{:.3f}".format
    ratio_format = "{:.1f} x"
    is_logarithmic = True

    def result(self, more: Mapping[str, object]) -> str:
        """Return the last line: ratios, medians, maxima, and ``more`` figures."""
        flat = {**self.flat("{}_{}_median_s", 3), **self.flat("{}_{}_max_s", 3, "max"), **more}
        ratios = self.ratios((FENCED, UNFENCED, CRASH, MOVE, PROMOTION), 3)
        ratios |= {f"{one.name}_fast": self._quotient(one, PEER, FAST) for one in (FENCED, UNFENCED)}
        ratios["crash_vs_systemd"] = self._quotient(CRASH, OURS, PLAIN)
        ratios |= {
            f"{one.name}_vs_keepalived": self._quotient(one, KEEPALIVED, OURS) for one in (PAIR, PRIMARY)
        }
        return last_line("failover", flat, ratios)

    def _quotient(self, measure: Measure, dividend: str, divisor: str) -> float | None:
        found = self.of(measure)
        if dividend not in found or divisor not in found:
            return None
        return rounded(statistics.median(found[dividend]) / statistics.median(found[divisor]), 3)
