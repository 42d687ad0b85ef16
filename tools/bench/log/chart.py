# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws the figures. Pure."""

import statistics
from typing import Final

from bench.log.figures import MEASURES, OURS, PEER, Figures, shown
from harness.chart import Row
from harness.chart import render as draw

_TITLE: Final = "The ordered log: Synod's own and etcd on the same machine, in turn"
_SUBTITLE: Final = "Each measure has its own scale, from zero. A dot is one run, the stroke is the median."
_COLOURS: Final = {OURS: "#2563a8", PEER: "#c2620c"}
_LEFT: Final = 450.0


def render(figures: Figures) -> str:
    """Return the picture, as a document that stands alone."""
    groups = [
        (measure.text, [
            Row(system=system, values=values, label=f"{shown(statistics.median(values))} {measure.unit}")
            for system in (OURS, PEER) if (values := figures.of(measure, system))
        ])
        for measure in MEASURES
    ]  # fmt: skip
    return draw(_TITLE, _SUBTITLE, groups, _COLOURS, _LEFT)
