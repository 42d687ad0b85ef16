# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adds and parses scores, with Pacemaker's arithmetic."""

import re

from synod.model.attributes import INFINITY

_NUMBER = re.compile(r"\s*([+-]?\d{1,18})", re.ASCII)


def add(one: int, other: int) -> int:
    """Add two scores: sums saturate, and -INFINITY beats INFINITY."""
    if one <= -INFINITY or other <= -INFINITY:
        return -INFINITY
    total = one + other
    if one >= INFINITY or other >= INFINITY or total > INFINITY:
        return INFINITY
    return total if total > -INFINITY else -INFINITY


def read_integer(text: str | None, default: int = 0) -> int:
    """Parse the integer at the start of a text and ignore the rest; return ``default`` if there is none."""
    found = _NUMBER.match(text or "")
    return int(found[1]) if found else default


def read_score(text: str | None, default: int = 0) -> int:
    """Parse a score and limit it to +/-INFINITY; return ``default`` for a text without a number."""
    if text in ("INFINITY", "+INFINITY"):
        return INFINITY
    if text == "-INFINITY":
        return -INFINITY
    return max(-INFINITY, min(INFINITY, read_integer(text, default)))
