# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws a recording as one SVG: the whole run on top, then each scenario on its own time scale.

Each node has a lane with its commands, the states of its units, and the times when it was off. The last lane
shows which requests of the outside client were answered. Yellow marks the gap between ordered events.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from demo.record import OUTSIDE, Change, Gap, Mark, Moment, Recording, Scenario
from demo.timeline import bars, lanes
from demo.timeline.bars import Window
from demo.timeline.lanes import Segment, Span
from demo.timeline.palette import DEFINITIONS, FONT, LEFT, LINE, MARGIN, RIGHT, STYLE, WIDTH, legend
from synod.cli.verbs.analyze import svg

_PAD: Final = 4.0
_TICKS_MAX: Final = 12
_DOT: Final = 2.2
_SMALL_DOT: Final = 1.3
_CAPTION: Final = 52.0
_COLUMN: Final = (WIDTH - 80) / 2
_TITLE: Final = "Synod: systemd dependencies across three nodes"
_GUIDE: Final = (
    "The first chart shows the whole run of make demo; the others enlarge its numbered "
    "scenarios. Each node has a lane. The client lane shows HTTP requests to web."
)
_OVERVIEW_GUIDE: Final = "Each node has a lane. The client lane shows HTTP requests to web."


def render(recording: Recording, *, is_overview: bool = False) -> str:
    """Return a recording as an SVG document. An overview lists the scenarios instead of drawing them."""
    begin = min((scenario.begin for scenario in recording.scenarios), default=0)
    end = max((scenario.end for scenario in recording.scenarios), default=begin)
    last = max((_window_of(recording, scenario).end for scenario in recording.scenarios), default=end)
    canvas = _Canvas(
        recording=recording,
        states=lanes.segments(recording.moments, last, recording.marks),
        outages=lanes.outages(recording.marks, last),
    )
    page = [
        svg.text(MARGIN, 36, _TITLE, "title"),
        svg.text(MARGIN, 56, recording.subtitle, "quiet"),
        svg.text(MARGIN, 56 + LINE, _OVERVIEW_GUIDE if is_overview else _GUIDE, "quiet"),
    ]
    elements, y = legend(MARGIN, 80 + LINE)
    page += elements
    elements, y = canvas.overview(begin, max(end, begin + 1), y + 34)
    page += elements
    for scenario in recording.scenarios:
        if is_overview:
            y += 24
            elements = _heading(scenario, y)
        else:
            elements, y = canvas.scenario(scenario, y + 34)
        page += elements
    height = y + 20
    inside = [DEFINITIONS, svg.rect(0, 0, WIDTH, height, "page"), *page]
    return svg.document(WIDTH, height, _TITLE, STYLE, inside)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Canvas:
    """A recording, and what is derived from it once."""

    recording: Recording
    states: Sequence[Segment]
    outages: Sequence[Span]

    def overview(self, begin: int, end: int, y: float) -> tuple[list[str], float]:
        window = Window(begin=begin, end=end)
        elements, bottom = self._panel(window, None, begin, y + 16)
        free = 0.0
        for scenario in self.recording.scenarios:
            x = window.x(scenario.begin)
            free = max(free, x) + 20
            elements += [svg.line(x, y + 10, x, bottom, "edge"), *_number(free - 11, y + 3, scenario.number)]
        return elements, bottom + 18

    def scenario(self, scenario: Scenario, y: float) -> tuple[list[str], float]:
        window = _window_of(self.recording, scenario)
        elements = _heading(scenario, y)
        verdicts, y = _captions(scenario, y + 24)
        distances, y = _distances(window, scenario.gaps, y - 6)
        origin = _origin_of(self.recording, scenario)
        drawn, bottom = self._panel(window, scenario, origin, y)
        return [*elements, *verdicts, *distances, *drawn], bottom + 18

    def _panel(
        self, window: Window, scenario: Scenario | None, origin: int, y: float
    ) -> tuple[list[str], float]:
        """Draw all lanes, over a grid whose zero is at ``origin``; only a scenario has labels."""
        back, front, upper = [], [], y
        for number, node in enumerate((*self.recording.nodes, OUTSIDE)):
            top = y
            drawn, behind, y = (
                self._client(window, scenario, top)
                if node == OUTSIDE
                else self._node(window, scenario, node, top)
            )
            name = "client" if node == OUTSIDE else node
            back += [
                svg.rect(LEFT, top, RIGHT - LEFT, y - top, "lane" if number % 2 else "band"),
                svg.text(LEFT - 10, (top + y) / 2 + 4, name, "right"),
                *behind,
            ]
            front += drawn
        gaps = scenario.gaps if scenario is not None else []
        return [*back, *_grid(window, origin, upper, y), *_evidence(window, gaps, upper, y), *front], y

    def _node(
        self, window: Window, scenario: Scenario | None, node: str, top: float
    ) -> tuple[list[str], list[str], float]:
        """Draw a node's lane: what is in it, what is behind that, and where it ends."""
        marks = [mark for mark in self.recording.marks if mark.node == node and window.has(mark.usec)]
        moments = [
            moment for moment in self.recording.moments if moment.node == node and window.has(moment.usec)
        ]
        labels = (
            []
            if scenario is None
            else [
                *bars.changes(window, marks),
                *bars.commands(window, [command for command in scenario.commands if command.node == node]),
                *bars.skips(window, moments, self.recording.labels),
            ]
        )
        words = bars.stack(labels, top + _PAD)
        states = [
            segment for segment in lanes.clip(self.states, window.begin, window.end) if segment.node == node
        ]
        off = [span for span in lanes.clip(self.outages, window.begin, window.end) if span.node == node]
        drawn, bottom = bars.units(window, states, self.recording.labels, words.bottom)
        if off or not (labels or states):
            bottom = max(bottom, words.bottom + bars.UNIT)
        bottom += _PAD
        off_bars = bars.outages(window, off, words.bottom, bottom)
        return [*drawn, *words.draw()], [*off_bars, *words.ticks(bottom)], bottom

    def _client(
        self, window: Window, scenario: Scenario | None, top: float
    ) -> tuple[list[str], list[str], float]:
        """Draw the lane of the client outside, likewise."""
        missed = [
            silence
            for silence in self.recording.silences
            if silence.begin < window.end and silence.end > window.begin
        ]
        labels = (
            []
            if scenario is None
            else [
                *bars.silences(window, missed),
                *bars.commands(
                    window, [command for command in scenario.commands if command.node == OUTSIDE]
                ),
            ]
        )
        words = bars.stack(labels, top + _PAD)
        requests = bars.requests(
            window,
            self.recording.requests,
            missed,
            words.bottom + bars.UNIT / 2,
            _DOT if scenario is not None else _SMALL_DOT,
        )
        return [*words.draw(), *requests], [], words.bottom + bars.UNIT + _PAD


