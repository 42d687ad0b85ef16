# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which delays the clock of the asyncio tests counts. time.perf_counter() is always real."""

import asyncio
import hashlib
import subprocess
import threading
import time

import pytest

from synod.base.usec import USEC_PER_SEC
from synod.loop.clock import now


def lose_the_processor() -> None:
    subprocess.run(("sleep", "0.2"), check=True)


async def test_all_clocks_count_the_idle_time_and_not_the_time_without_a_processor() -> None:
    clocks = asyncio.get_running_loop().time, time.monotonic, lambda: now() / USEC_PER_SEC
    before, real = [clock() for clock in clocks], time.perf_counter()
    lose_the_processor()
    await asyncio.sleep(0.1)
    assert [clock() - 0.1 for clock in clocks] == pytest.approx(before, abs=0.01)
    assert time.perf_counter() - real > 0.29


async def test_a_thread_that_computes_misses_no_deadline() -> None:
    def compute() -> None:
        end = time.thread_time() + 0.4
        while time.thread_time() < end:
            hashlib.pbkdf2_hmac("sha256", b"", b"", 100_000)

    await asyncio.wait_for(asyncio.to_thread(compute), 0.2)


async def test_a_thread_that_hangs_misses_its_deadline() -> None:
    released = threading.Event()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(asyncio.to_thread(released.wait, 60), 0.05)
    released.set()


async def test_a_timeout_ends_a_task_that_never_waits() -> None:
    async def spin() -> None:
        for _ in range(100_000):
            await asyncio.sleep(0)

    with pytest.raises(TimeoutError):
        await asyncio.wait_for(spin(), 0.01)


@pytest.mark.real_clock
async def test_the_marker_selects_the_real_clock() -> None:
    before = time.monotonic()
    lose_the_processor()
    assert time.monotonic() - before >= 0.2
