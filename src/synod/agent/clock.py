# SPDX-License-Identifier: LGPL-2.1-or-later
"""The time of day, the times that PID 1 tells, and the agent's incarnation."""

import time
from pathlib import Path

from synod.base.usec import Usec
from synod.log.clock import now


def wall_clock() -> Usec:
    """Return the time of day: unlike CLOCK_BOOTTIME it grows over boots, unless somebody sets it back."""
    return Usec(time.time_ns() // 1000)


def from_monotonic(stamp: int) -> Usec | None:
    """Translate a timestamp of PID 1, where 0 is never, to CLOCK_BOOTTIME; a suspend makes it later."""
    age = time.monotonic_ns() // 1000 - stamp
    return Usec(now() - age) if stamp else None


def boot_id(soft_reboots: int = 0) -> str:
    """Return this node's incarnation: the kernel's boot id and how often userspace was replaced since."""
    text = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    return f"{text}.{soft_reboots}"
