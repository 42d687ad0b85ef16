# SPDX-License-Identifier: LGPL-2.1-or-later
"""The write-ahead log: the one file in which a node keeps its promises.

append() returns only when the writes are on stable storage, and after one failure never writes again: once
fdatasync(2) has reported an error the kernel may have dropped the very pages, and a second call would
succeed without them. The file is created complete and durable under its final name by link(2), so that a log
without a header does not occur. An absent file is an error, never an empty log: a node that lost its log
must not vote.

Once a snapshot is durable the log begins anew after it, in another file that takes the place of this one by
rename(2). A crash before that leaves a log that begins too early; the next start finishes what was begun. So
the two files fit together at any moment, and a log whose snapshot is absent or older has lost something.
"""

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Final

from synod.base.errors import LostError, StorageError
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal import files, snapshots
from synod.log.wal.frames import BODY_BYTES_MAX, Identity, encode_frame, encode_header, encode_writes
from synod.log.wal.replay import CURE, Replay, read_log, require_owner
from synod.log.wal.times import times_of

FILE: Final = "wal"
"""Its name in the directory that a node has for it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recovered:
    """What the log says that this node promised."""

    durable: Durable
    torn_bytes: int
    """Length of an incomplete last write that was cut off; it had not been acknowledged."""


def create(path: Path, identity: Identity) -> None:
    """Create an empty log; raise StorageError if there is one already or it can not be made durable."""
    with files.reporting(f"creating '{path}'"):
        if not path.exists():
            # Of an earlier life, whose log is gone: they must not become a part of this one.
            snapshots.snapshot_of(path).unlink(missing_ok=True)
            times_of(path).unlink(missing_ok=True)
            files.sync_directory(path.parent)
        temporary = files.beside(path)
        os.close(files.create(temporary, [encode_header(identity)]))
        try:
            path.hardlink_to(temporary)
        finally:
            temporary.unlink()
        files.sync_directory(path.parent)


class Wal:
    """An open log, locked against other processes. Not thread-safe: one writer at a time, in any thread."""

    def __init__(self, path: Path, descriptor: int, replay: Replay) -> None:
        """Take over an open and locked file that was read; use open()."""
        self._path = path
        self._descriptor = descriptor
        self._identity = replay.identity
        self._frames = replay.frames
        self._stored = replay.stored
        self._failure: str | None = None

    @classmethod
    def open(cls, path: Path, identity: Identity) -> tuple["Wal", Recovered]:
        """Lock and read a log; raise StorageError, which is a LostError unless it may pass."""
        with files.reporting(f"opening '{path}'"):
            try:
                descriptor = os.open(path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW)
            except FileNotFoundError:
                raise LostError(f"'{path}' is missing; {CURE}") from None
        try:
            with files.reporting(f"reading '{path}'"):
                _lock(path, descriptor)
                with open(descriptor, "rb", closefd=False) as stream:
                    replay = read_log(path, stream)
                require_owner(path, replay.identity, identity)
                if replay.torn_bytes:
                    os.ftruncate(descriptor, replay.end)
                # What a killed predecessor wrote or renamed may not be durable yet.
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

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None,
                 traceback: TracebackType | None) -> None:
        self.close()

    @property
    def durable(self) -> Durable:
        """What is durable, as a node that starts gets it."""
        return self._stored.durable

    def fileno(self) -> int:
        """Return the descriptor."""
        return self._descriptor

    @property
    def failure(self) -> str | None:
        """Why nothing can be written any more, or None."""
        return self._failure

    def append(self, writes: Sequence[Persist]) -> None:
        """Make writes durable, all of them by one sync as far as they fit into one frame.

        Their snapshots are not written: see begin_after(). Blocks for as long as the disk takes. Raises
        StorageError if it is unknown whether they are durable; every later call then raises as well.
        """
        with self._stopping_at_failure():
            for write in writes:
                self._stored.write(write)
        for group in _groups([encode_writes(write) for write in writes]):
            with self._stopping_at_failure():
                files.write_all(self._descriptor, encode_frame(self._frames + 1, group))
                os.fdatasync(self._descriptor)
            self._frames += 1

    def begin_after(self, snapshot: Snapshot) -> None:
        """Put a snapshot that snapshots.stage() has written in its place, and begin the log anew after it.

        All writes that were asked for before it have to be durable. Blocks and raises as append() does.
        """
        with self._stopping_at_failure():
            files.put_in_place(snapshots.snapshot_of(self._path))
            self._begin_anew(snapshot)

    def close(self) -> None:
        """Unlock and close; nothing can be appended any more."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1
        self._failure = self._failure or f"'{self._path}' is closed"

    def _meet_snapshot(self) -> None:
        """Read the snapshot that the log follows; finish what was begun when it was put in place."""
        snapshot = snapshots.followed(self._path, self._identity, self._stored.base)
        if snapshot is None:
            return
        if (snapshot.index, snapshot.term) == self._stored.base:
            self._stored.snapshot = snapshot
            return
        with self._stopping_at_failure():
            self._begin_anew(snapshot)

    def _begin_anew(self, snapshot: Snapshot) -> None:
        """Write the log that follows a snapshot, and let it take the place of this one."""
        stored = self._stored
        stored.begin_after(snapshot)
        writes = [Persist(seq=0, hard_state=stored.hard_state, truncate_from=None, entries=())]
        writes += [Persist(seq=0, hard_state=None, truncate_from=None, entries=(entry,))
                   for entry in stored.entries]
        groups = _groups([encode_writes(write) for write in writes])
        frames = [encode_frame(number, group) for number, group in enumerate(groups, 1)]
        beside, old = files.beside(self._path), self._descriptor
        self._descriptor = files.create(beside, [encode_header(self._identity, stored.base), *frames])
        self._frames = len(frames)
        try:
            _lock(beside, self._descriptor)
            files.put_in_place(self._path)
        finally:
            os.close(old)  # not before: the lock is on the file, and this one had the name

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
    """Lock a file that has this name still: a log that is in use may get another one at any moment."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        is_in_use = not os.path.samestat(os.fstat(descriptor), path.stat())
    except BlockingIOError:
        is_in_use = True
    if is_in_use:
        raise StorageError(f"'{path}' is in use by another process; is an agent already running?")
