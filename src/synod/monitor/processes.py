# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the stubs from staying suspended.

``systemctl kill --signal=STOP``, the usual way to play a hang, reaches the stub as well as the resource's
daemon. A suspended stub checks nothing and reports nothing, so the hung resource would pass for healthy.
The kernel drops a SIGCONT for a process that runs, without waking it; see signal(7).
"""

import os
import selectors
import signal
from contextlib import suppress
from functools import partial

from synod.early.system_calls import pidfd_open, pidfd_send_signal


class Processes:
    """Each process that has connected as a stub, until it has ended, whichever program it executes then."""

    def __init__(self, selector: selectors.BaseSelector) -> None:
        """The caller of ``selector`` must call the data of each key that is ready."""
        self._selector = selector
        self._pidfds: dict[int, int] = {}

    def add(self, pid: int) -> None:
        """Begin to keep a process running, unless it has ended."""
        if pid not in self._pidfds:
            with suppress(OSError):
                self._pidfds[pid] = pidfd = pidfd_open(pid)
                self._selector.register(pidfd, selectors.EVENT_READ, partial(self._ended, pid))

    def _ended(self, pid: int) -> None:
        self._selector.unregister(pidfd := self._pidfds.pop(pid))
        os.close(pidfd)

    def resume(self) -> None:
        """Send SIGCONT to each process."""
        for pidfd in self._pidfds.values():
            with suppress(OSError):  # it has just ended
                pidfd_send_signal(pidfd, signal.SIGCONT)
