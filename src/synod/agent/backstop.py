# SPDX-License-Identifier: LGPL-2.1-or-later
"""Resets the machine when PID 1 should have done it and did not (safety rule 3.3).

The fuse is a watchdog of PID 1, which after a crash of its own stands still for ever ("Freezing execution")
while all services run on. What shows that is the process of synod-fuse.service: alive after its time.
"""

import asyncio
import contextlib
import ctypes
import logging
import os
import select
import signal
import threading
from collections.abc import Callable
from typing import Final

OVERDUE_SEC: Final = 0.3
"""After the end of the fuse: how late a timer of PID 1 may be, and its kill. Others wait 0.5 s longer."""
TOLD_SEC: Final = 0.05
"""How long the journal may take to hear of it."""
RB_AUTOBOOT: Final = 0x01234567

_logger: Final = logging.getLogger(__name__)


def reset_machine() -> None:
    """Restart at once, as reboot(2) does: without a stop, and without writing back what is cached."""
    text = "PID 1 does not answer, and has not reset this node when its lease was over: resetting it now."
    teller = threading.Thread(target=_logger.critical, args=(text,), daemon=True)
    teller.start()  # who writes the journal may stand still as well
    teller.join(TOLD_SEC)
    ctypes.CDLL(None).reboot(RB_AUTOBOOT)


class Backstop:
    """Follows the one process of the fuse from feed to feed."""

    def __init__(self, reset: Callable[[], None] = reset_machine, overdue_sec: float = OVERDUE_SEC) -> None:
        self._reset = reset
        self._overdue_sec = overdue_sec
        self._pid = 0
        self._process: int | None = None
        """A descriptor of the fuse's process: its number alone may soon be another one's."""
        self._timer: asyncio.TimerHandle | None = None

    @property
    def pid(self) -> int:
        """The process that is followed; 0 when there is none, or it has ended."""
        if self._process is None:
            return 0
        ends = select.poll()
        ends.register(self._process, select.POLLIN)
        return 0 if ends.poll(0) else self._pid

    def fed(self, pid: int, seconds: float) -> None:
        """Expect the end of the fuse's process in so many seconds, unless it is fed again."""
        if self._timer is not None:
            self._timer.cancel()
        self.follow(pid)
        self._timer = asyncio.get_running_loop().call_later(seconds + self._overdue_sec, self._look)

    def follow(self, pid: int) -> None:
        """Take a process for that of the fuse; nothing is expected of a new one before it is fed."""
        if pid == self._pid and not self._is_reaped:
            return
        if self._timer is not None:
            self._timer.cancel()
        if self._process is not None:
            os.close(self._process)
        self._pid, self._process = pid, None
        with contextlib.suppress(ProcessLookupError):
            self._process = os.pidfd_open(pid)

    @property
    def _is_reaped(self) -> bool:
        """Whether PID 1 has seen to the end of the process: the fuse was put out, or lit anew."""
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(self._process, 0)
                return False
        return True

    def _look(self) -> None:
        self._timer = None
        if not self._is_reaped:
            self._reset()
