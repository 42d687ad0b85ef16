# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws where the units ran, from the time stamps that they wrote."""

from collections.abc import Sequence
from itertools import product
from typing import Final

from matplotlib.figure import Figure

from demo.record import Scenario
from harness.sites.testbed import EXPIRY_SEC, NORTH, ROUND_TRIP_SEC, SOUTH, UNITS, Testbed
from harness.witness import stamps
from synod.base.usec import USEC_PER_SEC

_COLOURS: Final = {NORTH: "#2563a8", SOUTH: "#c2620c"}


def draw(bed: Testbed, scenarios: Sequence[Scenario]) -> Figure:
    """Draw a row for each unit at each site, a bar for each process, and a line for each scenario."""
    figure = Figure(figsize=(10, 3.8), layout="constrained")
    axes = figure.subplots()
    origin, rows = scenarios[0].begin / USEC_PER_SEC, list(product(_COLOURS, UNITS))
    for row, (site, unit) in enumerate(rows):
        copies = [one for one in stamps.copies(bed.cluster.lab, unit) if one.node in bed.nodes[site]]
        bars = [(one.since - origin, one.until - one.since) for one in copies]
        axes.broken_barh(bars, (row - 0.3, 0.6), color=_COLOURS[site], linewidth=0)
    for index, scenario in enumerate(scenarios):
        # Neighbouring labels get different heights, because a scenario may be shorter than its title.
        at, height = scenario.begin / USEC_PER_SEC - origin, -1.9 + 0.5 * (index % 3)
        axes.vlines(at, height, len(rows), color="#6b7785", linewidth=0.8)
        axes.text(
            at,
            height,
            f" {scenario.number} {scenario.title}",
            va="top",
            fontsize="small",
            bbox={"facecolor": "white", "linewidth": 0, "pad": 0},
        )
    axes.set_yticks(range(len(rows)), [f"{site}: {unit}" for site, unit in rows])
    axes.set(xlabel="seconds", ylim=(len(rows) - 0.5, -2), xlim=(-0.5, None))
    axes.set_title(
        f"Where the ticket's units ran (expiry {EXPIRY_SEC} s, round trip {ROUND_TRIP_SEC * 1000:g} ms)",
        loc="left",
    )
    axes.spines[["top", "right", "left"]].set_visible(False)
    return figure
