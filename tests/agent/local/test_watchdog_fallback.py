# SPDX-License-Identifier: LGPL-2.1-or-later
"""The machine is reset when the fuse's process lives on after its time, and in no other case."""

import asyncio
import os
import subprocess
from collections.abc import Iterator

import pytest

from synod.agent.local.watchdog import Backstop

SPAN_SEC = 0.2


@pytest.fixture
def fuse() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(("sleep", "60")) as process:
        yield process
        process.kill()


async def test_a_fuse_that_outlives_its_time_resets_the_machine(fuse: subprocess.Popen[bytes]) -> None:
    resets: list[str] = []
    backstop = Backstop(lambda: resets.append("reset"), SPAN_SEC)
    for _ in range(3):
        backstop.fed(fuse.pid, SPAN_SEC)
        await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets
    await asyncio.sleep(SPAN_SEC)
    assert resets == ["reset"]


async def test_a_fuse_that_was_put_out_resets_nothing(fuse: subprocess.Popen[bytes]) -> None:
    resets: list[str] = []
    Backstop(lambda: resets.append("reset"), SPAN_SEC).fed(fuse.pid, 0)
    fuse.kill()
    fuse.wait()
    await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets


async def test_a_new_fuse_is_not_held_to_the_time_of_the_last(fuse: subprocess.Popen[bytes]) -> None:
    resets: list[str] = []
    backstop = Backstop(lambda: resets.append("reset"), SPAN_SEC)
    backstop.fed(fuse.pid, 0)
    backstop.follow(os.getpid())
    await asyncio.sleep(SPAN_SEC * 1.5)
    assert not resets


async def test_a_process_that_nobody_reaps_resets_the_machine(fuse: subprocess.Popen[bytes]) -> None:
    reset = asyncio.Event()
    backstop = Backstop(reset.set, SPAN_SEC)
    backstop.fed(fuse.pid, 0)
    fuse.kill()
    backstop.follow(fuse.pid)
    await asyncio.wait_for(reset.wait(), 5)
