# SPDX-License-Identifier: LGPL-2.1-or-later
"""Feeds the fuse: keep-alive messages to PID 1 on behalf of the one process of synod-fuse.service.

sd_notify(3) lets a privileged process send for another one. So the fuse needs no program of ours, and a feed
is one datagram: no job, and no line in the journal. A PID 1 that stands still takes old feeds for new ones
when it goes on, so there is no feed before it has shown that it reads them (safety rule 3.6); each says how
much of the lease is left by then. Which process it is, PID 1 has to say once; where the message bus stands
still, systemctl(1) asks, which does without.

Resets the machine when PID 1 should have done it and did not (safety rule 3.3).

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
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.fencing.watchdog import WATCHDOG
from synod.host.fence.process import Ended, run
from synod.host.notify import pass_barrier, send_watchdog
from synod.host.systemd.manager import Manager
from synod.log.runtime.clock import now

OVERDUE_SEC: Final = 0.3
"""After the end of the fuse: how late a timer of PID 1 may be, and its kill. Others wait 0.5 s longer."""
TOLD_SEC: Final = 0.05
"""How long the journal may take to hear of it."""
RB_AUTOBOOT: Final = 0x01234567

_logger: Final = logging.getLogger(__name__)
NOTIFY_SOCKET: Final = Path("/run/systemd/notify")
SYSTEMCTL: Final = ("/usr/bin/systemctl", "show", "--property=MainPID", "--value", WATCHDOG)
BUS_SEC: Final = 0.08
"""How long the bus may take before PID 1 is asked without it."""
SYSTEMCTL_SEC: Final = 2.0
BARRIER_SEC: Final = 1.0
"""After this long PID 1 is asked anew whether it reads."""
RETRY_SEC: Final = 0.01
"""Between two attempts while the queue of PID 1's socket is full."""
SILENT_FEEDS: Final = 10
"""Feeds, two in a second, between two questions on the bus; of one without an answer somebody is told."""
SILENCE: Final = "units run on, and what the cluster starts or stops on this node waits for it."


def reset_machine() -> None:
    """Restart at once, as reboot(2) does: without a stop, and without writing back what is cached."""
    text = "PID 1 does not answer, and has not reset this node when its lease was over: resetting it now."
    teller = threading.Thread(target=_logger.critical, args=(text,), daemon=True)
    teller.start()  # who writes the journal may stand still as well
    teller.join(TOLD_SEC)
    ctypes.CDLL(None).reboot(RB_AUTOBOOT)


class WatchdogFallback:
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


class WatchdogPinger:
    """Keeps the end of the fuse at that of the lease."""

    def __init__(
        self,
        manager: Manager,
        fallback: WatchdogFallback,
        path: Path = NOTIFY_SOCKET,
        systemctl: Sequence[str] = SYSTEMCTL,
    ) -> None:
        self._manager = manager
        self._path = path
        self._systemctl = systemctl
        self._fallback = fallback
        self._asked: asyncio.Task[None] | None = None
        """The last question on the bus."""
        self._feeds = 0
        """Since the bus has answered."""
        self._until = Usec(0)
        self._feeding: asyncio.Task[None] | None = None

    def feed(self, until: Usec) -> None:
        """Put the reset off to ``until`` as soon as PID 1 listens; a feed that still waits says this too."""
        self._until = until
        if self._feeding is None or self._feeding.done():
            self._feeding = asyncio.get_running_loop().create_task(self._feed())
        self._feeds += 1
        if self._feeds == 2 * SILENT_FEEDS:
            _logger.warning("The message bus does not answer: %s", SILENCE)
        if self._feeds % SILENT_FEEDS == 0:
            self._question()

    async def _feed(self) -> None:
        pid = self._fallback.pid or await self._find_process()
        while pid and pid == self._fallback.pid and now() < self._until:
            if await self._is_reading():
                span = Usec(self._until - now())
                if send_watchdog(self._path, pid, span):
                    self._fallback.fed(pid, span / USEC_PER_SEC)
                    return
            await asyncio.sleep(RETRY_SEC)

    async def _is_reading(self) -> bool:
        try:
            async with asyncio.timeout(BARRIER_SEC):
                return await pass_barrier(self._path)
        except TimeoutError:
            return False

    async def _find_process(self) -> int:
        """Ask PID 1 for the process of the fuse, on the bus if that answers; 0 when none is known."""
        await asyncio.wait((self._question(),), timeout=BUS_SEC)
        if self._feeds and not self._fallback.pid:
            with contextlib.suppress(OSError, ValueError):
                ended = await run(self._systemctl, stdin="", environment={}, seconds=SYSTEMCTL_SEC)
                self._note(int(ended.stdout) if isinstance(ended, Ended) else 0)
        return self._fallback.pid

    def _question(self) -> asyncio.Task[None]:
        if self._asked is None or self._asked.done():
            self._asked = asyncio.get_running_loop().create_task(self._ask_bus())
        return self._asked

    async def _ask_bus(self) -> None:
        with contextlib.suppress(SynodError):
            self._note(await self._manager.main_pid(WATCHDOG))
            self._feeds = 0

    def _note(self, pid: int) -> None:
        """Take an answer, unless the process is known: a late one may tell of an earlier fuse."""
        if pid and not self._fallback.pid:
            self._fallback.follow(pid)
