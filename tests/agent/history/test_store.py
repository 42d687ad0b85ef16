# SPDX-License-Identifier: LGPL-2.1-or-later
"""The history on disk: merging, gaps, retention and damage."""

import _sqlite3
import ctypes
from dataclasses import replace
from itertools import permutations
from pathlib import Path

import pytest

from synod.agent.history.service import PAGES
from synod.agent.history.store import PAGE_RECORDS, Precision, Query, Record, Span, Store
from synod.base.errors import StorageError
from synod.base.usec import USEC_PER_SEC as SEC


def record(entry: int, time: int = 0, precision: int = Precision.FOLLOWER, **more: str) -> Record:
    return Record(
        time=time or entry, entry=entry, place=0, precision=precision, clock="a", kind="k", text="", **more
    )


def filled(path: Path, after: int, last: int, oldest: int = 0, **options: int) -> Store:
    store = Store(path, **options)
    store.add([record(entry) for entry in range(after + 1, last + 1)], [Span(after, last)], oldest)
    return store


def copy(source: Store, target: Store, oldest: int = 0) -> int:
    changes = PAGES.decode(PAGES.encode(source.changes(target.mark("peer"))))
    target.copy("peer", changes, oldest)
    return len(changes.records)


def times(store: Store, **query: object) -> list[int]:
    return [one.time for one in store.find(Query(**query)).records]


def test_the_best_time_wins_in_any_order(tmp_path: Path) -> None:
    store = Store(tmp_path / "a")
    versions = ((5, Precision.REPLAY), (20, Precision.FOLLOWER), (30, Precision.FOLLOWER))
    for entry, order in enumerate(permutations(versions)):
        store.add([record(entry, *version) for version in order], [], 0)
    store.add([record(0, 40, Precision.EXACT)], [], 0)
    assert times(store) == [20] * 5 + [40]


def quorum_loss(path: Path, committed_sec: int) -> Store:
    """Two nodes lose the quorum at entry 5. The election is at 40 s, and the stop of db follows it."""
    events = [
        (10, 5, "a", "quorum-lost", ""),
        (11, 5, "b", "quorum-lost", ""),
        (40, 6, "a", "leader-changed", ""),
        (committed_sec, 6, "", "node-lost", ""),
        (41, 7, "", "unit-stopped", "db"),
        (42, 8, "", "unit-started", "db"),
        (500, 9, "", "unit-stopped", "web"),
    ]
    store = Store(path)
    for seconds, entry, observer, kind, unit in events:
        store.add([replace(record(entry, seconds * SEC, observer=observer, unit=unit), kind=kind)], [], 0)
    return store


@pytest.mark.parametrize(
    ("query", "has_late_stop"),
    [
        (Query(), True),
        (Query(name="db", lines=2), True),
        (Query(since=41 * SEC, lines=1), True),
        (Query(name="db", lines=1), False),
        (Query(name="web"), False),
        (Query(since=42 * SEC), False),
        (Query(since=20 * SEC, before=(30 * SEC, 0, 0)), True),
        (Query(before=(8 * SEC, 0, 0)), True),
        (Query(before=(7 * SEC, 0, 0)), False),
    ],
)
def test_an_outage_is_reported_with_its_stops(tmp_path: Path, query: Query, has_late_stop: bool) -> None:
    assert quorum_loss(tmp_path / "a", 40).find(query).outages == [(7 * SEC, 40 * SEC)] * has_late_stop


def test_an_outage_begins_three_seconds_before_its_record(tmp_path: Path) -> None:
    """With a short lease, that is time enough for the units to stop, however soon the election follows."""
    store = Store(tmp_path / "a")
    store.add([replace(record(5, 40 * SEC - 1, observer="a"), kind="quorum-lost")], [], 0)
    store.add([replace(record(6, 40 * SEC, observer="a"), kind="leader-changed")], [], 0)
    store.add([replace(record(7, 41 * SEC, unit="db"), kind="unit-stopped")], [], 0)
    assert store.find(Query()).outages == [(37 * SEC - 1, 40 * SEC)]


@pytest.mark.parametrize("committed_sec", [8, 20])
def test_a_minority_without_a_quorum_is_no_outage(tmp_path: Path, committed_sec: int) -> None:
    assert quorum_loss(tmp_path / "a", committed_sec).find(Query()).outages == []


