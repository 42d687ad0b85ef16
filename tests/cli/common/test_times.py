# SPDX-License-Identifier: LGPL-2.1-or-later
import pytest

from synod.base.errors import UsageError
from synod.base.usec import parse_span
from synod.cli.common.times import format_time, parse_period, parse_time


@pytest.mark.parametrize(
    "text",
    [
        "2026-12-18 15:04",
        "2026-12-18T16:04+01:00",
        "2026-12-18 15:04:00 UTC",
        "2026-12-18T15:04:00.000Z",
        "@1797606240",
    ],
)
def test_absolute_times(text: str) -> None:
    assert format_time(parse_time(text)) == "2026-12-18T15:04:00.000Z"


def test_relative_times() -> None:
    ordered = list(map(parse_time, ("3d ago", "-2d", "yesterday", "yesterday 22:00", "today", "now")))
    assert ordered == sorted(set(ordered))
    assert parse_time("03:15") % parse_span("1d") == parse_span("3h 15min")


@pytest.mark.parametrize("text", ["", "last night", "25:00", "2026-02-30", "-1 parsec", "@", "17"])
def test_other_text_is_refused(text: str) -> None:
    with pytest.raises(UsageError, match="is not a time; write"):
        parse_time(text)


def test_a_period_must_not_end_before_it_begins() -> None:
    with pytest.raises(UsageError, match="exchange them"):
        parse_period("today", "yesterday")


def test_a_later_time_of_today_is_taken_for_a_mistake() -> None:
    with pytest.raises(UsageError, match="is in the future; try 'yesterday 23:59:59"):
        parse_period("23:59:59.999999", "06:00")
    assert parse_period("2999-01-01", None)[0] > parse_time("now")


def test_a_period_includes_the_event_with_the_printed_time() -> None:
    usec = 1798844964962257
    begin, end = parse_period(format_time(usec), format_time(usec))
    assert begin <= usec <= end < begin + 1000
