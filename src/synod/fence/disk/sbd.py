# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fencing by a message in the node's slot on one to three disks. Source: sbd(8), and sbd 1.5.2.

The mark is the sender of the slot's message: the node sends itself "clear", and a peer sends "reset" with
the same sender. It includes the number of disks, so that both count the same majority.

The daemon of sbd is not used. Without Pacemaker, it resets every node that loses the disks. Nor is
"sbd list": it makes a request for each of the 255 slots, which takes seconds on a distant disk.

"sbd message" succeeds even if its write fails (tools/findings/sbd-message-ignores-failed-write.sh). So a
message counts from the moment at which it is read back, and must still be there after msgwait.

"sbd ping" is no check, because its message can overwrite another node's "reset".
"""

import mmap
import os
import re
import signal
import struct
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from contextlib import suppress
from typing import Final, NamedTuple, TypeVar

from synod.base.errors import ConfigError, RefusedError, StorageError, SynodError
from synod.fence.disk import method
from synod.fence.disk.method import Boot, Reading, Settings

DISKS_MAX: Final = 3
_POLL_SEC: Final = 0.1
_OTHERS_SEC: Final = 0.5
_CLEAR, _RESET = "clear", "reset"
_FATAL: Final = (_RESET, "off", "crashdump")
"""The messages that reset a node. An administrator may send any of them."""
_ALLOCATE_SEC: Final = 120.0
"""The limit on "sbd allocate", which reads all slots one by one."""

# A disk has a sector with the header, and for each slot one with its name and one with its message.
_HEADER: Final = struct.Struct("!9sBxxI")
"""The signature with the version, the number of slots, and the size of a sector."""
_SIGNATURE: Final = b"SBD_SBD_\x02"
_RECORD: Final = struct.Struct("B63s")
"""Either sector of a slot: whether it is in use and its node, or its message and the sender."""
_MESSAGES: Final = dict(enumerate((_CLEAR, "test", _RESET, "off", "exit", "crashdump")))
_SECTOR_BYTES_MAX: Final = 1 << 16

T = TypeVar("T")


class Timeouts(NamedTuple):
    """The times in a disk's header, in seconds."""

    watchdog: int
    allocate: int
    loop: int
    msgwait: int


class _Slot(NamedTuple):
    number: int = -1
    message: str = ""
    sender: str = ""


def read_timeouts(disk: str) -> Timeouts:
    """Raises ConfigError if the disk has no header, or one with which msgwait would prove nothing."""
    status, output = _run(disk, "dump")
    found = dict(re.findall(r"^Timeout \((\w+)\)\s*: (\d+)$", output, re.MULTILINE))
    if status != 0 or not found.keys() >= {*Timeouts._fields}:
        # The hint must not overwrite a disk with data, nor one whose header only could not be read.
        blank = method.finish(method.begin(("blkid", "--probe", disk), "util-linux"), disk)
        if (kind := re.search(r'TYPE="(.*?)"', blank[1])) is not None:
            raise ConfigError(f"{disk} has no sbd header, but holds {kind[1]}; sbd needs a disk of its own")
        _read(disk, 0, _SECTOR_BYTES_MAX)
        raise ConfigError(f"{disk} has no sbd header; if the disk is unused, run: sbd -d {disk} create")
    times = Timeouts(*(int(found[name]) for name in Timeouts._fields))
    watchdog = max(times.watchdog, method.WATCHDOG_SEC_RANGE[0])
    msgwait = max(2 * watchdog, watchdog + method.FRESH_SEC + 1)
    if times.watchdog < watchdog or times.msgwait < msgwait:
        problem = f"watchdog={times.watchdog} and msgwait={times.msgwait} do not fit"
        hint = f"while no node watches it, run: sbd -d {disk} -1 {watchdog} -4 {max(msgwait, 10)} create"
        raise ConfigError(f"{problem}; {hint}")
    return times


