# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells the engine whether PID 1 answers, and bypasses a message bus that does not (docs/safety.md, 3.17).

Any reply of PID 1 counts, not only that to a ping: on a busy machine a ping waits behind other calls.
An error does not count, because a node whose calls are all refused cannot act either.
"""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable
from typing import Final

from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.events import Event, ManagerChecked
from synod.host.systemd.bus import Bus, Peer
from synod.host.systemd.manager import Manager
from synod.host.systemd.names import NAME, PRIVATE_SOCKET, SYSTEM_BUS_SOCKET

CHECK_SEC: Final = 5.0
"""The interval between two checks. A restart of the message bus takes less time."""
PING_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a ping may take. With CHECK_SEC, it limits how late a silence is noticed."""

_logger = logging.getLogger(__name__)


class ManagerMonitor:
    """Feeds ManagerChecked after each check, because a new engine knows of no earlier check."""

    def __init__(self, bus: Bus, manager: Manager, feed: Callable[[Event], None]) -> None:
        self._bus = bus
        self._manager = manager
        self._feed = feed
        self._is_silent = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_checked())
            tasks.create_task(self._keep_reachable())

    async def _keep_checked(self) -> None:
        while True:
            replies = self._bus.replies
            await asyncio.sleep(CHECK_SEC)
            if replies == self._bus.replies:
                with contextlib.suppress(SynodError):
                    await self._manager.ping(PING_USEC)
            is_answering, has_bus = replies != self._bus.replies, self._bus.peer is None
            self._is_silent.clear() if is_answering else self._is_silent.set()
            is_reloading = self._manager.is_reloading
            self._feed(ManagerChecked(is_answering=is_answering, has_bus=has_bus, is_reloading=is_reloading))
            if not has_bus:
                # PID 1 holds back its signals on all connections while 1,024 messages wait for the bus.
                self._manager.poll()

    async def _keep_reachable(self) -> None:
        """Use PID 1's private socket for as long as it answers there, but not through the bus."""
        while await self._is_silent.wait():
            replies = self._bus.replies
            await _greeting(PRIVATE_SOCKET)
            await asyncio.sleep(CHECK_SEC)
            await _greeting(PRIVATE_SOCKET)  # the first may have come between two slow reloads
            if replies != self._bus.replies or not self._is_silent.is_set():
                continue
            _logger.warning("PID 1 does not answer through the message bus, using its private socket.")
            self._bus.connect_to(Peer(name=NAME, path=PRIVATE_SOCKET))
            while not await _answers_through_bus(self._manager):  # noqa: ASYNC110 (there is no signal)
                await asyncio.sleep(CHECK_SEC)
            _logger.info("The message bus works again.")
            self._is_silent.clear()
            self._bus.connect_to(None)


async def _answers_through_bus(manager: Manager) -> bool:
    await _greeting(SYSTEM_BUS_SOCKET)
    try:
        async with Bus(timeout_usec=PING_USEC).passing() as bus:
            await manager.ping(bus=bus)
    except SynodError:
        return False
    return True


async def _greeting(path: str) -> None:
    """Return when the D-Bus server on a socket has answered an authentication.

    There is no timeout: each new attempt would stay in the queue of a server that hangs, until that is full.
    """
    while True:
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_unix_connection(path)
            with contextlib.closing(writer):
                writer.write(b"\0AUTH EXTERNAL %s\r\n" % str(os.getuid()).encode().hex().encode())
                if await reader.readline():
                    return
        await asyncio.sleep(CHECK_SEC)
