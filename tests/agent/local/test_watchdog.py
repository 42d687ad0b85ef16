# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent pings the watchdog only while PID 1 reads notifications.

These tests need root, because they send notifications on behalf of another process.
"""

import asyncio
import contextlib
import socket
import struct
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from synod.agent.local.watchdog import BARRIER_SEC, PINGS_PER_QUERY, WatchdogFallback, WatchdogPinger
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.runtime.clock import now

pytestmark = pytest.mark.root  # only root may send a notification in the name of another process

_CREDENTIALS = struct.Struct("iII")


class Manager:
    """PID 1 with its watchdog unit, behind a bus that may stall."""

    def __init__(self, folder: Path) -> None:
        self.path, self.shown = folder / "notify", folder / "shown"
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(str(self.path))
        self.watchdog = subprocess.Popen(("sleep", "60"))
        self.pinged: list[int] = []
        self.spans: list[int] = []
        self.bus = asyncio.Event()
        self.bus.set()
        fallback = WatchdogFallback(reset=lambda: None)  # not the machine of the tests
        self.pinger = WatchdogPinger(self, fallback, self.path, ("/bin/cat", str(self.shown)))  # type: ignore[arg-type]

    async def main_pid(self, unit: str) -> int:
        await self.bus.wait()
        return self.watchdog.pid

    def read(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while True:  # the kernel closes a descriptor for which there is no room
                text, (sender,), _, _ = self.socket.recvmsg(100, socket.CMSG_SPACE(_CREDENTIALS.size))
                if text.startswith(b"WATCHDOG"):
                    self.pinged.append(_CREDENTIALS.unpack(sender[2])[0])
                    self.spans.append(int(text.split()[0].removeprefix(b"WATCHDOG_USEC=")))

    async def ping(self, seconds: float = 3, *, busy_sec: float = 0) -> list[int]:
        """Return the processes that were pinged, while PID 1 read nothing at first."""
        loop, self.pinged = asyncio.get_running_loop(), []
        self.pinger.ping(Usec(now() + int(seconds * USEC_PER_SEC)))
        await asyncio.sleep(busy_sec)
        loop.add_reader(self.socket, self.read)
        assert self.pinger._feeding is not None
        await self.pinger._feeding
        loop.remove_reader(self.socket)
        self.read()
        return self.pinged

    def disarm(self) -> None:
        self.watchdog.kill()
        self.watchdog.wait()


@pytest.fixture
async def manager(tmp_path: Path) -> AsyncIterator[Manager]:
    manager = Manager(tmp_path)
    yield manager
    manager.disarm()
    manager.socket.close()


async def test_a_manager_that_stands_still_finds_no_old_feed_when_it_goes_on(manager: Manager) -> None:
    assert await manager.ping() == [manager.watchdog.pid]
    assert await manager.ping(0.05, busy_sec=0.1) == []
    assert await manager.ping() == [manager.watchdog.pid]


@pytest.mark.parametrize("busy_sec", [0.3, BARRIER_SEC + 0.1])
async def test_a_late_feed_says_what_is_left_of_the_lease(manager: Manager, busy_sec: float) -> None:
    assert await manager.ping(10, busy_sec=busy_sec) == [manager.watchdog.pid]
    assert 0 < manager.spans[0] <= (10 - busy_sec) * USEC_PER_SEC


async def test_renewals_that_wait_together_are_one_feed_for_the_last(manager: Manager) -> None:
    manager.pinger.ping(Usec(now() + USEC_PER_SEC))
    await asyncio.sleep(0.1)
    assert await manager.ping(60) == [manager.watchdog.pid]
    assert manager.spans[0] > USEC_PER_SEC


async def test_a_manager_that_is_too_busy_for_queries_is_pinged(
    manager: Manager, caplog: pytest.LogCaptureFixture
) -> None:
    assert await manager.ping() == [manager.watchdog.pid]
    manager.bus.clear()
    for _ in range(3 * PINGS_PER_QUERY):
        assert await manager.ping() == [manager.watchdog.pid]
    assert caplog.text.count("The message bus does not answer") == 1


async def test_a_full_queue_costs_no_feed(manager: Manager) -> None:
    with contextlib.suppress(BlockingIOError):
        for _ in range(10_000):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as other:
                other.sendto(b"STATUS=waiting", str(manager.path))
    assert await manager.ping(busy_sec=0.05) == [manager.watchdog.pid]


async def test_behind_a_frozen_bus_systemctl_names_the_process(manager: Manager) -> None:
    manager.bus.clear()
    assert await manager.ping() == []
    manager.shown.write_text(f"{manager.watchdog.pid}\n")
    assert await manager.ping() == [manager.watchdog.pid]


async def test_a_rearmed_watchdog_is_pinged(manager: Manager) -> None:
    assert await manager.ping() == [manager.watchdog.pid]
    manager.disarm()
    manager.watchdog = subprocess.Popen(("sleep", "60"))  # noqa: ASYNC220
    assert await manager.ping() == [manager.watchdog.pid]
