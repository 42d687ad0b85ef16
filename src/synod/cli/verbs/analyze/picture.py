# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws a timeline as SVG: the phases, and below them the units of each node. Pure."""

import textwrap
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from synod.base.usec import USEC_PER_SEC
from synod.cli.common.output import clean
from synod.cli.common.times import format_time
from synod.cli.verbs.analyze import svg
from synod.cli.verbs.analyze.spans import Span, State
from synod.cli.verbs.analyze.timeline import Timeline, format_duration, summary, title

# Sizes in pixels.
_MARGIN: Final = 20
_CHART: Final = 760
_OVERHANG: Final = 24
"""The room on both sides of the period, for the states before and after it."""
_DURATIONS_WIDTH: Final = 210
_ROW: Final = 22
_FONT: Final = 12
_BOLD: Final = 14
"""The font size with which to estimate the width of bold text."""
_TITLE: Final = 18
_TICKS_MAX: Final = 11
_STYLE: Final = """
text { font-family: sans-serif; font-size: 12px; fill: #1f2933 } .bold, .title { font-weight: bold }
.title { font-size: 16px } .quiet, .axis { fill: #52606d } .axis { text-anchor: middle }
.warning { fill: #b42318 } .page { fill: #fff } .band { fill: #eef1f5 } .grid { stroke: #dde2e8 }
.boundary { stroke: #7b8794; stroke-dasharray: 2 3 } .chain { stroke: #1f2933; stroke-width: 1.5 }
.phase { fill: #52606d } .waiting { fill: #b7d3f0 } .starting { fill: #2563a8 } .active { fill: #8fd0a8 }
.stopping { fill: #e8912d } .failed { fill: #d92d20 } .unknown { fill: #c3cad2 }
"""


def render(timeline: Timeline) -> str:
    """Return an SVG document in ASCII."""
    page = _Page(timeline)
    page.draw_heading()
    page.draw_chart()
    page.draw_notes()
    elements = [svg.rect(0, 0, page.width, page.y, "page"), *page.back, *page.front]
    document = svg.document(page.width, page.y, clean(title(timeline)), _STYLE, elements)
    return document.encode("ascii", "xmlcharrefreplace").decode()


