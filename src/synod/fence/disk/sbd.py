# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fencing by a message in the node's slot on one to three disks. Source: sbd(8), and sbd 1.5.2.

The daemon of sbd reads the slot, and drives the watchdog while a majority of the disks answers. The mark is
the sender of the slot's message: the node sends itself "clear", which the daemon ignores, and a peer sends
"reset" with the same sender. It includes the number of disks, so that both count the same majority.

"sbd message" succeeds even if its write fails (findings/sbd-message-ignores-failed-write.sh). So a message
counts from the moment at which it is read back, and must still be there after msgwait.
"""

import os
import re
import select
import signal
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from synod.base.errors import ConfigError, RefusedError, StorageError, SynodError
from synod.fence.disk import method
from synod.fence.disk.method import Boot, Settings
from synod.fence.disk.watchdog import Watchdog, require_free

DISKS_MAX: Final = 3
IO_SEC: Final = 3
"""For how long after its loop the daemon still counts a silent disk as working: the default of -I."""
_POLL_SEC: Final = 0.1
_OTHERS_SEC: Final = 0.5
_RETRY_SEC: Final = 2.0
_ALONE: Final = {"SBD_PACEMAKER": "no", "SBD_SYNC_RESOURCE_STARTUP": "no", "SBD_MOVE_TO_ROOT_CGROUP": "no"}
_CLEAR, _RESET = "clear", "reset"

T = TypeVar("T")


class Timeouts(NamedTuple):
    """The times in a disk's header, in seconds."""

    watchdog: int
    allocate: int
    loop: int
    msgwait: int


class _Slot(NamedTuple):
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
        _require_readable(disk)
        raise ConfigError(f"{disk} has no sbd header; if the disk is unused, run: sbd -d {disk} create")
    times = Timeouts(*(int(found[name]) for name in Timeouts._fields))
    watchdog = max(times.watchdog, times.loop + 2)
    # A node that loses the disk pings for IO_SEC after its loop, and sbd counts in whole seconds.
    msgwait = max(2 * watchdog, watchdog + times.loop + IO_SEC + 1)
    if times.watchdog < watchdog or times.msgwait < msgwait:
        problem = f"watchdog={times.watchdog} and msgwait={times.msgwait} do not fit"
        hint = f"while no node watches it, run: sbd -d {disk} -1 {watchdog} -4 {max(msgwait, 10)} create"
        raise ConfigError(f"{problem}; {hint}")
    return times


class Sbd:
    """The ``Method``."""

    def __init__(self, pid_file: Path) -> None:
        self._pid_file = pid_file
        self._daemon = -1
        """A pidfd of the daemon."""
        self._me = Boot(node="", id="")
        self._watchdog = ""

    def check(self, settings: Settings) -> None:
        """Require a majority of the disks, with equal timeouts."""
        _msgwait(settings.disks)

    def arm(self, settings: Settings, me: Boot) -> None:
        """Start the daemon, which clears the slot. Its first process ends when the watchdog runs."""
        require_free(settings.watchdog)
        disks = [word for disk in settings.disks for word in ("-d", disk)]
        # By default it calls sync(2) before a reset, which waits for a lost disk.
        options = ("-n", me.node, "-w", settings.watchdog, "-r", "noflush,reboot", "-p", str(self._pid_file))
        child = method.begin(("sbd", *disks, *options, "watch"), "sbd", _ALONE)
        if child.wait() != 0:
            raise RefusedError("the daemon of sbd has not started; see: journalctl -t sbd")
        self._daemon = os.pidfd_open(int(self._pid_file.read_text(encoding="ascii")))
        self._me, self._watchdog, is_marked = me, settings.watchdog, threading.Event()
        threading.Thread(target=self._write_marks, args=(settings.disks, is_marked)).start()
        is_marked.wait(method.COMMAND_SEC)

    def _write_marks(self, disks: Sequence[str], is_marked: threading.Event) -> None:
        """Mark each disk as soon as it answers. Set the event when a majority has the mark."""
        node, mark, left = self._me.node, _Slot(_CLEAR, _mark(self._me, disks)), {*disks}
        while left and self.watch():
            tables = _each(sorted(left), _slots, 1)[0]
            empty = [disk for disk, table in tables.items() if table.get(node, _Slot()).message == _CLEAR]
            left.difference_update(_send(empty, node, mark, len(empty)))
            if len(disks) - len(left) >= _majority(disks):
                is_marked.set()
            time.sleep(_RETRY_SEC)

    def watch(self) -> bool:
        """Return whether the daemon runs. After SIGTERM or the message "exit", it has disarmed."""
        return not self._has_ended(0)

    def reset(self) -> None:
        """Start the watchdog, unless it still runs."""
        with suppress(RefusedError):
            Watchdog(self._watchdog).set_timeout(1)

    def disarm(self) -> None:
        """End the daemon."""
        with suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._daemon, signal.SIGTERM)
        self._has_ended(method.COMMAND_SEC)

    def _has_ended(self, seconds: float) -> bool:
        return bool(select.select([self._daemon], [], [], seconds)[0])

    def locate(self, settings: Settings, target: Boot, limit_sec: int) -> None:
        """Require the mark on a majority of the disks."""
        method.require_time(_msgwait(settings.disks), limit_sec)
        self._marked(settings.disks, target)

    def fence(self, settings: Settings, target: Boot) -> None:
        """Send "reset" to the disks with the mark, and wait for msgwait."""
        disks, majority = settings.disks, _majority(settings.disks)
        msgwait, message = _msgwait(disks), _Slot(_RESET, _mark(target, disks))
        sent = _send(self._marked(disks, target), target.node, message, majority)
        if len(sent) < majority:
            raise StorageError(f"the message for '{target.node}' cannot be written; is a disk read-only?")
        time.sleep(msgwait)
        if len({*sent} & {*self._marked(disks, target, (_RESET,))}) < majority:
            raise RefusedError(f"the message for '{target.node}' has not stayed on the disks")

    def _marked(
        self, disks: Sequence[str], target: Boot, messages: Collection[str] = (_CLEAR, _RESET)
    ) -> list[str]:
        """Return the disks with one of these messages and the target's mark, if they are a majority."""
        tables = _of_majority(disks, _slots)
        if any(table.get(self._me.node, _Slot()).message == _RESET for table in tables.values()):
            raise method.fenced_itself()
        slots = {disk: table.get(target.node, _Slot()) for disk, table in tables.items()}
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