class Sbd:
    """The ``Method``."""

    def __init__(self) -> None:
        self._me = Boot(node="", id="")
        self._mark = ""
        self._watchdog_sec = 0
        self._slots: dict[str, tuple[_Slot, int]] = {}
        """For each disk that has had the mark: the slot at that time, and the size of a sector."""

    def check(self, settings: Settings) -> None:
        """Require a majority of the disks, with equal timeouts."""
        _timeouts(settings.disks)

    def quorum(self, settings: Settings) -> int:
        """Return a majority of the disks."""
        return _majority(settings.disks)

    def prepare(self, settings: Settings, me: Boot) -> int:
        """Return the timeout in the header."""
        self._me, self._mark = me, _mark(me, settings.disks)
        self._watchdog_sec = _timeouts(settings.disks).watchdog
        return self._watchdog_sec

    def read(self, disk: str) -> Reading:
        """Read this node's slot, and the whole table only if that has changed."""
        if (known := self._slots.get(disk)) is not None:
            slot, sector_bytes = known
            if _parse_slot(slot.number, _read_mailbox(disk, slot.number, sector_bytes)) == slot:
                return Reading.MARKED
        table = _Table(disk)
        slot = table[self._me.node]
        if slot.message in _FATAL and (known is not None or slot.sender == self._mark):
            return Reading.FENCED
        if (slot.message, slot.sender) == (_CLEAR, self._mark):
            self._slots[disk] = slot, table.sector_bytes
            return Reading.MARKED
        return Reading.UNMARKED

    def mark(self, disk: str) -> None:
        """Send "clear" to this node. A peer takes its wait from the header, which may be a new one."""
        node = self._me.node
        if read_timeouts(disk).watchdog < self._watchdog_sec:
            raise ConfigError(f"the timeouts of {disk} have changed; reboot this node")
        if _Table(disk)[node].number < 0:
            _run(disk, "allocate", node, limit_sec=_ALLOCATE_SEC)
        _send([disk], node, _CLEAR, self._mark, 1)

    def locate(self, settings: Settings, target: Boot, limit_sec: int) -> int:
        """Require the mark on a majority of the disks."""
        msgwait = method.require_time(_timeouts(settings.disks).msgwait, limit_sec)
        self._marked(settings.disks, target)
        return msgwait

    def fence(self, settings: Settings, target: Boot) -> None:
        """Send "reset" to the disks with the mark, and wait for msgwait."""
        disks, majority = settings.disks, _majority(settings.disks)
        msgwait = _timeouts(disks).msgwait
        sent = _send(self._marked(disks, target), target.node, _RESET, _mark(target, disks), majority)
        if len(sent) < majority:
            raise StorageError(f"the message for '{target.node}' cannot be written; is a disk read-only?")
        time.sleep(msgwait)
        if len({*sent} & {*self._marked(disks, target, (_RESET,))}) < majority:
            raise RefusedError(f"the message for '{target.node}' has not stayed on the disks")

    def _marked(
        self, disks: Sequence[str], target: Boot, messages: Collection[str] = (_CLEAR, _RESET)
    ) -> list[str]:
        """Return the disks with one of these messages and the target's mark, if they are a majority."""
        tables = _of_majority(disks, _Table)
        if any(table[self._me.node].message == _RESET for table in tables.values()):
            raise method.fenced_itself()
        slots = {disk: table[target.node] for disk, table in tables.items()}
        mark = _mark(target, disks)
        marked = [
            disk
            for disk, slot in slots.items()
            if slot.message in messages
            and (slot.sender == mark if target.id else slot.sender.startswith(mark))
        ]
        if len(marked) < _majority(disks):
            raise method.not_watching(target.node)
        return marked


def _mark(boot: Boot, disks: Sequence[str]) -> str:
    return f"synod-{len(disks)}-{boot.id and method.digest(boot.id, 16)}"


def _majority(disks: Sequence[str]) -> int:
    return len(disks) // 2 + 1


def _run(disk: str, *arguments: str, limit_sec: float = method.COMMAND_SEC) -> tuple[int, str]:
    method.require_disk(disk)
    return method.finish(method.begin(("sbd", "-R", "-d", disk, *arguments), "sbd"), disk, limit_sec)