def _happenings(recording: Recording, scenario: Scenario) -> list[tuple[int, int]]:
    """Begin and end of all that happened in a scenario."""
    found = [(command.begin, command.end) for command in scenario.commands]
    found += [
        (silence.begin, silence.end)
        for silence in recording.silences
        if scenario.begin <= silence.end <= scenario.end
    ]
    events: list[Moment | Mark] = [*recording.moments, *recording.marks]
    return found + [
        (event.usec, event.usec) for event in events if scenario.begin <= event.usec <= scenario.end
    ]


def _window_of(recording: Recording, scenario: Scenario) -> Window:
    """From just before the first thing that happened to just after the last."""
    found = _happenings(recording, scenario)
    begin = min((begin for begin, _ in found), default=scenario.begin)
    end = max((end for _, end in found), default=scenario.end)
    margin = max((end - begin) // 40, 1000)
    return Window(begin=begin - margin, end=end + margin)


def _origin_of(recording: Recording, scenario: Scenario) -> int:
    """The first thing that somebody did: typed a command, or switched a node off or on."""
    inputs = [command.begin for command in scenario.commands]
    inputs += [
        mark.usec
        for mark in recording.marks
        if scenario.begin <= mark.usec <= scenario.end
        and mark.change in (Change.POWER_LOST, Change.POWER_BACK)
    ]
    return min(inputs, default=scenario.begin)


def _captions(scenario: Scenario, y: float) -> tuple[list[str], float]:
    """Return the verdicts in two columns, read like lines; one that is too long has a line of its own."""
    verdicts = [(f"✓ {text}", "kept") for text in scenario.kept]
    verdicts += [(f"✗ {text}", "broken") for text in scenario.broken]
    elements, column = [], 0
    for words, kind in verdicts:
        is_long = svg.width(words, FONT) > _COLUMN - 10
        if is_long and column:
            column, y = 0, y + LINE
        elements.append(svg.text(_CAPTION + column * _COLUMN, y, words, kind))
        column = 0 if is_long else 1 - column
        y += LINE if column == 0 else 0
    return elements, y + (LINE if column else 0)


def _distances(window: Window, gaps: Sequence[Gap], y: float) -> tuple[list[str], float]:
    """Return how far apart the two sides of each evidence are, above the panel, and where that begins."""
    words = [f"{gap.usec / 1000:.1f} ms" for gap in gaps]
    middles = [(window.x(gap.first.usec) + window.x(gap.then.usec)) / 2 for gap in gaps]
    halves = [svg.width(word, FONT) / 2 + 3 for word in words]
    middles = [min(max(x, LEFT + half), RIGHT - half) for x, half in zip(middles, halves, strict=True)]
    chosen = lanes.rows(
        [lanes.Box(left=x - half, right=x + half) for x, half in zip(middles, halves, strict=True)]
    )
    top = y + (max(chosen, default=-1) + 1) * (LINE - 2)
    return [
        svg.text(x, top - 4 - row * (LINE - 2), word, "middle")
        for x, word, row in zip(middles, words, chosen, strict=True)
    ], top


def _evidence(window: Window, gaps: Sequence[Gap], top: float, bottom: float) -> list[str]:
    elements = []
    for gap in gaps:
        left, right = sorted((window.x(gap.first.usec), window.x(gap.then.usec)))
        elements += [
            svg.rect(left, top, max(right - left, 1.5), bottom - top, "gap", gap.text),
            svg.line(left, top, left, bottom, "edge"),
            svg.line(right, top, right, bottom, "edge"),
        ]
    return elements


def _grid(window: Window, origin: int, top: float, bottom: float) -> list[str]:
    elements = []
    for seconds in svg.ticks((window.end - origin) / 1e6, _TICKS_MAX):
        x = window.x(origin + round(seconds * 1e6))
        elements += [
            svg.line(x, top, x, bottom + 3, "grid"),
            svg.text(x, bottom + 15, f"{seconds:g} s", "axis"),
        ]
    return elements


def _heading(scenario: Scenario, y: float) -> list[str]:
    return [*_number(34, y, scenario.number), svg.text(_CAPTION, y + 5, scenario.title, "heading")]


def _number(x: float, y: float, number: int) -> list[str]:
    return [svg.circle(x, y, 9, "disc"), svg.text(x, y + 4, str(number), "number")]
