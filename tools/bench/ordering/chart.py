# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws the figures. Pure."""

import statistics
from typing import Final

from bench.ordering.figures import MEASURES, OURS, PLAIN, SYSTEMS, Figures
from harness.chart import Row
from harness.chart import render as draw

_TITLE: Final = "Dependencies over three nodes, and the same on one with plain systemd"
_SUBTITLE: Final = "Time of systemctl start, each measure on a scale of its own. The stroke is the median."
_COLOURS: Final = {OURS: "#2563a8", PLAIN: "#6b7785"}
_LEFT: Final = 340.0


def render(figures: Figures) -> str:
    """Return the picture, as a document that stands alone."""
    groups = [
        (measure.text, [
            Row(system=system, values=values, label=f"{1000 * statistics.median(values):.0f} ms")
            for system in SYSTEMS if (values := figures.of(measure, system))
        ])
        for measure in MEASURES
    ]  # fmt: skip
    return draw(_TITLE, _SUBTITLE, groups, _COLOURS, _LEFT)
