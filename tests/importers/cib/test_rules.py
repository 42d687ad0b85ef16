# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parsing and evaluation of the dates, time spans and rules of a CIB."""

from datetime import UTC, datetime

import pytest

from synod.importers.cib.parse.dates import read_moment, read_msec
from synod.importers.cib.parse.document import parse
from synod.importers.cib.parse.rules import Scope, holds, read_block

NOW = datetime(2026, 12, 17, 20, 30, 0, tzinfo=UTC)
"""A Thursday, of week 51."""
SPEC = '<date_expression operation="date_spec"'


@pytest.mark.parametrize(
    ("text", "msec"),
    [
        ("30", 30_000),
        ("30s", 30_000),
        ("2min", 120_000),
        ("1h", 3_600_000),
        ("10ms", 10),
        ("PT1M30S", 90_000),
        ("P30S", 30_000),
        ("P1DT1H", 90_000_000),
        ("", 0),
        ("soon", 0),
        ("5 parsecs", 0),
    ],
)
def test_spans(text: str, msec: int) -> None:
    assert read_msec(text) == msec


@pytest.mark.parametrize(
    "text",
    [
        "2026-12-17 20:30:00Z",
        "20261217T203000Z",
        "2026-351 20:30Z",
        "2026-W51-4 20:30:00",
        "1797539400",
        "2026-12-17T22:30:00+02:00",
        "2026-12-17 15:30:00 -05:00",
        "2026-12-17 20:30:00.5",
    ],
)
def test_moments(text: str) -> None:
    assert read_moment(text) == NOW


@pytest.mark.parametrize("text", ["", "soon", "2026-13-01", "2026-02-30", "2026-12-17 noon", "9" * 400, "²"])
def test_no_moments(text: str) -> None:
    assert read_moment(text) is None


@pytest.mark.parametrize(
    ("inside", "is_true"),
    [
        ("", True),
        ('<expression attribute="site" operation="eq" value="A"/>', True),
        ('<expression attribute="site" operation="ne" value="a"/>', False),
        ('<expression attribute="none" operation="eq" value="a"/>', False),
        ('<expression attribute="none" operation="ne" value="a"/>', True),
        ('<expression attribute="none" operation="not_defined"/>', True),
        ('<expression attribute="disks" operation="gt" value="9"/>', True),
        ('<expression attribute="disks" operation="gt" value="9" type="string"/>', False),
        ('<expression attribute="kernel" operation="lt" value="6.12" type="version"/>', True),
        ('<date_expression operation="gt" start="2026-12-17"/>', True),
        ('<date_expression operation="lt" end="2026-12-17"/>', False),
        ('<date_expression start="2026-12-01"><duration months="1"/></date_expression>', True),
        (f'{SPEC}><date_spec hours="9-16" weekdays="1-5"/></date_expression>', False),
        (f'{SPEC}><date_spec weekdays="1-5" months="12"/></date_expression>', True),
    ],
)
def test_rules(inside: str, is_true: bool) -> None:
    scope = Scope(now=NOW, node={"site": "a", "disks": "10", "kernel": "6.9"})
    assert holds(parse(f"<rule>{inside}</rule>".encode()), scope) is is_true


def test_blocks_count_by_score_and_rule() -> None:
    parent = parse(b"""<p>
        <m id="1"><nvpair name="a" value="low"/><nvpair name="b" value="low"/></m>
        <m id="2" score="5"><nvpair name="a" value="high"/></m>
        <m id="3" score="9"><rule boolean-op="or"><date_expression operation="lt" end="2020-01-01"/></rule>
        <nvpair name="a" value="past"/></m></p>""")
    assert read_block(parent, "m", Scope(now=NOW), {}) == {"a": "high", "b": "low"}
