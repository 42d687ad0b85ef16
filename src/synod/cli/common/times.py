# SPDX-License-Identifier: LGPL-2.1-or-later
"""Points in time on the command line and in the output, as microseconds since 1970 (synod-history(7))."""

import re
import time
from datetime import datetime, timedelta, timezone
from typing import Final

import click

from synod.api.dates import local_time
from synod.base.errors import UsageError
from synod.base.usec import USEC_PER_SEC, parse_span
from synod.cli.common.options import Command

_RELATIVE: Final = re.compile(r"-(.+)|(.+) ago")
_OF_DAY: Final = re.compile(r"(today|yesterday|) ?(\d\d:\d\d.*|)")
_MILLISECONDS: Final = re.compile(r":\d\d\.\d{3}(?!\d)")
_SECONDS: Final = re.compile(r"@\d{1,11}|\d{9,11}", re.ASCII)


def parse_time(text: str) -> int:
    """Parse a date and time, local unless it has a zone, or a time relative to now. Raises UsageError."""
    try:
        return max(_parse(text.strip()), 1)
    except (ValueError, OverflowError, OSError):
        raise UsageError(
            f"'{text:.80}' is not a time; write for example '2026-12-18 15:04', 'yesterday 22:00' or -15min"
        ) from None


def _parse(text: str) -> int:
    if text == "now":
        return time.time_ns() // 1000
    if relative := _RELATIVE.fullmatch(text):
        return time.time_ns() // 1000 - parse_span(relative[1] or relative[2])
    if _SECONDS.fullmatch(text):
        return int(text.removeprefix("@")) * USEC_PER_SEC
    text, zone = _split_zone(text)
    if text and (day := _OF_DAY.fullmatch(text)):
        text = f"{datetime.now(zone) - timedelta(days=day[1] == 'yesterday'):%F} {day[2] or '00:00'}"
    moment = datetime.fromisoformat(text)
    return round(moment.replace(tzinfo=moment.tzinfo or zone).timestamp() * USEC_PER_SEC)


def _split_zone(text: str) -> tuple[str, timezone | None]:
    """Take UTC, or a name of the local zone, off the end. The name decides an hour that occurs twice."""
    west = {time.tzname[1]: time.altzone, time.tzname[0]: time.timezone, "UTC": 0}
    rest, _, name = text.rpartition(" ")
    return (rest, timezone(timedelta(seconds=-west[name]))) if name in west else (text, None)


def parse_period(since: str | None, until: str | None) -> tuple[int, int]:
    """Parse the values of ``period_options``; a missing one is 0. Raises UsageError."""
    begin, end = (0 if text is None else parse_time(text) for text in (since, until))
    # A full date may be in the future, because it can come from a node whose clock is ahead.
    if (day := _OF_DAY.fullmatch(since or "")) and begin > parse_time("now"):
        raise UsageError(f"--since {format_time(begin)} is in the future; try 'yesterday {day[2]}'")
    if _MILLISECONDS.search(until or ""):
        end += 999  # includes the event whose time format_time() has rounded down
    if 0 < end < begin:
        raise UsageError(f"--until {format_time(end)} is before --since {format_time(begin)}; exchange them")
    return begin, end


def period_options(command: Command) -> Command:
    """Add --since and --until to a command."""
    command = click.option("--until", metavar="TIME", help="Leave out what happened after this time.")(
        command
    )
    return click.option("--since", metavar="TIME", help="Leave out what happened before this time.")(command)


def format_time(usec: int) -> str:
    """Format a local time as one word, with milliseconds and the offset (RFC 3339), for parse_time()."""
    try:
        return local_time(usec).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    except ValueError:  # the number comes from another node
        return str(usec)
