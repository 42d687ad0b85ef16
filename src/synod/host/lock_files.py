# SPDX-License-Identifier: LGPL-2.1-or-later
"""The descriptors of locks. Each has up to five files in /run/synod/locks.

``ID.lock`` is the file of the program's socket (held_sockets.py). ``ID.link`` is a symbolic link with the
text that /proc/PID/fd shows for that socket. ``ID.json`` is the record. ``ID.group`` is a symbolic link to
the lock's control group, if it has one (lock_groups.py). Such a lock is open until that group is empty too.
A bound lock that was granted is open until its path is gone too. ``ID.path`` is a symbolic link with the
text "INODE PATH", so that this also holds if the record cannot be read.

A record has a fixed size and is overwritten in place, so that a lock can be revoked while /run is full.
libexec/synod-lock-holders reads these files too.
"""

import asyncio
import json
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from synod.base.errors import IndefiniteError
from synod.host import lock_groups
from synod.host.held_sockets import PROBE_SEC, SocketFile, bind
from synod.host.string_paths import read_bytes, remove
from synod.host.systemd.cgroup import holds_process
from synod.log.wal.files import reporting
from synod.model.local_locks import LocalLock, LockState
from synod.model.locks import LockRequest

RECORD_BYTES: Final = 4096
"""A page of tmpfs, and twice the longest record."""


def _exists(lock: LocalLock) -> bool:
    """Whether the object of a bound lock may still exist."""
    try:
        return os.stat(lock.request.path).st_ino == lock.inode
    except OSError as error:
        return not isinstance(error, FileNotFoundError)


class LockFiles:
    """The open descriptors of this machine. Methods need a running loop, and raise StorageError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._sockets: dict[int, SocketFile] = {}
        self._groups: dict[int, str] = {}
        """The control groups. That of a refused request stays until its program has ended."""
        self._timer: asyncio.TimerHandle | None = None
        self._closed: Callable[[int], None] = lambda _: None
        self.open: Final[dict[int, LocalLock]] = {}
        """The records by id, oldest first."""

    def take_over(self, closed: Callable[[int], None] = lambda _: None) -> tuple[LocalLock, ...]:
        """Return the open descriptors, also of earlier agents. ``closed`` later gets the id of each."""
        self._closed = closed
        with reporting(f"reading '{self._directory}'"):
            found = {int(path.stem) for path in self._directory.glob("*.*") if path.stem.isdecimal()}
            for number in sorted(found - self.open.keys()):
                with suppress(FileNotFoundError):
                    self._groups[number] = os.readlink(self._group_link(number))
                with suppress(FileNotFoundError):
                    self._watch(number)
                lock = self._read(number)
                if number in self._sockets and self._is_held(lock):
                    self.update(lock)
                else:
                    self._delete(number)
        return tuple(self.open.values())

    def create(self, lock: LocalLock, group: str | None = None) -> int:
        """Return the descriptor for a new request. The caller passes it on, and closes it.

        ``group`` is the directory of the control group that the caller creates before that.
        """
        number, descriptor = lock.request.id, None
        with reporting(f"creating a lock in '{self._directory}'"):
            self._directory.mkdir(mode=0o700, exist_ok=True)
            try:
                self._save(lock, "")
                if lock.request.path:
                    os.symlink(f"{lock.inode} {lock.request.path}", self._path_link(number))
                if group is not None:
                    os.symlink(group, self._group_link(number))
                    self._groups[number] = group
                descriptor = bind(self._socket(number), 0o600)
                os.symlink(f"socket:[{os.fstat(descriptor).st_ino}]", self._link(number))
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
        if number not in self._sockets:
            return
        self.open[number] = lock
        with reporting(f"writing '{self._record(number)}'"):
            self._save(lock, lock.notice)  # if this agent ends here, the next agent writes the notice
            if lock.notice:
                self._sockets[number].send(f"{lock.notice}\n".encode())
                self._save(lock, "")
        if lock.state is LockState.ENDED:
            asyncio.get_running_loop().call_soon(self._forget, number)

    def forget_closed(self) -> None:
        """Report the descriptors that have been closed, without waiting for the next periodic check."""
        for number in [number for number, lock in self.open.items() if not self._is_held(lock)]:
            self._forget(number)
        for number in self._groups.keys() - self._sockets.keys():
            self._remove_group(number)

    def _is_held(self, lock: LocalLock) -> bool:
        """Return False only if the kernel says that the socket, the control group and the path are free."""
        number = lock.request.id
        try:
            if lock.is_bound and _exists(lock):
                return True
            group = self._groups.get(number)
            return self._sockets[number].is_held() or (group is not None and holds_process(group))
        except IndefiniteError:
            return True

    def _watch(self, number: int) -> None:
        self._sockets[number] = SocketFile(self._socket(number))
        self._keep_probing()

    def _keep_probing(self) -> None:
        if self._timer is None and (self._sockets or self._groups):
            self._timer = asyncio.get_running_loop().call_later(PROBE_SEC, self._tick)

    def _tick(self) -> None:
        self._timer = None
        self._keep_probing()
        self.forget_closed()

    def _forget(self, number: int) -> None:
        if self.open.pop(number, None) is not None:
            self._delete(number)
            self._closed(number)

    def _delete(self, number: int) -> None:
        if (file := self._sockets.pop(number, None)) is not None:
            file.close()
        remove(self._socket(number))
        remove(self._link(number))
        remove(self._path_link(number))
        remove(self._record(number))
        if number in self._groups:
            self._remove_group(number)
            self._keep_probing()

    def _remove_group(self, number: int) -> None:
        if lock_groups.remove(self._groups[number]):
            del self._groups[number]
            remove(self._group_link(number))

    def _save(self, lock: LocalLock, notice: str) -> None:
        descriptor = os.open(self._record(lock.request.id), os.O_WRONLY | os.O_CREAT, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            values: dict[str, Any] = asdict(lock) | {"notice": notice}
            if not lock.request.path:  # after a downgrade, the agent would revoke a lock with these fields
                del values["inode"], values["request"]["path"]
            file.write(json.dumps(values).encode().ljust(RECORD_BYTES))

    def _read(self, number: int) -> LocalLock:
        try:
            values = json.loads(read_bytes(self._record(number)))
            values |= {"request": LockRequest(**values["request"]), "state": LockState(values["state"])}
            return LocalLock(**values)
        except (OSError, ValueError, TypeError, KeyError):
            return self._unknown(number)

    def _unknown(self, number: int) -> LocalLock:
        """Return a lock that may be enforced. No claim has its token, so the engine revokes it."""
        inode, path = "0", ""
        with suppress(FileNotFoundError):
            inode, _, path = os.readlink(self._path_link(number)).partition(" ")
        request = LockRequest(id=number, name="unknown", path=path)
        return LocalLock(request=request, state=LockState.HELD, token=-1, inode=int(inode))

    def _link(self, number: int) -> str:
        return f"{self._directory}/{number}.link"

    def _path_link(self, number: int) -> str:
        return f"{self._directory}/{number}.path"

    def _group_link(self, number: int) -> str:
        return f"{self._directory}/{number}.group"

    def _socket(self, number: int) -> str:
        return f"{self._directory}/{number}.lock"

    def _record(self, number: int) -> str:
        return f"{self._directory}/{number}.json"
