# SPDX-License-Identifier: LGPL-2.1-or-later
"""The history on disk, in SQLite. All methods block, and raise StorageError. Times are µs since 1970.

Nodes copy each other's records. Of two records of the same event the one with the better time is kept, so
the stores converge in any order. No decision depends on a store.
"""

import secrets
import shutil
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, fields, replace
from enum import IntEnum
from functools import cache
from itertools import pairwise
from operator import attrgetter
from pathlib import Path
from typing import Final

from synod.base.errors import StorageError, UnknownVersionError
from synod.base.usec import USEC_PER_SEC
from synod.engine.status.event_history import QUORUM_GRACE_USEC
from synod.model.events.records import EventKind

FORMAT: Final = 1
"""The user_version of the database. Raise it for any change that an older program would misread."""
RECORDS_MAX: Final = 250_000
"""Bounds the size of the file. Further records displace the oldest, regardless of HistorySec=."""
PAGE_RECORDS: Final = 1000
"""The most records in a reply, which bounds the time for which encoding it blocks the agent's loop."""
FREE_BYTES_MIN: Final = 128 << 20
"""With less free space nothing is written, because the log needs the rest."""
CACHE_KIB: Final = 256
"""SQLite's page cache. Each write scans an index, and the heap would keep the default of 2 MB afterwards."""
TIME_MAX: Final = (1 << 63) - 1
LATE_REPORT_USEC: Final = 60 * USEC_PER_SEC
"""A stop that is recorded this soon after the return of the quorum may have happened before it."""
QUORUM_LOSSES_MAX: Final = 50
"""The most losses of the quorum that a query examines. Losses at the same entry count as one."""
ELECTION_SLACK_USEC: Final = USEC_PER_SEC
"""The leader-changed record may be this much later than the first entries of the new leader."""


class Precision(IntEnum):
    """How a record got its time."""

    REPLAY = 0
    """A starting agent has applied an older entry, so the time is only an upper bound."""
    FOLLOWER = 1
    """The time is late if the node was cut off or paused."""
    EXACT = 2
    """The leader has applied the entry, or a node has recorded an event of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """An event with the fields of synod-history(7). ``entry``, ``place`` and ``observer`` identify it."""

    time: int
    entry: int
    place: int
    """The number of the event within its entry; the time for an event that is not in the log."""
    observer: str = ""
    """The node of an event that is not in the log."""
    precision: int
    clock: str
    kind: str
    text: str
    node: str = ""
    unit: str = ""
    ticket: str = ""
    source: str = ""
    reason: str = ""
    cause: str = ""
    requester: str = ""


@dataclass(frozen=True, slots=True)
class Span:
    """The entries after ``after`` up to ``last``, all of whose events were recorded."""

    after: int
    last: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Mark:
    """How far a store has been copied: its random ID, and the serial number of a record in it."""

    store: str = ""
    serial: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """The records after a mark. Only the last page has ``spans``, because only then are they complete."""

    records: tuple[Record, ...]
    mark: Mark
    spans: tuple[Span, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """Selects the last ``lines`` records of a unit or node, or of all, that sort before ``before``."""

    name: str = ""
    since: int = 0
    before: tuple[int, int, int] = (TIME_MAX, 0, 0)
    """A time, an entry and a place."""
    lines: int = PAGE_RECORDS


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """The selected records, the oldest first."""

    records: list[Record]
    kept_since: int
    """The time before which records were deleted or never received; 0 if the beginning is kept."""
    gaps: list[tuple[int, int]]
    """The periods in which events may be missing."""
    is_name_known: bool
    outages: list[tuple[int, int]]
    """The periods in which no node had a quorum, and soon after which a matching stop is recorded."""
    losses: dict[Record, int]
    """For each record of a unit that has ended with its node, the earlier time when that node was lost."""


_NAMES: Final = tuple(field.name for field in fields(Record))
_COLUMNS: Final = ", ".join(_NAMES)
_SCHEMA: Final = f"""
CREATE TABLE records (
    serial INTEGER PRIMARY KEY AUTOINCREMENT, {_COLUMNS}, UNIQUE (entry, place, observer));
