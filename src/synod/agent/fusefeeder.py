# SPDX-License-Identifier: LGPL-2.1-or-later
"""Feeds the fuse: keep-alive messages to PID 1 on behalf of the one process of synod-fuse.service.

sd_notify(3) lets a privileged process send for another one. So the fuse needs no program of ours, and a feed
is one datagram: no job, and no line in the journal. A PID 1 that stands still takes old feeds for new ones
when it goes on, so there is no feed before it has shown that it reads them (safety rule 3.6); each says how
much of the lease is left by then. Which process it is, PID 1 has to say once; where the message bus stands
still, systemctl(1) asks, which does without.
"""

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from synod.agent.backstop import Backstop
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.devices.process import Ended, run
from synod.engine.guard import FUSE
from synod.log.clock import now
from synod.systemd.keepalive import pass_barrier, send_watchdog
from synod.systemd.manager import Manager

NOTIFY_SOCKET: Final = Path("/run/systemd/notify")
SYSTEMCTL: Final = ("/usr/bin/systemctl", "show", "--property=MainPID", "--value", FUSE)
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

_logger: Final = logging.getLogger(__name__)


class FuseFeeder:
    """Keeps the end of the fuse at that of the lease."""

    def __init__(
        self,
        manager: Manager,
        backstop: Backstop,
        path: Path = NOTIFY_SOCKET,
        systemctl: Sequence[str] = SYSTEMCTL,
    ) -> None:
        self._manager = manager
        self._path = path
        self._systemctl = systemctl
        self._backstop = backstop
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
        pid = self._backstop.pid or await self._find_process()
        while pid and pid == self._backstop.pid and now() < self._until:
            if await self._is_reading():
                span = Usec(self._until - now())
                if send_watchdog(self._path, pid, span):
                    self._backstop.fed(pid, span / USEC_PER_SEC)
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
        if self._feeds and not self._backstop.pid:
            with contextlib.suppress(OSError, ValueError):
                ended = await run(self._systemctl, stdin="", environment={}, seconds=SYSTEMCTL_SEC)
                self._note(int(ended.stdout) if isinstance(ended, Ended) else 0)
        return self._backstop.pid

    def _question(self) -> asyncio.Task[None]:
        if self._asked is None or self._asked.done():
            self._asked = asyncio.get_running_loop().create_task(self._ask_bus())
        return self._asked

    async def _ask_bus(self) -> None:
        with contextlib.suppress(SynodError):
            self._note(await self._manager.main_pid(FUSE))
            self._feeds = 0

    def _note(self, pid: int) -> None:
        """Take an answer, unless the process is known: a late one may tell of an earlier fuse."""
        if pid and not self._backstop.pid:
            self._backstop.follow(pid)
