# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fencing by SCSI persistent reservations. Source: sg_persist(8), and SPC-4, "Persistent reservations".

Each node registers a key with each disk, once in a boot. That *unfences* it, and the key is its mark. It
pings its watchdog after it has read that key from a disk. To fence it, a peer removes the key from all disks
with PREEMPT AND ABORT. Each rejects the node's writes at once, and the node is reset soon after.

Only a registered node can remove a key. So of two nodes that fence each other, the disk lets one succeed.
"""

import re
import time
from pathlib import Path
from typing import Final, NamedTuple

from synod.base.errors import ConfigError, RefusedError, StorageError
from synod.fence.disk import method
from synod.fence.disk.method import Boot, Reading, Settings

_REGISTRANTS_ONLY: Final = "--prout-type=5"
"""Write Exclusive, Registrants Only: every registered node may write, and no other."""
_UNIT_ATTENTION, _CONFLICT = 6, 24
"""Exit statuses; see sg3_utils(8)."""
_ATTENTIONS_MAX: Final = 5
"""A disk reports each event, such as a new session, by failing one command."""


class Key(NamedTuple):
    """The parts of a key's 16 hexadecimal digits."""

    node: str
    watchdog_sec: int
    """The timeout of the node's watchdog. 0 until the watchdog runs: such a key is no mark."""
    boot: str

    def __str__(self) -> str:
        """Return the argument for sg_persist."""
        return f"0x{self.node}{self.watchdog_sec:02x}{self.boot}"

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
            if Path(disk).resolve().name.startswith("dm-"):
                raise ConfigError(f"{disk} is no SCSI disk; with multipath, use Agent=fence_synod_sbd")
            self._keys(disk)

    def quorum(self, settings: Settings) -> int:
        """Return the number of the disks: each must reject the node's writes."""
        return len(settings.disks)

    def prepare(self, settings: Settings, me: Boot) -> int:
        """Register without a mark first, so that a disk that refuses it resets nothing."""
        plain = key_of(me)
        for disk in settings.disks:
            _register(disk, "--register-ignore", f"--param-sark={plain}")
            for old in self._keys(disk):
                if old.node == plain.node and old.boot != plain.boot:  # that of an earlier session
                    _out(disk, "--preempt", _REGISTRANTS_ONLY, f"--param-rk={plain}", f"--param-sark={old}")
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
        _register(disk, "--register-ignore", f"--param-sark={self._key}")

    def locate(self, settings: Settings, target: Boot, limit_sec: int) -> int:
        """Require that all disks have had the mark."""
        return method.require_time(self._mark(settings, target).wait_sec, limit_sec)

    def fence(self, settings: Settings, target: Boot) -> None:
        """Remove the key, and wait. The first fencing reserves the disk: all nodes have keys by then."""
        key, own = self._mark(settings, target), f"--param-rk={self._key}"
        for disk in settings.disks:
            _out(disk, "--reserve", _REGISTRANTS_ONLY, own)
            _out(disk, "--preempt-abort", _REGISTRANTS_ONLY, own, f"--param-sark={key}")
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
        listed = re.findall(r"^\s+0x([0-9a-f]+)$", _ask(disk, "--read-keys"), re.MULTILINE)
        keys = [Key(text[:6], int(text[6:8], 16), text[8:]) for text in (one.zfill(16) for one in listed)]
        self._seen |= {(disk, key.node): key for key in keys if key.watchdog_sec}
        return keys


def _run(disk: str, *arguments: str) -> tuple[int, str]:
    argv = ("sg_persist", "--no-inquiry", *arguments, f"--device={disk}")
    for _ in range(_ATTENTIONS_MAX):
        status, output = method.finish(method.begin(argv, "sg3-utils"), disk)
        if status != _UNIT_ATTENTION:
            break
    return status, output


def _ask(disk: str, question: str) -> str:
    # udev examines a disk again whenever a descriptor for writing is closed.
    status, output = _run(disk, "--in", "--readonly", question)
    if status != 0:
        raise StorageError(f"cannot read the SCSI reservations of {disk}; see: sg_persist -k {disk}")
    return output


def _is_reserved(disk: str) -> bool:
    return "registrants only" in _ask(disk, "--read-reservation")


def _out(disk: str, *arguments: str) -> None:
    """Change a reservation. After a conflict, the caller reads what has happened."""
    status, _ = _run(disk, "--out", *arguments)
    if status not in (0, _CONFLICT):
        raise StorageError(f"{disk} refuses sg_persist {arguments[0]} (status {status}); see sg3_utils(8)")


def _register(disk: str, *arguments: str) -> None:
    """Ask the disk to keep the keys when it loses its power, if it can."""
    if _run(disk, "--out", *arguments, "--param-aptpl")[0] != 0:
        _out(disk, *arguments)