def test_a_gap_is_reported_until_the_last_page_of_a_peer_is_copied(tmp_path: Path) -> None:
    last = PAGE_RECORDS + 20
    peer, store = filled(tmp_path / "a", 0, last), filled(tmp_path / "b", 0, 10)
    filled(tmp_path / "b", last - 1, last)
    assert store.find(Query()).gaps == store.find(Query(lines=2)).gaps == [(10, last)]
    assert store.find(Query(lines=1)).gaps == []
    assert (copy(peer, store), bool(store.find(Query()).gaps)) == (PAGE_RECORDS, True)
    assert (copy(peer, store), store.find(Query()).gaps) == (20, [])
    copy(store, peer)
    assert copy(peer, store) == 0
    assert copy(filled(tmp_path / "new", 0, 3), store) == 3, "a mark does not apply to a peer's new store"


def test_deleted_records_are_reported_and_do_not_return(tmp_path: Path) -> None:
    store = filled(tmp_path / "a", 0, 9, oldest=8)
    store.add([record(1, 100, Precision.REPLAY)], [Span(0, 9)], 8)
    copy(filled(tmp_path / "b", 0, 9), store, 8)
    assert (times(store), store.find(Query()).kept_since) == ([8, 9], 8)
    copy(store, new := Store(tmp_path / "c"))
    assert new.find(Query()).gaps == [(0, 8)]


def test_what_a_wrong_clock_has_deleted_is_copied_again(tmp_path: Path) -> None:
    peer, store = filled(tmp_path / "a", 0, 2), Store(tmp_path / "b")
    copy(peer, store)
    for oldest in (100, 0):
        store.add([], [], oldest)
    copy(peer, store)
    assert (times(store), store.find(Query()).kept_since) == ([1, 2], 0)


def test_a_better_time_keeps_a_known_cause(tmp_path: Path) -> None:
    store = Store(tmp_path / "a")
    store.add([record(1, 9, cause="known"), record(1, 8)], [], 0)
    assert store.find(Query()).records == [record(1, 8, cause="known")]


def test_the_number_of_records_is_limited(tmp_path: Path) -> None:
    store = filled(tmp_path / "a", 0, 9, records_max=3)
    assert (times(store), store.find(Query()).kept_since) == ([7, 8, 9], 7)


def test_selection(tmp_path: Path) -> None:
    store = Store(tmp_path / "a")
    store.add([record(1, unit="x"), record(2, node="n"), record(3, source="n"), record(4, 3)], [], 0)
    assert (times(store, name="x"), times(store, name="n"), times(store, lines=1)) == ([1], [2, 3], [3])
    assert times(store, since=2, before=(3, 4, 0)) == [2, 3]
    assert [store.find(Query(name=name, since=9)).is_name_known for name in "ny"] == [True, False]


def test_a_damaged_file_is_kept_and_its_events_are_copied_again(tmp_path: Path) -> None:
    peer, store = filled(tmp_path / "a", 0, 2), Store(tmp_path / "b.db")
    copy(peer, store)
    (tmp_path / "b.db").write_text("not a database" * 100)
    with pytest.raises(StorageError, match=r"b\.db"):
        times(store)
    copy(peer, store)
    assert (times(store), (tmp_path / "b.damaged").exists()) == ([1, 2], True)


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [
        ("node-joined:a node-lost:a node-lost:b", [2]),
        ("node-lost:a node-joined:a node-lost:a", [3]),
        ("node-lost:a node-joined:a node-leaving:a", []),
        ("node-lost:b", []),
    ],
)
def test_an_outage_begins_with_the_loss_of_the_node(
    tmp_path: Path, earlier: str, expected: list[int]
) -> None:
    store = Store(tmp_path / "a")
    for entry, word in enumerate(earlier.split(), 1):
        kind, node = word.split(":")
        store.add([replace(record(entry, node=node), kind=kind)], [], 0)
    store.add([replace(record(9, node="a", unit="db", reason="fenced"), kind="unit-stopped")], [], 0)
    assert list(store.find(Query(name="db", since=9)).losses.values()) == expected


def test_a_write_to_a_long_history_needs_little_memory(tmp_path: Path) -> None:
    store = filled(tmp_path / "a", 0, 40_000)
    sqlite = ctypes.CDLL(getattr(_sqlite3, "__file__", None))
    sqlite.sqlite3_memory_highwater(1)
    before = sqlite.sqlite3_memory_used()
    store.add([record(40_001)], [Span(40_000, 40_001)], 0)
    assert sqlite.sqlite3_memory_highwater(0) - before < 500_000
