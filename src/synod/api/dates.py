# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dates in messages and tables. They are local and name their zone, as those of systemctl(1) do."""

from datetime import UTC, datetime

from synod.base.usec import USEC_PER_SEC


def local_time(usec: int) -> datetime:
    """Convert microseconds since 1970 to this process's time zone. Raises ValueError after the year 9999."""
    seconds, fraction = divmod(usec, USEC_PER_SEC)
    try:
        return datetime.fromtimestamp(seconds, UTC).replace(microsecond=fraction).astimezone()
    except (OverflowError, OSError) as error:
        raise ValueError(str(error)) from None


def format_date(usec: int) -> str:
    """Format microseconds since 1970 as ``2026-12-18 16:04:00 CET``, which --since and --at accept.

    A value out of range, which another node may have sent, is returned as a number.
    """
    try:
        return f"{local_time(usec):%F %T %Z}"
    except ValueError:
        return str(usec)
