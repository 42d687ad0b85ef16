# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes a node's write-ahead log in a thread, so that the event loop does not wait for the disk.

Writes that arrive during a sync are queued, and the next sync makes them durable together (group commit). A
snapshot may be large, so a second thread writes it, and votes and entries do not wait for it: all nodes
take theirs at about the same entry. When the snapshot is durable, the log is rewritten to begin after it.
The first failure is reported once, and nothing more is written.
"""

import asyncio
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import SimpleQueue
from threading import Lock, Thread

from synod.base.errors import StorageError
from synod.base.ids import Index
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal import snapshots, times
from synod.log.wal.frames import Identity
from synod.log.wal.wal import FILE, Wal, create
from synod.loop.tasks import spawn


def create_log(directory: Path, identity: Identity) -> None:
    """Create the empty log of a new member. Raise StorageError on failure."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    create(directory / FILE, identity)


class LogWriter:
    """Writes in order, one batch at a time."""

    def __init__(
        self,
        directory: Path,
        identity: Identity,
        *,
        persisted: Callable[[int], None],
        saved: Callable[[Index], None],
        failed: Callable[[int, str], None],
    ) -> None:
        """Open the log. This needs a running event loop.

        ``persisted`` is called with the ``seq`` of the last durable write, ``saved`` with the index of a
        durable snapshot, and ``failed`` with the ``seq`` of a failed write and the reason. Raises
        StorageError if the log is missing, damaged, or belongs to another node.
        """
        self._path = directory / FILE
        self._identity = identity
        self._wal, _ = Wal.open(self._path, self._identity)
        self._persisted = persisted
        self._saved = saved
        self._failed = failed
        self._loop = asyncio.get_running_loop()
        self._queue = SimpleQueue[Persist | None]()
        self._snapshots: list[Persist] = []
        self._has_failed = False
        self._saving: asyncio.Task[None] | None = None
        self._lock = Lock()  # the Wal allows only one writer at a time
        self._thread = Thread(target=self._work, name="log", daemon=True)
        self._thread.start()
        self._second_thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="snapshot")

    @property
    def durable(self) -> Durable:
        """The contents of the log. Read this before the first write."""
        return self._wal.durable

    def put(self, effect: Persist) -> None:
        """Queue a write. ``persisted`` or ``failed`` follows, and later ``saved`` if it has a snapshot."""
        self._queue.put(effect)

    def _work(self) -> None:
        """Write the queued items in batches until close() is called. Runs in the writer thread."""
        is_open = True
        while is_open:
            items = [self._queue.get()]
            while not self._queue.empty():
                items.append(self._queue.get())
            writes = [item for item in items if item is not None]
            is_open = len(writes) == len(items)
            if writes:
                self._write(writes)

    def _write(self, writes: list[Persist]) -> None:
        # An unexpected exception ends this thread. Report it, or it would look like a slow disk.
        problem = f"writing '{self._path}' failed with an internal error; the traceback is in the journal"
        try:
            with self._lock:
                self._wal.append(writes)
                times.note(self._path, writes, time.time())
            problem = ""
        except StorageError as error:
            problem = str(error)
        finally:
            if problem:
                self._loop.call_soon_threadsafe(self._fail, writes[-1].seq, problem)
            else:
                self._loop.call_soon_threadsafe(self._written, writes)

    def _written(self, writes: list[Persist]) -> None:
        self._persisted(writes[-1].seq)
        self._save_later([write for write in writes if write.snapshot is not None])

    def _save_later(self, writes: list[Persist]) -> None:
        self._snapshots += writes
        if self._snapshots and self._saving is None:
            self._saving = spawn(self._save())

    async def _save(self) -> None:
        """Write the queued snapshots in turn. The writes that precede each are already durable."""
        while self._snapshots:
            write = self._snapshots.pop(0)
            assert write.snapshot is not None
            try:
                await self._loop.run_in_executor(self._second_thread, self._begin_after, write.snapshot)
            except StorageError as error:
                self._fail(write.seq, str(error))
            else:
                self._saved(write.snapshot.index)
        self._saving = None

    def _begin_after(self, snapshot: Snapshot) -> None:
        snapshots.stage(self._path, self._identity, snapshot)
        with self._lock:
            self._wal.begin_after(snapshot)
            times.forget(self._path, snapshot.index, time.time())

    def _fail(self, seq: int, reason: str) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._failed(seq, reason)

    async def close(self) -> None:
        """Finish the queued writes, then close the log."""
        self._queue.put(None)
        await asyncio.to_thread(self._thread.join)
        # That need not yield if the thread has already ended, but the thread's last report must run.
        await asyncio.sleep(0)
        if self._saving is not None:
            await self._saving
        self._second_thread.shutdown()
        self._wal.close()
