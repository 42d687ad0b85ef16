# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the stubs from staying suspended.

``systemctl kill --signal=STOP``, the usual way to play a hang, reaches the stub as well as the resource's
daemon. A suspended stub checks nothing and reports nothing, so the hung resource would pass for healthy.
The kernel drops a SIGCONT for a process that runs, without waking it; see signal(7).
"""

import os
import signal
from contextlib import suppress


class Processes:
    """Each process that has connected as a stub, until it has ended, whichever program it executes then."""

    def __init__(self) -> None:
        self._pidfds: dict[int, int] = {}

    def add(self, pid: int) -> None:
        """Begin to keep a process running, unless it has ended."""
        if pid in self._pidfds:
            os.close(self._pidfds.pop(pid))
        with suppress(OSError):
            self._pidfds[pid] = os.pidfd_open(pid)

    def resume(self) -> None:
        """Send SIGCONT to each process, and forget those that have ended."""
        for pid, pidfd in list(self._pidfds.items()):
            try:
                signal.pidfd_send_signal(pidfd, signal.SIGCONT)
            except OSError:
                os.close(self._pidfds.pop(pid))
