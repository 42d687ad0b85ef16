# SPDX-License-Identifier: LGPL-2.1-or-later
"""The load that a proposer program puts on a log, whichever log it is.

Requests come on standard input, one per line; each reply is a line of JSON. Times are seconds of
CLOCK_MONOTONIC, which all hosts share.
"""

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from synod.base.ids import NodeName

ENTRY_BYTES: Final = 256
WARM_UP_SEC: Final = 0.3
"""Not counted at the beginning of a load: the interpreter and the windows of TCP find their pace."""
PROBE_SEC: Final = 0.01
"""Between two writes while it is watched how long there are none."""

Write = Callable[[bytes], Awaitable[object]]


def arguments() -> tuple[Path, dict[NodeName, str]]:
    """Parse the arguments of a member, ``DISK NODE=ADDRESS...``."""
    pairs = (word.split("=") for word in sys.argv[2:])
    return Path(sys.argv[1]), {NodeName(name): address for name, address in pairs}


async def serve(write: Write, role: Callable[[], str], failures: tuple[type[Exception], ...]) -> None:
    """Serve requests until standard input ends; ``failures`` are what a write may raise."""
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        match line.split():
            case ["load", proposers, seconds]:
                answer: object = await load(write, int(proposers), float(seconds))
            case ["watch", seconds]:
                answer = await watch(write, float(seconds), failures)
            case _:
                answer = role()
        print(json.dumps(answer), flush=True)


async def load(write: Write, proposers: int, seconds: float) -> dict[str, float]:
    """Let proposers write one entry after the other; return entries per second, and latencies in ms."""
    begin = time.monotonic() + WARM_UP_SEC
    end = begin + seconds
    latencies: list[float] = []

    async def propose(number: int) -> None:
        payload = f"{number} ".encode().ljust(ENTRY_BYTES, b".")
        while (asked := time.monotonic()) < end:
            await write(payload)
            answered = time.monotonic()
            if asked >= begin:
                latencies.append(answered - asked)

    await asyncio.gather(*map(propose, range(proposers)))
    latencies.sort()
    return {
        "throughput": len(latencies) / seconds,
        "p50": 1000 * latencies[len(latencies) // 2],
        "p99": 1000 * latencies[len(latencies) * 99 // 100],
    }


async def watch(write: Write, seconds: float, failures: tuple[type[Exception], ...]) -> list[float]:
    """Begin a write every PROBE_SEC, whatever became of those before; return when one succeeded."""
    end = time.monotonic() + seconds
    successes: list[float] = []

    async def probe() -> None:
        with contextlib.suppress(*failures):
            await write(bytes(ENTRY_BYTES))
            successes.append(time.monotonic())

    async with asyncio.TaskGroup() as probes:
        probing = []
        while time.monotonic() < end:
            probing.append(probes.create_task(probe()))
            await asyncio.sleep(PROBE_SEC)
        for one in probing:
            one.cancel()
    return sorted(successes)
