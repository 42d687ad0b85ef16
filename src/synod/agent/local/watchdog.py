# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pings the node's watchdog, and resets the machine if PID 1 fails to do so when the watchdog expires.

The watchdog is the WatchdogSec= timer of a unit with a single process. sd_notify(3) lets a privileged
process send on behalf of another process, so that unit needs no program of ours, and a ping is one datagram:
no job and no journal line. A PID 1 that resumes after a stall would take queued pings for fresh pings. The
agent therefore pings only after PID 1 has shown that it reads its socket (docs/safety.md, 3.6), and each
ping carries the remaining lease time. The agent queries PID 1 once for the process id: over the message bus,
or with systemctl(1), which needs no bus, if the bus is stalled.

After a crash PID 1 freezes for ever ("Freezing execution") while all services keep running, and its timers
never fire. The fallback detects this, because the unit's process outlives the watchdog's deadline, and
resets the machine itself (docs/safety.md, 3.3).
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
"""Allowance after expiry for a late timer of PID 1 and its kill. Other nodes wait 0.5 s longer."""
JOURNAL_FLUSH_SEC: Final = 0.05
"""How long the reset waits for its message to be written to the journal."""
RB_AUTOBOOT: Final = 0x01234567

_logger: Final = logging.getLogger(__name__)
NOTIFY_SOCKET: Final = Path("/run/systemd/notify")
SYSTEMCTL: Final = ("/usr/bin/systemctl", "show", "--property=MainPID", "--value", WATCHDOG)
BUS_SEC: Final = 0.08
"""How long to wait for the bus before querying PID 1 with systemctl."""
SYSTEMCTL_SEC: Final = 2.0
BARRIER_SEC: Final = 1.0
"""The timeout of the check that PID 1 reads its socket. The check is then repeated."""
RETRY_SEC: Final = 0.01
"""The interval between attempts while the queue of PID 1's socket is full."""
PINGS_PER_QUERY: Final = 10
"""Pings, two a second, between two queries on the bus; an unanswered query is reported."""
SILENCE: Final = "units keep running, but the cluster cannot start or stop units on this node."


def reset_machine() -> None:
    """Reset the machine immediately with reboot(2), without stopping units or syncing file systems."""
    text = "The lease of this node has expired, but PID 1 did not reset the node. Resetting it now."
    teller = threading.Thread(target=_logger.critical, args=(text,), daemon=True)
    teller.start()  # in a thread, because journald may be stalled as well
    teller.join(JOURNAL_FLUSH_SEC)
    ctypes.CDLL(None).reboot(RB_AUTOBOOT)


class WatchdogFallback:
    """Tracks the process of the watchdog unit from one ping to the next."""

    def __init__(self, reset: Callable[[], None] = reset_machine, overdue_sec: float = OVERDUE_SEC) -> None:
        self._reset = reset
        self._overdue_sec = overdue_sec
        self._pid = 0
        self._process: int | None = None
        """A descriptor of the watchdog's process; the pid alone could be reused."""
        self._timer: asyncio.TimerHandle | None = None

    @property
    def pid(self) -> int:
        """The pid of the tracked process; 0 if there is none, or if it has exited."""
        if self._process is None:
            return 0
        ends = select.poll()
        ends.register(self._process, select.POLLIN)
        return 0 if ends.poll(0) else self._pid

    def pinged(self, pid: int, seconds: float) -> None:
        """Expect the watchdog's process to end in ``seconds``, unless another ping follows."""
        if self._timer is not None:
            self._timer.cancel()
        self.follow(pid)
        self._timer = asyncio.get_running_loop().call_later(seconds + self._overdue_sec, self._look)

    def follow(self, pid: int) -> None:
        """Track this process as the watchdog's; a new process has no deadline before its first ping."""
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
        """Whether PID 1 has reaped the process, which means that the watchdog was disarmed or rearmed."""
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
    """Keeps the watchdog's deadline equal to the end of the lease."""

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
        """The last query on the bus."""
        self._feeds = 0
        """The number of pings since the bus last answered."""
        self._until = Usec(0)
        self._feeding: asyncio.Task[None] | None = None

    def ping(self, until: Usec) -> None:
        """Postpone the reset to ``until`` once PID 1 reads its socket. A waiting ping uses this deadline."""
        self._until = until
        if self._feeding is None or self._feeding.done():
            self._feeding = asyncio.get_running_loop().create_task(self._feed())
        self._feeds += 1
        if self._feeds == 2 * PINGS_PER_QUERY:
            _logger.warning("The message bus does not answer: %s", SILENCE)
        if self._feeds % PINGS_PER_QUERY == 0:
            self._question()

    async def _feed(self) -> None:
        pid = self._fallback.pid or await self._find_process()
        while pid and pid == self._fallback.pid and now() < self._until:
            if await self._is_reading():
                span = Usec(self._until - now())
                if send_watchdog(self._path, pid, span):
                    self._fallback.pinged(pid, span / USEC_PER_SEC)
                    return
            await asyncio.sleep(RETRY_SEC)

    async def _is_reading(self) -> bool:
        try:
            async with asyncio.timeout(BARRIER_SEC):
                return await pass_barrier(self._path)
        except TimeoutError:
            return False

    async def _find_process(self) -> int:
        """Query PID 1 for the watchdog's pid, on the bus if it responds. Return 0 if the pid is unknown."""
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
        """Accept a reply only if the process is unknown: a late reply may be about an earlier watchdog."""
        if pid and not self._fallback.pid:
            self._fallback.follow(pid)
