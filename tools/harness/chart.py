# SPDX-License-Identifier: LGPL-2.1-or-later
"""Draws runs: a row for each measure and system, a dot for each run, a stroke for the median.

Each measure has a scale of its own, from nothing to its largest value. Pure.
"""

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from demo.timeline import svg

_LABEL: Final = 120.0
"""Room for what stands on the right of a scale."""
_SCALE: Final = 410.0
_TOP: Final = 78.0
_ROW: Final = 20.0
_SPACE: Final = 12.0
_STYLE: Final = """
text { font: 12px 'DejaVu Sans', 'Segoe UI', Helvetica, Arial, sans-serif; fill: #1f2933 }
.title { font-size: 17px; font-weight: bold } .quiet { fill: #616e7c } .right { text-anchor: end }
.page { fill: #fff } .grid { stroke: #dde2e8 }
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The runs of one system, of which there is at least one."""

    system: str
    values: Sequence[float]
    label: str
    """The median, for people."""


def render(
    title: str,
    subtitle: str,
    groups: Sequence[tuple[str, Sequence[Row]]],
    colours: Mapping[str, str],
    left: float,
) -> str:
    """Return the picture, as a document that stands alone.

    ``groups`` has the rows of each measure under its name; ``colours`` those of each system; ``left`` is the
    room for names.
    """
    right = left + _SCALE
    width, y, drawn = right + _LABEL, _TOP, list[str]()
    for name, rows in groups:
        largest = max((value for row in rows for value in row.values), default=0.0)
        for number, row in enumerate(rows):
            drawn += [svg.text(24, y + 14, name, "name")] if number == 0 else []
            values = (*row.values, statistics.median(row.values))
            places = [left + value / largest * _SCALE for value in values]
            drawn += [svg.line(left, y + 10, right, y + 10, "grid"),
                      svg.text(left - 16, y + 14, row.system, "right"),
                      *(svg.circle(place, y + 10, 4.5, row.system) for place in places[:-1]),
                      svg.rect(places[-1] - 1.5, y + 2, 3, 16, f"{row.system}-median"),
                      svg.text(right + 16, y + 14, row.label, "median")]  # fmt: skip
            y += _ROW
        y += _SPACE if rows else 0
    style = _STYLE + "".join(
        f".{system} {{ fill: {colour}; fill-opacity: .6 }} .{system}-median {{ fill: {colour} }}\n"
        for system, colour in colours.items()
    )
    head = [svg.rect(0, 0, width, y + 8, "page"), svg.text(24, 32, title, "title"),
            svg.text(24, 54, subtitle, "quiet")]  # fmt: skip
    return svg.document(width, y + 8, title, style, [*head, *drawn])
