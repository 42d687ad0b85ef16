# SPDX-License-Identifier: LGPL-2.1-or-later
"""Counts refusals, and limits how many of them are logged, because the refused party chooses their rate."""

from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec

INTERVAL_USEC: Final = Usec(60 * USEC_PER_SEC)
"""The limits apply to each interval of this length, so a refusal that persists is logged again."""
LINES_MAX: Final = 20
"""The most lines in an interval."""
SOURCE_LINES_MAX: Final = 5
"""The most lines about one source in an interval, so that a single source cannot hide the others."""


class Refusals:
    """The refusals of one kind."""

    def __init__(self) -> None:
        self.count = 0
        """The number of refusals, logged or not."""
        self._interval_end = Usec(0)
        self._lines: dict[str, int] = {}
        self._omitted = 0

    def note(self, source: str, text: str, now: Usec) -> str:
        """Count a refusal, and return the line to log, or "" if a limit is reached.

        ``source`` is an address or a node name, and ``now`` is monotonic. The line is ``text`` without
        control characters, followed by the number of refusals that were omitted since the previous line.
        """
        self.count += 1
        if now >= self._interval_end:
            self._interval_end, self._lines = Usec(now + INTERVAL_USEC), {}
        if self._lines.get(source, 0) >= SOURCE_LINES_MAX or sum(self._lines.values()) >= LINES_MAX:
            self._omitted += 1
            return ""
        self._lines[source] = self._lines.get(source, 0) + 1
        omitted, self._omitted = self._omitted, 0
        line = "".join(character if character.isprintable() else "?" for character in text)
        return f"{line} ({omitted} earlier refusals were not logged)" if omitted else line
