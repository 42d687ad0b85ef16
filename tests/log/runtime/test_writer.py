# SPDX-License-Identifier: LGPL-2.1-or-later
"""The log's writer thread: the order of writes, group commit, and that a failed write is the last."""

import asyncio
import resource
import time
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from pathlib import Path

import pytest

from synod.base.errors import NoSuchObjectError, StorageError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, HardState
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.runtime.writer import LogWriter, create_log
from synod.log.wal.frames import Identity
from synod.log.wal.times import entry_at
from synod.log.wal.wal import FILE

NODE1 = Identity(cluster="prod", node=NodeName("node1"))


def write(seq: int, size: int = 10, index: int | None = None) -> Persist:
    return Persist(
        seq=seq,
        hard_state=HardState(term=Term(1), vote=NodeName("node1")),
        truncate_from=None,
        entries=(Entry(index=Index(index or seq), term=Term(1), payload=b"x" * size),),
    )


class Outcome:
    """What the writer told."""

    def __init__(self, directory: Path) -> None:
        self.persisted: list[int] = []
        self.news = asyncio.Event()
        self.saved: list[int] = []
        self.failed: list[int] = []
        self.has_saved = asyncio.Event()
        self.has_ended = asyncio.Event()
        self.writer = LogWriter(directory, NODE1, persisted=self.persist, saved=self.save, failed=self.fail)

    def persist(self, seq: int) -> None:
        self.persisted.append(seq)
        self.news.set()

    def save(self, index: int) -> None:
        self.saved.append(index)
        self.has_saved.set()

    async def until(self, seq: int) -> None:
        while self.persisted[-1:] != [seq]:
            self.news.clear()
            await self.news.wait()

    def fail(self, seq: int, reason: str) -> None:
        assert "writing" in reason
        self.failed.append(seq)
        self.has_ended.set()


async def test_what_is_written_is_read_by_the_next(tmp_path: Path) -> None:
    create_log(tmp_path, NODE1)
    outcome = Outcome(tmp_path)
    for seq in range(1, 6):
        outcome.writer.put(write(seq))
    await outcome.writer.close()
    assert outcome.persisted[-1] == 5
    assert len(outcome.persisted) < 5, "writes that wait are made durable together"
    again = Outcome(tmp_path).writer
    assert [entry.index for entry in again.durable.entries] == [1, 2, 3, 4, 5]
    assert again.durable.hard_state == HardState(term=Term(1), vote=NodeName("node1"))
    await again.close()


class QuickExecutor(ThreadPoolExecutor):
    """Each call has ended when it is awaited, as after a preemption of the caller."""

    def submit(self, *arguments):
        wait([future := super().submit(*arguments)])
        return future


async def test_close_reports_the_last_write_however_early_the_thread_ends(tmp_path: Path) -> None:
    asyncio.get_running_loop().set_default_executor(QuickExecutor())
    create_log(tmp_path, NODE1)
    outcome = Outcome(tmp_path)
    outcome.writer.put(write(1))
    await outcome.writer.close()
    assert outcome.persisted == [1]


async def test_writes_overtake_a_snapshot_and_the_log_begins_after_it(tmp_path: Path) -> None:
    begun = time.time() - 1
    create_log(tmp_path, NODE1)
    outcome = Outcome(tmp_path)
    snapshot = Snapshot(
        index=Index(2), term=Term(1), configuration=Configuration(), requests=(), state=b"x" * 5_000_000
    )
    for seq in range(1, 4):
        outcome.writer.put(write(seq))
    outcome.writer.put(Persist(seq=4, hard_state=None, truncate_from=None, entries=(), snapshot=snapshot))
    async with asyncio.timeout(10):
        await outcome.until(4)
        assert not outcome.saved
        outcome.writer.put(write(5, index=4))
        await outcome.until(5)
        assert not outcome.saved, "a write has waited for the snapshot"
        await outcome.has_saved.wait()
    await outcome.writer.close()
    assert entry_at(tmp_path / FILE, time.time(), Index(4)) == 4
    with pytest.raises(NoSuchObjectError):
        entry_at(tmp_path / FILE, begun, Index(4))
    again = Outcome(tmp_path).writer
    assert again.durable.snapshot == snapshot
    assert [entry.index for entry in again.durable.entries] == [3, 4]
    await again.close()


async def test_a_failed_write_is_told_once_and_is_the_last(tmp_path: Path) -> None:
    create_log(tmp_path, NODE1)
    outcome = Outcome(tmp_path)
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (4096, before[1]))
    try:
        outcome.writer.put(write(1, size=100_000))
        async with asyncio.timeout(10):
            await outcome.has_ended.wait()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
    outcome.writer.put(write(2))
    await outcome.writer.close()
    assert (outcome.persisted, outcome.failed) == ([], [1])


def test_an_absent_log_is_refused(tmp_path: Path) -> None:
    with pytest.raises(StorageError):
        Outcome(tmp_path)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
async def test_an_error_of_the_program_is_told_as_well(tmp_path: Path) -> None:
    """Else the node would wait for a write that never comes to its end."""
    create_log(tmp_path / "log", NODE1)
    outcome = Outcome(tmp_path / "log")
    outcome.writer.put(replace(write(1), entries=(None,)))  # type: ignore[arg-type]
    async with asyncio.timeout(5):
        await outcome.has_ended.wait()
    await outcome.writer.close()
    assert outcome.failed == [1]
