# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dates and spans as CIBs write them: ISO 8601 in its many forms, and numbers with a unit."""

import re
from datetime import UTC, date, datetime, timedelta, timezone
from typing import Final

_SECONDS = re.compile(r"\d{9,11}", re.ASCII)
_DATE = re.compile(r"(\d{4})-?(?:W(\d\d)-?(\d)|(\d{3})(?!\d)|(\d\d)-?(\d\d))", re.ASCII)
_TIME = re.compile(r"(\d\d)(?::?(\d\d))?(?::?(\d\d))?(?:[.,]\d+)?\s*(Z|[+-]\d\d:?\d\d)?", re.ASCII)
_SPAN = re.compile(r"\s*(\d{1,18})(?:\.\d+)?\s*([a-z]*)", re.IGNORECASE | re.ASCII)
_ISO_SPAN = re.compile(r"P(?=\d|T\d)((?:\d{1,9}[YMWD])*)T?((?:\d{1,9}[HMS])*)", re.ASCII)
_ISO_PART = re.compile(r"(\d+)(\w)", re.ASCII)

_MSEC: Final = {
    "ms": 1, "msec": 1, "us": 0, "usec": 0, "": 1000, "s": 1000, "sec": 1000, "m": 60_000, "min": 60_000,
    "h": 3_600_000, "hr": 3_600_000,
}  # fmt: skip
_DATE_PARTS: Final = {"Y": 365 * 86_400, "M": 30 * 86_400, "W": 7 * 86_400, "D": 86_400}
_TIME_PARTS: Final = {"H": 3600, "M": 60, "S": 1}


def read_moment(text: str) -> datetime | None:
    """Read a point in time: seconds since 1970, or a date with or without a time; UTC unless it says so."""
    text = text.strip()
    if _SECONDS.fullmatch(text):
        return datetime.fromtimestamp(int(text), UTC)
    day, _, rest = text.replace("T", " ").partition(" ")
    found = _DATE.fullmatch(day)
    try:
        if found is None:
            return datetime.fromisoformat(text).astimezone(UTC)
        start = _read_day(found)
        clock = _TIME.fullmatch(rest.strip()) if rest.strip() else None
        if clock is None:
            return start
        hours, minutes, seconds = (int(clock[part] or 0) for part in (1, 2, 3))
        return start.replace(tzinfo=_read_zone(clock[4])) + timedelta(
            hours=hours, minutes=minutes, seconds=seconds
        )
    except (ValueError, OverflowError):
        return None


def _read_day(found: re.Match[str]) -> datetime:
    year = int(found[1])
    if found[2]:
        day = date.fromisocalendar(year, int(found[2]), int(found[3]))
    elif found[4]:
        day = date(year, 1, 1) + timedelta(days=int(found[4]) - 1)
    else:
        day = date(year, int(found[5]), int(found[6]))
    return datetime(day.year, day.month, day.day, tzinfo=UTC)


def _read_zone(text: str | None) -> timezone:
    if text in (None, "Z"):
        return UTC
    digits = text[1:].replace(":", "") if text else ""
    offset = timedelta(hours=int(digits[:2]), minutes=int(digits[2:]))
    return timezone(-offset if text and text[0] == "-" else offset)


def read_msec(text: str | None) -> int:
    """Read a time span: a number, of seconds unless it has a unit, or an ISO 8601 duration; else 0."""
    if not text:
        return 0
    iso = _ISO_SPAN.fullmatch(text)
    if iso is not None:
        return sum(
            int(number) * seconds[unit] * 1000
            for part, seconds in ((iso[1], _DATE_PARTS), (iso[2], _TIME_PARTS))
            for number, unit in _ISO_PART.findall(part)
        )
    found = _SPAN.match(text)
    return int(found[1]) * _MSEC.get(found[2].lower(), 0) if found else 0
