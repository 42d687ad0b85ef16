# SPDX-License-Identifier: LGPL-2.1-or-later
"""The chart is well-formed and shows every run."""

import xml.etree.ElementTree as ET

from bench.failover.figures import CRASH, FENCED, OURS, PEER, Figures
from harness import chart


def dots(figures: Figures) -> list[tuple[str, float]]:
    """Return the system of each dot, and its distance from the left edge as a share of the width."""
    figure = chart.dots(figures)
    figure.draw_without_rendering()
    return [
        (row.get_label(), axes.transData.transform(point)[0] / figure.bbox.width)
        for axes in figure.axes
        for row in axes.collections
        for point in row.get_offsets()
    ]


def test_a_dot_for_each_run_and_the_longer_the_further_right():
    figures = Figures()
    for value in (0.3, 0.6):
        figures.add(FENCED, OURS, value)
    figures.add(CRASH, PEER, 11.0)
    (first, one), (second, two), (third, three) = dots(figures)
    assert (first, second, third) == ("synod", "synod", "pacemaker")
    assert 0 < one < two < three < 1


def test_runs_that_took_the_same_time_can_be_drawn(tmp_path):
    figures = Figures()
    figures.add(CRASH, OURS, 1.0)
    assert len(dots(figures)) == 1
    texts = set(ET.parse(chart.save(chart.dots(figures), tmp_path / "chart.svg")).getroot().itertext())
    assert {CRASH.text, OURS, "1.000 s"} <= texts


def test_without_figures_it_is_empty():
    assert dots(Figures()) == []
