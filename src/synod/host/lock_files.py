# SPDX-License-Identifier: LGPL-2.1-or-later
"""The descriptors of locks: a FIFO ``ID.lock`` and a record ``ID.json`` in /run/synod/locks for each.

The program has the FIFO open for reading and writing, so it sees no end of file when the agent exits. The
agent has it open for writing only. The kernel then reports POLLERR when the last process has closed the
program's descriptor, and open(2) fails with ENXIO for a later agent. Source: fifo(7), poll(2).

A record has a fixed size and is overwritten in place, so that a lock can be revoked while /run is full.
libexec/synod-lock-holders reads it too.
"""

import asyncio
import errno
import json
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final

from synod.log.wal.files import reporting
from synod.model.applications.local_locks import LocalLock, LockState
from synod.model.applications.locks import LockRequest

RECORD_BYTES: Final = 4096
"""A page of tmpfs, and twice the longest record."""


class LockFiles:
    """The open descriptors of this machine. Methods need a running loop, and raise StorageError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._writers: dict[int, int] = {}
        self._closed: Callable[[int], None] = lambda _: None
        self.open: Final[dict[int, LocalLock]] = {}
        """The records by id, oldest first."""

    def take_over(self, closed: Callable[[int], None] = lambda _: None) -> tuple[LocalLock, ...]:
        """Return the open descriptors, also of earlier agents. ``closed`` later gets the id of each."""
        self._closed = closed
        with reporting(f"reading '{self._directory}'"):
            found = {int(path.stem) for path in self._directory.glob("*.*") if path.stem.isdecimal()}
            for number in sorted(found - self.open.keys()):
                try:
                    self._watch(number)
                except OSError as error:
                    if error.errno not in (errno.ENXIO, errno.ENOENT):
                        raise
                    self._delete(number)
                else:
                    self.update(self._read(number))
        return tuple(self.open.values())

    def create(self, lock: LocalLock) -> int:
        """Return the descriptor for a new request. The caller passes it on, and closes it."""
        number, descriptor = lock.request.id, None
        with reporting(f"creating a lock in '{self._directory}'"):
            self._directory.mkdir(mode=0o700, exist_ok=True)
            try:
                self._save(lock, "")
                os.mkfifo(self._fifo(number), 0o600)
                descriptor = os.open(self._fifo(number), os.O_RDWR)
                self._watch(number)
            except OSError:
                if descriptor is not None:
                    os.close(descriptor)
                self._delete(number)
                raise
        self.open[number] = lock
        return descriptor

    def update(self, lock: LocalLock) -> None:
        """Execute UpdateLock, unless the descriptor has been closed."""
        number = lock.request.id
        if number not in self._writers:
            return
        self.open[number] = lock
        with reporting(f"writing '{self._record(number)}'"):
            self._save(lock, lock.notice)  # if this agent ends here, the next agent writes the notice
            if lock.notice:
                with suppress(BrokenPipeError, BlockingIOError):  # the program has closed or filled the FIFO
                    os.write(self._writers[number], f"{lock.notice}\n".encode())
                self._save(lock, "")
        if lock.state is LockState.ENDED:
            asyncio.get_running_loop().call_soon(self._forget, number)

    def _watch(self, number: int) -> None:
        self._writers[number] = os.open(self._fifo(number), os.O_WRONLY | os.O_NONBLOCK)
        asyncio.get_running_loop().add_reader(self._writers[number], self._forget, number)

    def _forget(self, number: int) -> None:
        if (writer := self._writers.pop(number, None)) is not None:
            asyncio.get_running_loop().remove_reader(writer)
            os.close(writer)
            del self.open[number]
            self._delete(number)
            self._closed(number)

    def _delete(self, number: int) -> None:
        self._fifo(number).unlink(missing_ok=True)
        self._record(number).unlink(missing_ok=True)

    def _save(self, lock: LocalLock, notice: str) -> None:
        descriptor = os.open(self._record(lock.request.id), os.O_WRONLY | os.O_CREAT, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(json.dumps(asdict(lock) | {"notice": notice}).encode().ljust(RECORD_BYTES))

    def _read(self, number: int) -> LocalLock:
        try:
            values = json.loads(self._record(number).read_bytes())
            values |= {"request": LockRequest(**values["request"]), "state": LockState(values["state"])}
            return LocalLock(**values)
        except (OSError, ValueError, TypeError, KeyError):
            # It may be an enforced lock. No claim has this token, so the engine revokes it.
            return LocalLock(request=LockRequest(id=number, name="unknown"), state=LockState.HELD, token=-1)

    def _fifo(self, number: int) -> Path:
        return self._directory / f"{number}.lock"

    def _record(self, number: int) -> Path:
        return self._directory / f"{number}.json"