CREATE INDEX by_time ON records (time, entry, place);
CREATE INDEX quorum_losses ON records (entry, time) WHERE kind = 'quorum-lost';
CREATE TABLE spans (after, last);
CREATE TABLE marks (peer PRIMARY KEY, store, serial);
CREATE TABLE facts (store, deleted_before, oldest);
"""
# An empty value does not replace a known one: an agent that has restarted may have forgotten a cause.
_MERGE: Final = f"""
INSERT OR REPLACE INTO records ({_COLUMNS})
SELECT {", ".join(f"coalesce(nullif(:{name}, ''), {name}, '')" for name in _NAMES)}
FROM facts LEFT JOIN records ON (entry, place, observer) = (:entry, :place, :observer)
WHERE serial IS NULL OR (precision, -time) < (:precision, -:time)
"""  # noqa: S608 (only constants are formatted)
_SELECT: Final = f"SELECT {_COLUMNS}, serial FROM records "  # noqa: S608
_NAMED: Final = _SELECT + "WHERE ? IN ('', unit, node, source)"
_DAMAGE: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


class Store:
    """The history of one node. It has no connection between calls, so it needs no memory then."""

    def __init__(self, path: Path, records_max: int = RECORDS_MAX) -> None:
        self._path = path
        self._records_max = records_max

    def add(self, records: Sequence[Record], spans: Sequence[Span], oldest: int) -> None:
        """Store this node's records of some spans, and delete all records from before ``oldest``."""
        with self._transaction(needs_space=True) as database:
            known = _spans(database)
            # A replayed entry may be so old that its records were deleted.
            _merge(
                database,
                (
                    one
                    for one in records
                    if one.precision != Precision.REPLAY
                    or not any(span.after < one.entry <= span.last for span in known)
                ),
            )
            _add_spans(database, spans)
            self._prune(database, oldest)

    def changes(self, mark: Mark) -> Changes:
        """Return the next page for a node that copies this store. A mark of another store means "all"."""
        with self._transaction() as database:
            (store,) = database.execute("SELECT store FROM facts").fetchone()
            serial = mark.serial if mark.store == store else 0
            clause = "WHERE serial > ? ORDER BY serial LIMIT ?"
            rows = database.execute(_SELECT + clause, (serial, PAGE_RECORDS)).fetchall()
            return Changes(
                records=tuple(map(_record, rows)),
                mark=Mark(store=store, serial=rows[-1][-1] if rows else serial),
                spans=_kept_spans(database) if len(rows) < PAGE_RECORDS else (),
            )

    def mark(self, peer: str) -> Mark:
        """Return how far a peer's store has been copied."""
        with self._transaction() as database:
            row = database.execute("SELECT store, serial FROM marks WHERE peer = ?", (peer,)).fetchone()
            return Mark(store=row[0], serial=row[1]) if row else Mark()

    def copy(self, peer: str, changes: Changes, oldest: int) -> None:
        """Merge a page of a peer. A time before ``oldest`` replaces none, as that clock may be wrong."""
        with self._transaction(needs_space=True) as database:
            _merge(database, (one for one in changes.records if one.time >= oldest))
            if any(one.time < oldest for one in changes.records):
                skipped = "UPDATE facts SET deleted_before = max(deleted_before, ?), oldest = ?"
                database.execute(skipped, (oldest, oldest))
            _add_spans(database, changes.spans)
            mark = peer, changes.mark.store, changes.mark.serial
            database.execute("INSERT OR REPLACE INTO marks VALUES (?, ?, ?)", mark)

    def find(self, query: Query) -> Found:
        """Answer a query."""
        with self._transaction() as database:
            rows = database.execute(
                f"{_NAMED} AND time >= ? AND (time, entry, place) < (?, ?, ?) "
                "ORDER BY time DESC, entry DESC, place DESC LIMIT ?",
                (query.name, query.since, *query.before, query.lines),
            ).fetchall()
            is_known = bool(rows or database.execute(f"{_NAMED} LIMIT 1", (query.name,)).fetchone())
            (kept_since,) = database.execute("SELECT deleted_before FROM facts").fetchone()
            gaps = [
                _period(database, earlier.last, later.after)
                for earlier, later in pairwise((Span(0, 0), *_spans(database)))
                if earlier.last < later.after
            ]
            records = [_record(row) for row in reversed(rows)]
            # A query for the last few events does not cover the time before them, unless it names a period.
            if len(records) == query.lines < PAGE_RECORDS and not query.since:
                query = replace(query, since=records[0].time)
                gaps = [gap for gap in gaps if query.since < gap[1]]
            return Found(
                records=records,
                is_name_known=is_known,
                outages=_outages(database, query),
                losses=_losses(database, records),
                kept_since=kept_since,
                gaps=[gap for gap in gaps if gap[0] or not kept_since],
            )

    def _prune(self, database: sqlite3.Connection, oldest: int) -> None:
        if database.execute("SELECT oldest > ? FROM facts", (oldest,)).fetchone()[0]:
            # The clock was set back, or HistorySec= was raised. Peers may still have the deleted records.
            kept = _kept_spans(database)
            database.execute("DELETE FROM marks")
            database.execute("DELETE FROM spans")
            _add_spans(database, kept)
            database.execute("UPDATE facts SET deleted_before = 0, oldest = 0")
        limit = oldest
        (count,) = database.execute("SELECT count(*) FROM records").fetchone()
        if count > self._records_max:
            first_kept = "SELECT time FROM records ORDER BY time LIMIT 1 OFFSET ?"
            limit = max(oldest, database.execute(first_kept, (count - self._records_max,)).fetchone()[0])
        if database.execute("DELETE FROM records WHERE time < ?", (limit,)).rowcount:
            database.execute("UPDATE facts SET deleted_before = ?, oldest = ?", (limit, oldest))

    @contextmanager
    def _transaction(self, *, needs_space: bool = False) -> Iterator[sqlite3.Connection]:
        """Open the store. A damaged file is renamed, so that the next call begins a new one."""
        try:
            if needs_space and shutil.disk_usage(self._path.parent).free < FREE_BYTES_MIN:
                raise StorageError(f"less than {FREE_BYTES_MIN >> 20} MiB are free for '{self._path}'")
            try:
                with closing(sqlite3.connect(self._path)) as database, database:
                    database.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
                    if not database.execute("PRAGMA user_version").fetchone()[0]:
                        database.executescript(f"BEGIN; {_SCHEMA} PRAGMA user_version = {FORMAT};")
                        database.execute("INSERT INTO facts VALUES (?, 0, 0)", (secrets.token_hex(8),))
                    yield database
            except sqlite3.DatabaseError as error:
                if getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGE:
                    self._path.replace(self._path.with_suffix(".damaged"))
                raise
        except (sqlite3.Error, OSError, OverflowError) as error:
            raise StorageError(f"cannot use '{self._path}': {error}") from None


