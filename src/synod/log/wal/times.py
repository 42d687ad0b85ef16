# SPDX-License-Identifier: LGPL-2.1-or-later
"""When the entries of a log came to this node: for people who ask about the past, and for nobody else.

There is no clock in the log, and nothing that is decided depends on this file beside it. So it is written
without a sync, and where that fails only an answer is lost. Each line is about one group of writes: seconds
since 1970, the first entry, the last one. An entry that was written anew was not there before. Where lines
are missing it is not known when their entries came, and that is said.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from synod.base.errors import NoSuchObjectError
from synod.base.ids import Index
from synod.log.protocol.effects import Persist
from synod.log.wal.files import beside


class Line(NamedTuple):
    """One group of writes."""

    moment: float
    first: int
    last: int


def times_of(log: Path) -> Path:
    """Name the file that tells the times of a log."""
    return log.with_name(log.name + ".times")


def note(log: Path, writes: Sequence[Persist], moment: float) -> None:
    """Add what was just written; ``moment`` is in seconds since 1970."""
    entries = [entry.index for write in writes for entry in write.entries]
    if entries:
        with suppress(OSError), times_of(log).open("a") as file:
            file.write(_text(Line(moment, min(entries), entries[-1])))


def forget(log: Path, until: Index, moment: float) -> None:
    """Leave out what a snapshot has taken the place of, but for the time of its own entry."""
    path = times_of(log)
    lines = [line for line in _read(path) if line.last >= until] or [Line(moment, until, until)]
    with suppress(OSError):
        beside(path).write_text("".join(map(_text, lines)))
        beside(path).replace(path)


def entry_at(log: Path, moment: float, end: Index) -> Index:
    """Return the last entry that a log had at a time; ``end`` is the last one that it has now.

    Raises:
        NoSuchObjectError: that is not kept any more, or was never written down.
    """
    lines = _read(times_of(log))
    passed = max((number for number, line in enumerate(lines, 1) if line.moment <= moment), default=0)
    if not passed:
        since = f"only goes back to {show(lines[0].moment)}" if lines else "has no time stamps"
        raise NoSuchObjectError(f"the state at {show(moment)} is not available: the local log {since}")
    before, later = lines[passed - 1], lines[passed:]
    following = min((line.first for line in later), default=end + 1)
    if following > before.last + 1:
        raise NoSuchObjectError(
            f"no time stamps show which entries existed at {show(moment)}; "
            f"specify an entry from {before.last} to {following - 1}, see: synodctl log dump"
        )
    return Index(following - 1)


def moment_of(log: Path, entry: int) -> float | None:
    """Return when an entry came, in seconds since 1970, if that is known."""
    return next((line.moment for line in reversed(_read(times_of(log))) if line.first <= entry <= line.last),
                None)  # fmt: skip


def show(moment: float) -> str:
    """Write a time as people and --at read it."""
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def _text(line: Line) -> str:
    return f"{line.moment:.3f} {line.first} {line.last}\n"


def _read(path: Path) -> list[Line]:
    """Return the lines that are whole: a power cut may leave others."""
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
