# SPDX-License-Identifier: LGPL-2.1-or-later
"""The charts of the benchmarks, drawn with matplotlib. Needs no display."""

import statistics
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import matplotlib as mpl
from matplotlib.figure import Figure

from harness.results import OURS, Comparison

_COLOURS: Final = {
    OURS: "#2563a8",
    "synod_fast": "#2563a8",
    "pacemaker": "#c2620c",
    "etcd": "#c2620c",
    "serf": "#c2620c",
    "booth": "#c2620c",
}
_OTHER_COLOUR: Final = "#6b7785"
_WIDTH_INCHES: Final = 9.0


def dots(comparison: Comparison) -> Figure:
    """Draw one panel per measure and one row per system: a dot for each run, a bar for the median."""
    panels = [(measure, found) for measure in comparison.measures if (found := comparison.of(measure))]
    height = 0.8 + sum(0.6 + 0.22 * len(found) for _, found in panels)
    figure = Figure(figsize=(_WIDTH_INCHES, height), layout="constrained")
    figure.suptitle(f"{comparison.title}\nA dot is one run, the bar is the median.")
    if not panels:
        return figure
    grid = figure.subplots(
        len(panels),
        squeeze=False,
        sharex=comparison.is_logarithmic,
        height_ratios=[len(found) for _, found in panels],
    )
    for (axes,), (measure, found) in zip(grid, panels, strict=True):
        for row, (system, values) in enumerate(found.items()):
            colour, median = _COLOURS.get(system, _OTHER_COLOUR), statistics.median(values)
            axes.scatter(values, [row] * len(values), color=colour, alpha=0.6, label=system, clip_on=False)
            axes.plot([median, median], [row - 0.4, row + 0.4], color=colour, linewidth=2.5)
            axes.text(
                1.02,
                row,
                f"{comparison.show(median)} {measure.unit}",
                va="center",
                transform=axes.get_yaxis_transform(),
            )
        if comparison.is_logarithmic:
            axes.set_xscale("log")
            axes.xaxis.set_major_formatter(f"{{x:g}} {measure.unit}")
        else:
            axes.set_xlim(0, 1.05 * max(map(max, found.values())) or 1)
            axes.xaxis.set_major_formatter(lambda value, _: comparison.show(value))
        axes.set_title(measure.text, loc="left", fontsize="medium")
        axes.set_yticks(range(len(found)), list(found))
        axes.set_ylim(len(found) - 0.5, -0.5)
        axes.grid(axis="x", alpha=0.3)
        axes.spines[["top", "right", "left"]].set_visible(False)
    return figure


def curve(title: str, labels: tuple[str, str], points: Mapping[int, float]) -> Figure:
    """Draw a line through points, given as x -> y; ``labels`` name the two axes."""
    figure = Figure(figsize=(_WIDTH_INCHES, 4), layout="constrained")
    axes = figure.subplots()
    axes.plot(list(points), list(points.values()), marker="o", color=_COLOURS[OURS])
    axes.set(title=title, xlabel=labels[0], ylabel=labels[1], xlim=(0, None), ylim=(0, None))
    axes.grid(alpha=0.3)
    return figure


def curves(title: str, label: str, panels: Mapping[str, Mapping[str, Mapping[int, float]]]) -> Figure:
    """Draw panels in two columns, given as title -> system -> x -> y; ``label`` names the x axis."""
    rows = (len(panels) + 1) // 2
    figure = Figure(figsize=(_WIDTH_INCHES, 0.5 + 2.6 * rows), layout="constrained")
    figure.suptitle(title)
    for number, (text, systems) in enumerate(panels.items(), start=1):
        axes = figure.add_subplot(rows, 2, number)
        for system, points in systems.items():
            axes.plot(
                list(points),
                list(points.values()),
                marker="o",
                label=system,
                clip_on=False,
                color=_COLOURS.get(system, _OTHER_COLOUR),
            )
        axes.set_title(text, loc="left", fontsize="medium")
        axes.set(xlabel=label, xlim=(0, None), ylim=(0, 1.1 * axes.get_ylim()[1]))
        axes.grid(alpha=0.3)
        axes.legend()
    return figure


def save(figure: Figure, path: Path) -> Path:
    """Write a chart in the format of the file's suffix; return the path."""
    with mpl.rc_context({"svg.fonttype": "none"}):  # text stays text: small files that can be searched
        figure.savefig(path)
    return path