def _run(disk: str, *arguments: str) -> tuple[int, str]:
    method.require_disk(disk)
    return method.finish(method.begin(("sbd", "-R", "-d", disk, *arguments), "sbd"), disk)


def _require_readable(disk: str) -> None:
    argv = ("dd", f"if={disk}", "of=/dev/null", "iflag=direct", "bs=4k", "count=1")
    if method.finish(method.begin(argv, "coreutils"), disk)[0] != 0:
        raise StorageError(f"{disk} cannot be read; check the path to the disk")


def _slots(disk: str) -> dict[str, _Slot]:
    status, output = _run(disk, "list")
    if status != 0:
        raise StorageError(f"{disk} cannot be read; check the path to the disk")
    rows = (line.split("\t") for line in output.splitlines())
    return {row[1]: _Slot(*row[2:]) for row in rows if len(row[2:]) == len(_Slot._fields)}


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
    for future in as_completed(futures.values()):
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
            continue
    return results, errors


def _of_majority(disks: Sequence[str], read: Callable[[str], T]) -> dict[str, T]:
    """Raise the first error if fewer than a majority answer. A wrong header is never outvoted."""
    results, errors = _each(disks, read, _majority(disks))
    for error in errors:
        if isinstance(error, ConfigError) or len(results) < _majority(disks):
            raise error
    return results


def _msgwait(disks: Sequence[str]) -> int:
    if len(disks) > DISKS_MAX:
        raise ConfigError(f"sbd takes at most {DISKS_MAX} disks; shorten the option devices=")
    (first, times), *others = _of_majority(disks, read_timeouts).items()
    for disk, other in others:
        if other != times:
            options = " ".join(f"-{number} {seconds}" for number, seconds in enumerate(times, 1))
            hint = f"while no node watches it, run: sbd -d {disk} {options} create"
            raise ConfigError(f"the timeouts differ from those of {first}; {hint}")
    return times.msgwait


def _send(disks: Sequence[str], node: str, slot: _Slot, needed: int) -> list[str]:
    """Write a slot on each disk. Return those on which it was read back, once they are enough."""
    children = [
        method.begin(("sbd", "-R", "-d", disk, "-n", slot.sender, "message", node, slot.message), "sbd")
        for disk in disks
    ]
    end, written = time.monotonic() + method.COMMAND_SEC, list[str]()
    try:
        while len(written) < needed and time.monotonic() < end:
            time.sleep(_POLL_SEC)
            tables = _each(disks, _slots, needed)[0]
            written = [disk for disk, table in tables.items() if table.get(node) == slot]
    finally:
        for child in children:  # they would only sleep for msgwait
            os.killpg(child.pid, signal.SIGKILL)
            threading.Thread(target=child.communicate).start()
    return written