class _Table:
    """The slots of a disk, read with two requests."""

    def __init__(self, disk: str) -> None:
        signature, count, size = _HEADER.unpack_from(_read(disk, 0, _SECTOR_BYTES_MAX))
        if signature != _SIGNATURE or not _RECORD.size <= size <= _SECTOR_BYTES_MAX:
            raise StorageError(f"{disk} has lost its sbd header; see: fencectl verify")
        self.sector_bytes: Final[int] = size
        self._slots: dict[str, _Slot] = {}
        data = memoryview(_read(disk, size, 2 * count * size))
        for number in range(count):
            is_used, node = _parse_record(data[2 * number * size :])
            if is_used:  # sbd writes to the first slot of a name
                self._slots.setdefault(node.lower(), _parse_slot(number, data[(2 * number + 1) * size :]))

    def __getitem__(self, node: str) -> _Slot:
        """Return a node's slot, with the number -1 if it has none. Like sbd, ignore the case of its name."""
        return self._slots.get(node.lower(), _Slot())


def _parse_record(sector: bytes | memoryview) -> tuple[int, str]:
    number, name = _RECORD.unpack_from(sector)
    return number, name.partition(b"\0")[0].decode(errors="replace")


def _parse_slot(number: int, mailbox: bytes | memoryview) -> _Slot:
    code, sender = _parse_record(mailbox)
    return _Slot(number, _MESSAGES.get(code, ""), sender)


def _read_mailbox(disk: str, number: int, sector_bytes: int = 512) -> bytes:
    return _read(disk, (2 + 2 * number) * sector_bytes, sector_bytes)


def _read(disk: str, offset: int, length: int) -> bytes:
    """Read past the page cache. It may hang with the disk."""
    with (
        suppress(OSError),
        open(os.open(disk, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file,  # noqa: PTH123
        mmap.mmap(-1, length) as aligned,
    ):
        if os.preadv(file.fileno(), [aligned], offset) == length:
            return aligned[:]
    raise StorageError(f"{disk} cannot be read; check the path to the disk")


def _each(
    disks: Sequence[str], read: Callable[[str], T], needed: int
) -> tuple[dict[str, T], list[SynodError]]:
    """Read all disks at once, and return the results and the errors.

    After ``needed`` results, the other disks get only _OTHERS_SEC, because they may hang.
    """
    pool = ThreadPoolExecutor(DISKS_MAX)
    futures = {disk: pool.submit(read, disk) for disk in disks}
    pool.shutdown(wait=False)
    answers = 0
    with suppress(TimeoutError):
        for future in as_completed(futures.values(), method.COMMAND_SEC):
            if (answers := answers + (future.exception() is None)) >= needed:
                break
    wait(futures.values(), timeout=_OTHERS_SEC)
    results, errors = {}, []
    for disk, future in futures.items():
        try:
            results[disk] = future.result(timeout=0)
        except SynodError as error:
            errors.append(error)
        except TimeoutError:
            errors.append(method.no_answer(disk))
    return results, errors


def _of_majority(disks: Sequence[str], read: Callable[[str], T]) -> dict[str, T]:
    """Raise the first error if fewer than a majority answer. A wrong header is never outvoted."""
    results, errors = _each(disks, read, _majority(disks))
    for error in errors:
        if isinstance(error, ConfigError) or len(results) < _majority(disks):
            raise error
    return results


def _timeouts(disks: Sequence[str]) -> Timeouts:
    if len(disks) > DISKS_MAX:
        raise ConfigError(f"sbd takes at most {DISKS_MAX} disks; shorten the option devices=")
    (first, times), *others = _of_majority(disks, read_timeouts).items()
    for disk, other in others:
        if other != times:
            options = " ".join(f"-{number} {seconds}" for number, seconds in enumerate(times, 1))
            hint = f"while no node watches it, run: sbd -d {disk} {options} create"
            raise ConfigError(f"the timeouts differ from those of {first}; {hint}")
    return times


def _send(disks: Sequence[str], node: str, message: str, sender: str, needed: int) -> list[str]:
    """Write a slot on each disk. Return those on which it was read back, once they are enough."""
    children = [
        method.begin(("sbd", "-R", "-d", disk, "-n", sender, "message", node, message), "sbd")
        for disk in disks
    ]
    end, written = time.monotonic() + method.COMMAND_SEC, list[str]()
    try:
        while len(written) < needed and time.monotonic() < end:
            time.sleep(_POLL_SEC)
            tables = _each(disks, _Table, needed)[0]
            written = [disk for disk, table in tables.items() if table[node][1:] == (message, sender)]
    finally:
        for child in children:  # they would only sleep for msgwait
            os.killpg(child.pid, signal.SIGKILL)
            threading.Thread(target=child.communicate).start()
    return written
