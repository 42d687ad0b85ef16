# SPDX-License-Identifier: LGPL-2.1-or-later
"""The machine is reset if the watchdog's process outlives its deadline, and in no other case."""

import asyncio
import os
import subprocess
from collections.abc import Iterator

import pytest

from synod.agent.local.watchdog import WatchdogFallback

SPAN_SEC = 0.2


@pytest.fixture
def watchdog() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(("sleep", "60")) as process:
        yield process
        process.kill()


async def test_a_watchdog_that_outlives_its_time_resets_the_machine(
    watchdog: subprocess.Popen[bytes],
) -> None:
    resets: list[str] = []
    fallback = WatchdogFallback(lambda: resets.append("reset"), SPAN_SEC)
    for _ in range(3):
        fallback.pinged(watchdog.pid, SPAN_SEC)
        await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets
    await asyncio.sleep(SPAN_SEC)
    assert resets == ["reset"]


async def test_a_disarmed_watchdog_resets_nothing(watchdog: subprocess.Popen[bytes]) -> None:
    resets: list[str] = []
    WatchdogFallback(lambda: resets.append("reset"), SPAN_SEC).pinged(watchdog.pid, 0)
    watchdog.kill()
    watchdog.wait()
    await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets


async def test_a_new_watchdog_is_not_held_to_the_time_of_the_last(watchdog: subprocess.Popen[bytes]) -> None:
    resets: list[str] = []
    fallback = WatchdogFallback(lambda: resets.append("reset"), SPAN_SEC)
    fallback.pinged(watchdog.pid, 0)
    fallback.follow(os.getpid())
    await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets


async def test_a_process_that_nobody_reaps_resets_the_machine(watchdog: subprocess.Popen[bytes]) -> None:
    reset = asyncio.Event()
    fallback = WatchdogFallback(reset.set, SPAN_SEC)
    fallback.pinged(watchdog.pid, 0)
    watchdog.kill()
    fallback.follow(watchdog.pid)
    await asyncio.wait_for(reset.wait(), 5)