def require_known(path: Path) -> None:
    """Raise UnknownVersionError if a database has a later format. Not even its journal is rolled back."""
    uri = f"{path.absolute().as_uri()}?immutable=1&mode=ro"
    with (
        suppress(sqlite3.Error),
        closing(sqlite3.connect(uri, uri=True)) as database,
    ):
        if (found := database.execute("PRAGMA user_version").fetchone()[0]) > FORMAT:
            raise UnknownVersionError(path, f"it has format {found}")


def as_data(record: Record) -> dict[str, str | int]:
    """Return the fields by name."""
    return dict(zip(_NAMES, attrgetter(*_NAMES)(record), strict=True))


def _record(row: sqlite3.Row) -> Record:
    return Record(**dict(zip(_NAMES, row, strict=False)))


def _merge(database: sqlite3.Connection, records: Iterable[Record]) -> None:
    database.executemany(_MERGE, map(as_data, records))


def _spans(database: sqlite3.Connection) -> list[Span]:
    return [Span(*row) for row in database.execute("SELECT after, last FROM spans ORDER BY after")]


def _kept_spans(database: sqlite3.Connection) -> tuple[Span, ...]:
    """Return the spans without the entries whose records were deleted."""
    is_pruned, first = database.execute(
        "SELECT deleted_before, (SELECT coalesce(min(entry), ?) FROM records) FROM facts", (TIME_MAX,)
    ).fetchone()
    floor = first - 1 if is_pruned else 0
    return tuple(Span(max(span.after, floor), span.last) for span in _spans(database) if span.last > floor)