class _Page:
    """Collects elements from the top down. ``y`` is the top of the next row."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        names = [name for span in timeline.spans for name in (span.unit, span.node)]
        self._left = 2 * _MARGIN + max(svg.width(name, _BOLD) for name in ("Phases", *names)) + _OVERHANG
        self._right = self._left + _CHART + _OVERHANG
        self._rows: dict[tuple[str, str], float] = {}
        self.width, self.y = self._right + _DURATIONS_WIDTH + _MARGIN, float(_MARGIN)
        self.back: list[str] = []
        self.front: list[str] = []

    def _x(self, time: int) -> float:
        begin, end = self._timeline.begin, self._timeline.end
        return self._left + _CHART * ((time - begin) / (end - begin) if end > begin else 1)

    def _text(self, x: float, words: str, kind: str = "plain") -> None:
        self.front.append(svg.text(x, self.y + 15, clean(words), kind))

    def _bar(self, left: float, right: float, kind: str, tip: str = "") -> None:
        self.front.append(svg.rect(left, self.y + 4, max(right - left, 1), _ROW - 8, kind, clean(tip)))

    def _paragraph(self, words: str, kind: str, size: int = _FONT) -> None:
        for line in textwrap.wrap(words, int((self.width - 2 * _MARGIN) / svg.width("x", size))):
            self._text(_MARGIN, line, kind)
            self.y += _ROW

    def _row(self, name: str, remark: str, kind: str = "plain") -> None:
        self._text(_MARGIN + 14, name, kind)
        self._text(self._right + 10, remark, "quiet")
        self.y += _ROW

    def _section(self, name: str, remark: str = "") -> None:
        self.back.append(svg.rect(_MARGIN, self.y, self.width - 2 * _MARGIN, _ROW, "band"))
        self._text(_MARGIN + 4, name, "bold")
        self._text(self._right + 10, remark, "quiet")
        self.y += _ROW

    def draw_heading(self) -> None:
        self._paragraph(title(self._timeline), "title", _TITLE)
        self._paragraph(f"From {format_time(self._timeline.begin)}: {summary(self._timeline)}", "plain")
        self.y += _ROW / 2

    def draw_chart(self) -> None:
        timeline = self._timeline
        seconds = svg.ticks((timeline.end - timeline.begin) / USEC_PER_SEC, _TICKS_MAX)
        grid = {self._x(timeline.begin + round(one * USEC_PER_SEC)): f"{one:g}s" for one in seconds}
        for x, label in grid.items():
            self._text(x, label, "axis")
        top = self.y = self.y + _ROW
        self._section("Phases")
        for phase in timeline.phases:
            self._bar(self._x(phase.begin), self._x(phase.end), "phase", phase.name)
            self._row(phase.name, format_duration(phase.end - phase.begin))
        nodes: dict[str, dict[str, list[Span]]] = {}
        for span in sorted(timeline.spans, key=lambda one: (one.begin, one.end)):
            nodes.setdefault(span.node, {}).setdefault(span.unit, []).append(span)
        for node, units in nodes.items():
            self._section(node, self._describe_clock(node))
            for spans in units.values():
                self._draw_instance(spans)
        self.back += [svg.line(x, top, x, self.y, "grid") for x in grid]
        ends = [self._x(phase.end) for phase in timeline.phases]
        self.back += [svg.line(x, top, x, self.y, "boundary") for x in ends]
        for later, earlier in pairwise(timeline.chain):
            source, target = (self._rows.get((one.unit, one.node)) for one in (earlier, later))
            if source and target:
                line = svg.line(self._x(earlier.end), source, self._x(later.begin), target, "chain")
                self.front.append(line)

    def _describe_clock(self, node: str) -> str:
        clock = self._timeline.clocks.get(node)
        if clock is None:
            return "no journal"
        offset = f"{'+' if clock.offset_usec > 0 else ''}{format_duration(clock.offset_usec)}"
        return f"clock {offset} ± {format_duration(max(clock.error_usec, 1000))}" if clock.error_usec else ""

    def _draw_instance(self, spans: Sequence[Span]) -> None:
        timeline, key = self._timeline, (spans[0].unit, spans[0].node)
        for span in spans:
            left, right = self._x(span.begin), self._x(span.end)
            left -= _OVERHANG if span.begin == timeline.begin and span.state is State.ACTIVE else 0
            right += _OVERHANG if span.end == timeline.end and span is spans[-1] else 0
            tip = f"{span.unit} on {span.node}: {span.state}, {format_duration(span.end - span.begin)}"
            self._bar(left, right, span.state, tip)
        totals = {
            verb: sum(span.end - span.begin for span in spans if span.state is state)
            for verb, state in (("stop", State.STOPPING), ("start", State.STARTING))
        }
        self._rows[key] = self.y + _ROW / 2
        is_critical = any((one.unit, one.node) == key for one in timeline.chain)
        remark = ", ".join(f"{verb} {format_duration(usec)}" for verb, usec in totals.items() if usec)
        self._row(key[0], remark, "bold" if is_critical else "plain")

    def draw_notes(self) -> None:
        x, self.y = float(_MARGIN), self.y + _ROW / 2
        for state in State:
            if state is not State.INACTIVE:
                self._bar(x, x + 20, state)
                self._text(x + 26, state, "quiet")
                x += 46 + svg.width(state, _FONT)
        self._text(x, "Bold units form the critical chain.", "quiet")
        self.y += _ROW
        for warning in self._timeline.warnings:
            self._paragraph(warning, "warning")
        self.y += _MARGIN
