# SPDX-License-Identifier: LGPL-2.1-or-later
"""The event loop of the asyncio tests, with a clock that the load of the machine does not advance.

Time passes while the process has nothing to do, and a little with each iteration of the loop. It stands
still while any thread waits for a processor or for the disk, or is in a long computation. Idle time is not
skipped, because the kernel and child processes need it, so the clock is never ahead of the real one.
"""

import asyncio
import contextlib
import math
import selectors
import threading
import time
from pathlib import Path
from time import clock_gettime_ns, sleep
from typing import Final

import pytest

NSEC_PER_SEC: Final = 10**9
SLICE_SEC: Final = 0.02
"""The longest single wait. After each one, the other threads are examined."""
ITERATION_SEC_MAX: Final = 0.001
"""So much of an iteration's CPU time counts, so that timers also expire in a loop that is never idle."""


class VirtualClock(selectors.DefaultSelector):
    """A selector that counts the time for which it has waited in vain."""

    def __init__(self) -> None:
        super().__init__()
        self._origins = {one: clock_gettime_ns(one) for one in (time.CLOCK_MONOTONIC, time.CLOCK_BOOTTIME)}
        self._elapsed_nsec = 0
        self._cpu_sec = time.thread_time()
        self._thread = threading.current_thread()

    def read_nsec(self, clock: int = time.CLOCK_MONOTONIC) -> int:
        """Like time.clock_gettime_ns(). The time of day and CPU times stay real."""
        if clock in self._origins:
            return self._origins[clock] + self._elapsed_nsec
        return clock_gettime_ns(clock)

    def read_sec(self, clock: int = time.CLOCK_MONOTONIC) -> float:
        return self.read_nsec(clock) / NSEC_PER_SEC

    def advance(self, seconds: float) -> None:
        self._elapsed_nsec += math.ceil(seconds * NSEC_PER_SEC)

    def sleep(self, seconds: float) -> None:
        """Like time.sleep(). Code that blocks the loop while it polls must still reach its deadline."""
        sleep(seconds)
        if threading.current_thread() is self._thread:
            self.advance(seconds)

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        seconds = SLICE_SEC if timeout is None else min(timeout, SLICE_SEC)
        ready = super().select(seconds)
        is_idle = seconds > 0 and not ready and not self._is_another_thread_busy()
        before, self._cpu_sec = self._cpu_sec, time.thread_time()
        self.advance(seconds if is_idle else min(self._cpu_sec - before, ITERATION_SEC_MAX))
        return ready

    def _is_another_thread_busy(self) -> bool:
        """Whether one is runnable (R) or waits for the disk (D); see proc_pid_stat(5)."""
        for thread in set(threading.enumerate()) - {self._thread}:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has ended
                stat = Path(f"/proc/self/task/{thread.native_id}/stat").read_text()
                if stat.rpartition(")")[2].split()[0] in "RD":
                    return True
        return False


class VirtualClockLoop(asyncio.SelectorEventLoop):
    """Until it is closed, ``loop.time()``, ``time.monotonic()`` and Synod's ``now()`` are virtual."""

    def __init__(self) -> None:
        self.clock = VirtualClock()
        super().__init__(self.clock)
        self._patch = pytest.MonkeyPatch()
        for name in ("monotonic", "clock_gettime"):
            self._patch.setattr(time, name, self.clock.read_sec)
            self._patch.setattr(time, f"{name}_ns", self.clock.read_nsec)
        self._patch.setattr(time, "sleep", self.clock.sleep)

    def use_real_clock(self) -> None:
        """Jump to the real time and follow it. For fixtures; a test has the marker ``real_clock``."""
        self._patch.undo()

    def close(self) -> None:
        super().close()
        self.use_real_clock()
