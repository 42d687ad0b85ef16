# SPDX-License-Identifier: LGPL-2.1-or-later
"""An inhibitor lock of logind that blocks suspend and hibernation.

Safety must not depend on this module, because a node may have no logind, and root can override a lock.
Source: org.freedesktop.login1(5), systemd-inhibit(1).
"""

import asyncio
import logging
import os
from typing import Final

from synod.base.errors import SynodError
from synod.host.systemd.bus import Bus
from synod.loop.tasks import spawn

NAME: Final = "org.freedesktop.login1"
PATH: Final = "/org/freedesktop/login1"
MANAGER: Final = NAME + ".Manager"
REASON: Final = "This node runs exclusive units of a cluster"
RETRY_SEC: Final = 30.0

_logger = logging.getLogger(__name__)


class SleepInhibitor:
    """Holds the lock while it is wanted. It survives a restart of logind, but not of this process."""

    def __init__(self, address: str | None = None) -> None:
        """``address`` is that of the bus, by default the system bus."""
        self._bus = Bus(address=address, needs_unix_fds=True)
        self._is_wanted = False
        self._descriptor: int | None = None
        self._taking: asyncio.Task[None] | None = None
        """Not cancelled, because a lock that is on its way would then never be released."""

    def set(self, *, is_wanted: bool) -> None:
        """Take the lock in the background, or release it. This is idempotent."""
        self._is_wanted = is_wanted
        if not is_wanted and self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
        elif is_wanted and self._descriptor is None and (self._taking is None or self._taking.done()):
            self._taking = spawn(self._take())

    async def _take(self) -> None:
        level = logging.WARNING
        while self._is_wanted and self._descriptor is None:
            try:
                self._descriptor = await self._inhibit()
            except SynodError as error:
                _logger.log(level, "Cannot keep this machine from being suspended, retrying: %s", error)
                level = logging.DEBUG
                await asyncio.sleep(RETRY_SEC)
        self.set(is_wanted=self._is_wanted)

    async def _inhibit(self) -> int:
        async with self._bus.passing() as bus:  # the lock is the descriptor, and needs no connection
            reply = await bus.call(
                destination=NAME,
                path=PATH,
                interface=MANAGER,
                member="Inhibit",
                signature="ssss",
                body=("sleep", "Synod", REASON, "block"),
            )
        descriptor: int = reply.unix_fds[reply.body[0]]
        os.set_inheritable(descriptor, False)  # the agent re-executes itself
        return descriptor