def _add_spans(database: sqlite3.Connection, spans: Sequence[Span]) -> None:
    known, joined = _spans(database), list[Span]()
    for span in sorted((*known, *spans), key=attrgetter("after")):
        if joined and span.after <= joined[-1].last:
            joined[-1] = Span(joined[-1].after, max(joined[-1].last, span.last))
        else:
            joined.append(span)
    if joined != known:
        database.execute("DELETE FROM spans")
        database.executemany("INSERT INTO spans VALUES (?, ?)", map(attrgetter("after", "last"), joined))


def _outages(database: sqlite3.Connection, query: Query) -> list[tuple[int, int]]:
    """Return ``Found.outages``. Each lasts from the first node's loss of the quorum to the next election.

    A node records the loss QUORUM_GRACE_USEC after it has happened.
    """
    losses = database.execute(
        "SELECT min(time), entry FROM records WHERE kind = 'quorum-lost' AND time - ? < ? "
        "GROUP BY entry ORDER BY entry DESC LIMIT ?",
        (QUORUM_GRACE_USEC, query.before[0], QUORUM_LOSSES_MAX),
    )
    begins: dict[int, int] = {}
    for recorded, entry in losses.fetchall():
        # If the log's next event precedes the next election, only a minority was cut off; end is then None.
        (end,) = database.execute(
            "SELECT min(time) FROM records WHERE kind = ? AND time > ? AND time < ? + "
            "(SELECT time FROM records WHERE observer = '' AND entry > ? ORDER BY entry LIMIT 1)",
            (EventKind.LEADER_CHANGED.value, recorded, ELECTION_SLACK_USEC, entry),
        ).fetchone()
        if end is not None:
            begin = recorded - QUORUM_GRACE_USEC
            begins[end] = min(begin, begins.get(end, begin))

    def has_stop(begin: int, end: int) -> bool:
        # A stop within the query's period may be recorded after the end of that period.
        period = max(begin, query.since), end + LATE_REPORT_USEC
        stops = f"{_NAMED} AND kind = ? AND time >= ? AND time < ? LIMIT 1"
        return bool(database.execute(stops, (query.name, EventKind.UNIT_STOPPED.value, *period)).fetchone())

    return sorted((begin, end) for end, begin in begins.items() if has_stop(begin, end))


def _losses(database: sqlite3.Connection, records: Iterable[Record]) -> dict[Record, int]:
    """Return ``Found.losses``. A loss from which the node has returned belongs to an earlier outage."""

    @cache
    def loss_of(node: str, entry: int) -> int:
        last = database.execute(
            "SELECT kind, time FROM records WHERE entry < ? AND node = ? AND kind IN (?, ?) "
            "ORDER BY entry DESC, place DESC LIMIT 1",
            (entry, node, EventKind.NODE_LOST.value, EventKind.NODE_JOINED.value),
        ).fetchone()
        return int(last[1]) if last is not None and last[0] == EventKind.NODE_LOST else TIME_MAX

    ended = (one for one in records if one.kind == EventKind.UNIT_STOPPED and one.reason == "fenced")
    return {one: time for one in ended if (time := loss_of(one.node, one.entry)) < one.time}


def _period(database: sqlite3.Connection, last: int, after: int) -> tuple[int, int]:
    """Return the times of the log's records around the missing entries; 0 or TIME_MAX if there is none."""
    logged = "SELECT time FROM records WHERE observer = '' AND entry"
    begin = database.execute(f"{logged} <= ? ORDER BY entry DESC LIMIT 1", (last,)).fetchone()
    end = database.execute(f"{logged} > ? ORDER BY entry LIMIT 1", (after,)).fetchone()
    return begin[0] if begin else 0, end[0] if end else TIME_MAX
