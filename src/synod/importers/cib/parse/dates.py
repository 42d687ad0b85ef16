# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the dates and time spans of a CIB: the forms of ISO 8601, and numbers with a unit."""

import re
from datetime import UTC, datetime
from typing import Final

from dateutil.parser import isoparse

_SECONDS = re.compile(r"\d{9,11}", re.ASCII)
_MOMENT = re.compile(r"(\d{4}-?(?:W\d\d-?\d|\d{3}|\d\d-?\d\d))(?:[T ]\s*(\S+)\s*(\S*))?", re.ASCII)
"""A date, then optionally time and zone. CIBs separate them by spaces, which ISO 8601 does not allow."""
_SPAN = re.compile(r"\s*(\d{1,18})(?:\.\d+)?\s*([a-z]*)", re.IGNORECASE | re.ASCII)
_ISO_SPAN = re.compile(r"P(?=\d|T\d)((?:\d{1,9}[YMWD])*)T?((?:\d{1,9}[HMS])*)", re.ASCII)
_ISO_PART = re.compile(r"(\d+)(\w)", re.ASCII)

_MSEC: Final = {
    "ms": 1,
    "msec": 1,
    "us": 0,
    "usec": 0,
    "": 1000,
    "s": 1000,
    "sec": 1000,
    "m": 60_000,
    "min": 60_000,
    "h": 3_600_000,
    "hr": 3_600_000,
}
_DATE_PARTS: Final = {"Y": 365 * 86_400, "M": 30 * 86_400, "W": 7 * 86_400, "D": 86_400}
_TIME_PARTS: Final = {"H": 3600, "M": 60, "S": 1}


def read_moment(text: str) -> datetime | None:
    """Parse seconds since 1970, or a date with optional time and zone (default UTC); None if invalid."""
    text = text.strip()
    if _SECONDS.fullmatch(text):
        return datetime.fromtimestamp(int(text), UTC)
    found = _MOMENT.fullmatch(text)
    if found is None:
        return None
    try:
        moment: datetime = isoparse(f"{found[1]}T{found[2]}{found[3]}" if found[2] else found[1])
    except (ValueError, OverflowError):
        return None
    return moment.replace(microsecond=0, tzinfo=moment.tzinfo or UTC)


def read_msec(text: str | None) -> int:
    """Parse a time span and return milliseconds, or 0 if it is invalid.

    The text is an ISO 8601 duration, or a number with an optional unit that defaults to seconds.
    """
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
