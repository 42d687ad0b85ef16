# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fencing by SCSI persistent reservations. Source: SPC-4, "Persistent reservations".

Each node registers a key with each disk, once in a boot. That *unfences* it, and the key is its mark. It
pings its watchdog after it has read that key from a disk. To fence it, a peer removes the key from all disks
with PREEMPT AND ABORT. Each rejects the node's writes at once, and the node is reset soon after.

Only a registered node can remove a key. So of two nodes that fence each other, the disk lets one succeed.
"""

import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

from synod.base.errors import ConfigError, RefusedError, StorageError, TimedOutError
from synod.early.disks import stack
from synod.early.disks.device import Device, at, outermost
from synod.early.disks.ioctls import DevicePath
from synod.fence.disk import method
from synod.fence.disk.method import Boot, Reading, Settings

_ResultT = TypeVar("_ResultT")
_hung: Final[dict[str, Future[Any]]] = {}
"""The last command of each disk that has not ended in time. No other follows until it has."""


class Key(NamedTuple):
    """The parts of a key's 16 hexadecimal digits."""

    node: str
    watchdog_sec: int
    """The timeout of the node's watchdog. 0 until the watchdog runs: such a key is no mark."""
    boot: str

    def __int__(self) -> int:
        """Return the key as the disk has it."""
        return int(f"{self.node}{self.watchdog_sec:02x}{self.boot}", 16)

    @property
    def wait_sec(self) -> int:
        """The longest time from the key's removal to the reset."""
        return 2 * self.watchdog_sec + 1


def key_of(boot: Boot, watchdog_sec: int = 0) -> Key:
    """Return the key of a boot."""
    return Key(method.digest(boot.node, 6), watchdog_sec, method.digest(boot.id, 8))


class Scsi:
    """The ``Method``."""

    def __init__(self) -> None:
        self._disks: tuple[str, ...] = ()
        self._key = Key("", 0, "")
        self._seen: dict[tuple[str, str], Key] = {}
        """The last mark of each node, by disk and ``Key.node``. A removed key leaves no trace there."""

    def check(self, settings: Settings) -> None:
        """Require that each disk has reservations, and a single path."""
        for disk in settings.disks:
            method.require_disk(disk)
            # A key belongs to one path. After the first fencing, the disk would reject the others.
            if Path(disk).resolve().name.startswith("dm-") or outermost(whole := _whole(disk)) != whole:
                raise ConfigError(f"{disk} is a mapping or a path of one; use Agent=fence_synod_sbd")
            self._keys(disk)

    def quorum(self, settings: Settings) -> int:
        """Return the number of the disks: each must reject the node's writes."""
        return len(settings.disks)

    def prepare(self, settings: Settings, me: Boot) -> int:
        """Register without a mark first, so that a disk that refuses it resets nothing."""
        plain = key_of(me)
        for disk in settings.disks:
            _register(disk, plain)
            for old in self._keys(disk):
                if old.node == plain.node and old.boot != plain.boot:  # that of an earlier session
                    _preempt(disk, plain, old)
        self._disks, self._key = settings.disks, key_of(me, settings.watchdog_sec)
        return settings.watchdog_sec

    def read(self, disk: str) -> Reading:
        """Look for this node's key. A peer that removes it has reserved the disk."""
        keys = self._keys(disk)
        if self._key in keys:
            return Reading.MARKED
        is_missing = self._key._replace(watchdog_sec=0) not in keys
        return Reading.FENCED if is_missing and _is_reserved(disk) else Reading.UNMARKED

    def mark(self, disk: str) -> None:
        """Replace this node's key, or register one."""
        _register(disk, self._key)

    def locate(self, settings: Settings, target: Boot, limit_sec: int) -> int:
        """Require that all disks have had the mark."""
        return method.require_time(self._mark(settings, target).wait_sec, limit_sec)

    def fence(self, settings: Settings, target: Boot) -> None:
        """Remove the key, and wait. The first fencing reserves the disk: all nodes have keys by then."""
        key = self._mark(settings, target)
        for disk in settings.disks:
            _send(disk, lambda path: path.reserve(int(self._key)))
            _preempt(disk, self._key, key)
        self._require_rejection(settings, target, key)
        time.sleep(key.wait_sec)
        self._require_rejection(settings, target, key)

    def _require_rejection(self, settings: Settings, target: Boot, key: Key) -> None:
        for disk in settings.disks:
            if key in self._own_keys(disk) or not _is_reserved(disk):
                raise RefusedError(f"{disk} still accepts '{target.node}'; see: sg_persist -r {disk}")

    def _mark(self, settings: Settings, target: Boot) -> Key:
        wanted = key_of(target)
        for disk in settings.disks:
            self._own_keys(disk)
        first, *others = (self._seen.get((disk, wanted.node)) for disk in settings.disks)
        if first is None or any(one != first for one in others) or (target.id and first.boot != wanted.boot):
            raise method.not_watching(target.node)
        return first

    def _own_keys(self, disk: str) -> list[Key]:
        if disk not in self._disks:
            raise RefusedError(f"this node has not watched {disk} since its boot; reboot it")
        if self._key not in (keys := self._keys(disk)):
            raise method.fenced_itself()
        return keys

    def _keys(self, disk: str) -> list[Key]:
        listed = (f"{one:016x}" for one in _send(disk, DevicePath.read).keys)
        keys = [Key(text[:6], int(text[6:8], 16), text[8:]) for text in listed]
        self._seen |= {(disk, key.node): key for key in keys if key.watchdog_sec}
        return keys


def _whole(disk: str) -> Device:
    """Return the disk of a path, which may name a partition."""
    with suppress(ValueError):
        if (device := at(disk)) is not None and (whole := next(stack.below(device))) is not None:
            return whole
    raise StorageError(f"{disk} is missing or offline; check the path to the disk")


def _send(disk: str, command: Callable[[DevicePath], _ResultT]) -> _ResultT:
    """Run a command in a thread, which may hang with the disk. After a conflict, read what has happened."""
    if (hung := _hung.get(disk)) is not None:
        wait([hung], method.COMMAND_SEC)
    if hung is None or hung.done():
        pool = ThreadPoolExecutor(1)
        future = pool.submit(command, DevicePath(_whole(disk)))
        pool.shutdown(wait=False)
        if wait([future], method.COMMAND_SEC).done:
            try:
                return future.result()
            except OSError as error:
                raise StorageError(f"cannot use {disk} for fencing: {error.strerror or error}") from None
        _hung[disk] = future
    raise TimedOutError(f"{disk} does not answer; check the path to the disk")


def _is_reserved(disk: str) -> bool:
    return _send(disk, DevicePath.read).holder is not None


def _register(disk: str, key: Key) -> None:
    _send(disk, lambda path: path.register(None, int(key)))


def _preempt(disk: str, own: Key, victim: Key) -> None:
    _send(disk, lambda path: path.preempt(int(own), int(victim)))
