# SPDX-License-Identifier: LGPL-2.1-or-later
import pytest

from synod.api.dates import format_date
from synod.api.replies import History
from synod.base.errors import UsageError
from synod.base.usec import parse_span
from synod.cli.common.times import format_time, parse_period, parse_time
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final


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


@pytest.mark.usefixtures("central_europe")
@pytest.mark.parametrize(
    ("text", "seconds", "printed"),
    [
        ("2026-12-18 16:04", 1797606240, "2026-12-18T16:04:00.000+01:00"),
        ("2026-12-18 15:04 UTC", 1797606240, "2026-12-18T16:04:00.000+01:00"),
        ("2026-10-25 02:30 CEST", 1792888200, "2026-10-25T02:30:00.000+02:00"),
        ("2026-10-25 02:30 CET", 1792891800, "2026-10-25T02:30:00.000+01:00"),
    ],
)
def test_times_are_local_and_can_be_read_back(text: str, seconds: int, printed: str) -> None:
    usec = seconds * 1_000_000
    assert (parse_time(text), format_time(usec)) == (usec, printed)
    assert parse_time(printed) == parse_time(format_date(usec)) == usec


@pytest.mark.usefixtures("central_europe")
def test_a_day_begins_at_local_midnight() -> None:
    assert "T00:00:00.000+0" in format_time(parse_time("today"))


@pytest.mark.usefixtures("central_europe")
@pytest.mark.parametrize(
    ("options", "seconds", "printed"),
    [
        ((), 1797606240, "2026-12-18T16:04:00.000+01:00"),
        (("--utc",), 1797609840, "2026-12-18T15:04:00.000Z"),
    ],
)
def test_history_uses_the_zone_in_both_directions(
    agent: ScriptedAgent, synodctl: Synodctl, options: tuple[str, ...], seconds: int, printed: str
) -> None:
    agent.answers(final(data=complete(History, {"events": [{"time": 1797606240_000_000}]})))
    assert synodctl("history", "--since", "2026-12-18 16:04", *options).out.startswith(printed)
    assert agent.heard[0]["params"]["since"] == seconds * 1_000_000
