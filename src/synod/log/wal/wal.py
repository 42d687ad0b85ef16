# SPDX-License-Identifier: LGPL-2.1-or-later
"""The write-ahead log: the file that keeps a node's term, vote and entries.

append() returns only when the writes are on stable storage. After a failure it never writes again: once
fdatasync(2) has reported an error, the kernel may have dropped the dirty pages, and a second call would
succeed without them.

A new file is written and synced before link(2) gives it its final name, so a log always has a header. A
missing file is an error and never an empty log, because a node that has lost its log must not vote.

When a snapshot is durable, the log is rewritten to begin after it, and rename(2) replaces the old file. A
crash in between leaves a log that begins too early, and the next start completes the rewrite. So the two
files always match, and a missing or older snapshot means that data was lost.
"""

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Final

from synod.base.errors import StorageError
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal import archive, files, snapshots
from synod.log.wal.frames import BODY_BYTES_MAX, Identity, encode_frame, encode_header, encode_writes
from synod.log.wal.replay import RejoinRequiredError, Replay, read_log, require_owner
from synod.log.wal.times import times_of

FILE: Final = "wal"
"""The name of the log file in the node's log directory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """The result of opening a log."""

    durable: Durable
    torn_bytes: int
    """The length of a torn last write that was truncated. That write had not been acknowledged."""


def create(path: Path, identity: Identity) -> None:
    """Create an empty log. Raise StorageError if it exists or cannot be made durable."""
    with files.reporting(f"creating '{path}'"):
        if not path.exists():
            # Files left over from an earlier log must not become part of the new log.
            snapshots.snapshot_of(path).unlink(missing_ok=True)
            times_of(path).unlink(missing_ok=True)
            archive.clear(path)
            files.sync_directory(path.parent)
        temporary = files.beside(path)
        os.close(files.create(temporary, [encode_header(identity)]))
        try:
            path.hardlink_to(temporary)
        finally:
            temporary.unlink()
        files.sync_directory(path.parent)


class Wal:
    """An open log, locked against other processes. Any thread may write, but only one at a time."""

    def __init__(self, path: Path, descriptor: int, replay: Replay) -> None:
        """Take ownership of a file that is open, locked and replayed. Callers use open()."""
        self._path = path
        self._descriptor = descriptor
        self._identity = replay.identity
        self._frames = replay.frames
        self._stored = replay.stored
        self._failure: str | None = None

    @classmethod
    def open(cls, path: Path, identity: Identity) -> tuple["Wal", Recovered]:
        """Lock and replay a log.

        Raises LostError if data was lost, and another StorageError if the problem may be temporary.
        """
        with files.reporting(f"opening '{path}'"):
            try:
                descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW)
            except FileNotFoundError:
                raise RejoinRequiredError(f"'{path}' is missing") from None
        try:
            with files.reporting(f"reading '{path}'"):
                _lock(path, descriptor)
                # After a failed sync the page cache may hold data that never reached the disk.
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
                with open(descriptor, "rb", closefd=False) as stream:
                    replay = read_log(path, stream)
                require_owner(path, replay.identity, identity)
                if replay.torn_bytes:
                    os.ftruncate(descriptor, replay.end)
                # The writes and renames of a killed process may not be durable yet.
                os.fsync(descriptor)
                files.sync_directory(path.parent)
        except StorageError:
            os.close(descriptor)
            raise
        wal = cls(path, descriptor, replay)
        try:
            wal._meet_snapshot()
        except StorageError:
            wal.close()
            raise
        return wal, Recovered(durable=replay.stored.durable, torn_bytes=replay.torn_bytes)

    def __enter__(self) -> "Wal":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    @property
    def durable(self) -> Durable:
        """The durable contents, in the form that a starting node needs."""
        return self._stored.durable

    def fileno(self) -> int:
        """Return the descriptor."""
        return self._descriptor

    @property
    def failure(self) -> str | None:
        """The reason why the log can no longer be written, or None."""
        return self._failure

    def append(self, writes: Sequence[Persist]) -> None:
        """Make the writes durable, with a single sync if they fit in a frame.

        This blocks until the disk has finished, and does not write snapshots (see begin_after()). Raises
        StorageError if it is unknown whether the writes are durable. Every later call then fails too.
        """
        with self._stopping_at_failure():
            for write in writes:
                self._stored.write(write)
        for group in _groups([encode_writes(write) for write in writes]):
            with self._stopping_at_failure():
                files.write_all(self._descriptor, encode_frame(self._frames + 1, group), self._path.parent)
                os.fdatasync(self._descriptor)
            self._frames += 1

    def begin_after(self, snapshot: Snapshot) -> None:
        """Put in place a snapshot from snapshots.stage(), and rewrite the log to begin after it.

        All writes that were requested before the snapshot must be durable. Blocks and raises as append()
        does.
        """
        with self._stopping_at_failure():
            archive.keep(self._path, self._stored.entries, snapshot)
            files.put_in_place(snapshots.snapshot_of(self._path))
            self._start_over(snapshot)

    def close(self) -> None:
        """Unlock and close the log. Later writes fail."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
        self._failure = self._failure or f"'{self._path}' is closed"

    def _meet_snapshot(self) -> None:
        """Read the log's snapshot, and complete the rewrite of the log if that was interrupted."""
        snapshot = snapshots.followed(self._path, self._identity, self._stored.base)
        if snapshot is None:
            return
        if (snapshot.index, snapshot.term) == self._stored.base:
            self._stored.snapshot = snapshot
            return
        with self._stopping_at_failure():
            self._start_over(snapshot)

    def _start_over(self, snapshot: Snapshot) -> None:
        """Write a new log that begins after the snapshot, and rename it over the current log."""
        stored = self._stored
        stored.begin_after(snapshot)
        writes = [Persist(seq=0, hard_state=stored.hard_state, truncate_from=None, entries=())]
        writes += [
            Persist(seq=0, hard_state=None, truncate_from=None, entries=(entry,)) for entry in stored.entries
        ]
        groups = _groups([encode_writes(write) for write in writes])
        frames = [encode_frame(number, group) for number, group in enumerate(groups, 1)]
        beside, old = files.beside(self._path), self._descriptor
        self._descriptor = files.create(beside, [encode_header(self._identity, stored.base), *frames])
        self._frames = len(frames)
        try:
            _lock(beside, self._descriptor)
            files.put_in_place(self._path)
        finally:
            os.close(old)  # not earlier: the old file must stay locked while it has the name

    @contextmanager
    def _stopping_at_failure(self) -> Iterator[None]:
        if self._failure is not None:
            raise StorageError(self._failure)
        try:
            yield
        except OSError as error:
            self._failure = f"writing '{self._path}' failed: {error.strerror}; {files.advice(error)}"
            raise StorageError(self._failure) from error


def _groups(parts: Sequence[bytes]) -> Iterator[list[bytes]]:
    """Split encoded writes so that each group fits into one frame."""
    group: list[bytes] = []
    size = 0
    for part in parts:
        if group and size + len(part) > BODY_BYTES_MAX:
            yield group
            group, size = [], 0
        group.append(part)
        size += len(part)
    if group:
        yield group


def _lock(path: Path, descriptor: int) -> None:
    """Lock the file and check that ``path`` still names it, because a log in use may be replaced."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        is_in_use = not os.path.samestat(os.fstat(descriptor), path.stat())
    except BlockingIOError:
        is_in_use = True
    if is_in_use:
        raise StorageError(f"'{path}' is in use by another process; is an agent already running?")
