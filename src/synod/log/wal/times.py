# SPDX-License-Identifier: LGPL-2.1-or-later
"""Time stamps of the log's entries on this node, used only to answer queries about the past.

The log contains no times, and no decision depends on this file. So it is not synced, and write errors are
ignored. Each line describes a group of writes: seconds since 1970, the first index and the last index. An
entry that was overwritten counts from its latest write. If lines are missing, a query reports that the time
is unknown.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final, NamedTuple

from synod.api.dates import format_date
from synod.base.errors import NoSuchObjectError
from synod.base.ids import Index
from synod.base.usec import USEC_PER_SEC
from synod.log.protocol.effects import Persist
from synod.log.wal.files import beside

_GROUP_ENTRIES_MAX: Final = 100_000
"""A line with a longer range is damaged."""


class CompactedError(NoSuchObjectError):
    """The requested point is before the beginning of a log."""


class Line(NamedTuple):
    """The time and the index range of a group of writes."""

    moment: float
    first: int
    last: int


@lru_cache(maxsize=8)  # called for each write
def times_of(log: Path) -> Path:
    """Return the path of a log's time stamp file."""
    return log.with_name(log.name + ".times")


def note(log: Path, writes: Sequence[Persist], moment: float) -> None:
    """Record the time of the writes. ``moment`` is in seconds since 1970."""
    entries = [entry.index for write in writes for entry in write.entries]
    if entries:
        with suppress(OSError), times_of(log).open("a") as file:
            file.write(_text(Line(moment, min(entries), entries[-1])))


def forget(log: Path, until: Index, moment: float) -> None:
    """Drop the lines that a snapshot covers, but keep a time for its last entry, ``until``."""
    path = times_of(log)
    lines = [line for line in _read(path) if line.last >= until] or [Line(moment, until, until)]
    with suppress(OSError):
        beside(path).write_text("".join(map(_text, lines)))
        beside(path).replace(path)


def entry_at(log: Path, moment: float, end: Index) -> Index:
    """Return the index of the last entry that the log had at ``moment``.

    ``end`` is the log's current last index. Raises NoSuchObjectError if the time stamps were dropped or
    never written.
    """
    lines = _read(times_of(log))
    passed = max((number for number, line in enumerate(lines, 1) if line.moment <= moment), default=0)
    if not passed:
        since = f"only goes back to {show(lines[0].moment)}" if lines else "has no time stamps"
        error = CompactedError if lines else NoSuchObjectError
        raise error(f"the state at {show(moment)} is not available: the local log {since}")
    before, later = lines[passed - 1], lines[passed:]
    following = min((line.first for line in later), default=end + 1)
    if following > before.last + 1:
        raise NoSuchObjectError(
            f"no time stamps show which entries existed at {show(moment)}; "
            f"specify an entry from {before.last} to {following - 1}, see: synodctl cluster-log dump"
        )
    return Index(following - 1)


def moment_of(log: Path, entry: int) -> float | None:
    """Return when an entry was written, in seconds since 1970, or None if that is unknown."""
    return next(
        (line.moment for line in reversed(_read(times_of(log))) if line.first <= entry <= line.last), None
    )


def moments(log: Path) -> dict[int, float]:
    """Return moment_of() for every entry whose time is known."""
    lines = [line for line in _read(times_of(log)) if line.last - line.first < _GROUP_ENTRIES_MAX]
    return {entry: line.moment for line in lines for entry in range(line.first, line.last + 1)}


def show(moment: float) -> str:
    """Format a time for display, in a form that --at accepts."""
    return format_date(int(moment) * USEC_PER_SEC)


def _text(line: Line) -> str:
    return f"{line.moment:.3f} {line.first} {line.last}\n"


def _read(path: Path) -> list[Line]:
    """Return the valid lines. A power failure may leave incomplete lines, which are skipped."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return []
    lines = []
    for row in text.split("\n")[:-1]:
        with suppress(ValueError):
            moment, first, last = row.split()
            lines.append(Line(float(moment), int(first), int(last)))
    return lines
