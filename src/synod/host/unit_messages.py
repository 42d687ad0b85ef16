# SPDX-License-Identifier: LGPL-2.1-or-later
"""Interprets the journal entries that PID 1 writes about units. The IDs are those of sd-messages.h."""

from collections.abc import Mapping
from typing import Any, Final

STARTING: Final = "7d4958e842da4a758f6c1cdc7b36dcc5"
STARTED: Final = "39f53479d3a045ac8e11786248231fbf"
STOPPING: Final = "de5b426a63be47a7b6ac3eaac82e2f6f"
STOPPED: Final = "9d1aaa27d60140bd96365438aad20286"
FAILED: Final = "be02cf6855d2428ba40df7e9d022f03d"
INACTIVE: Final = "7ad2d189f7e94e70a38c781354912448"
"""With success; no job asked for it."""
ENDED: Final = "d9b373ed55a64feb8242e02dbe79a49c"
"""Inactive or failed, with a result."""

_SKIPPED: Final = (" was skipped because ", " skipped, unmet condition ", " skipped, no trigger condition ")
"""The first text is that of systemd 252, and the others are those of 257.13."""


def stamp(entry: Mapping[str, Any]) -> int:
    """Return when an entry was sent, or else when journald received it, in microseconds since 1970."""
    return int(entry.get("_SOURCE_REALTIME_TIMESTAMP") or entry["__REALTIME_TIMESTAMP"])


def is_skipped(entry: Mapping[str, Any]) -> bool:
    """Return whether a start job found its conditions unmet: only the text tells it from a start."""
    return entry["MESSAGE_ID"] == STARTED and any(text in str(entry["MESSAGE"]) for text in _SKIPPED)
