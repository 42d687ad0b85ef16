# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes ReadTimer. Source: org.freedesktop.systemd1(5), "Timer Unit Objects"."""

import time
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.engine.protocol.events import TimerRead
from synod.host.systemd.manager import Manager

_INFINITY: Final = (1 << 64) - 1


async def read_timer(manager: Manager, unit: UnitName) -> TimerRead:
    """Read a timer. The result names no job if PID 1 does not answer, or the timer is not active."""
    try:
        found = await manager.properties(unit)
    except SynodError:
        return TimerRead(unit=unit)
    if found.get("ActiveState") != "active":
        return TimerRead(unit=unit)
    now_usec = time.time_ns() // 1000
    clock = time.CLOCK_BOOTTIME if found["WakeSystem"] else time.CLOCK_MONOTONIC
    offsets = {"Realtime": 0, "Monotonic": now_usec - time.clock_gettime_ns(clock) // 1000}
    times = ((found[f"NextElapseUSec{kind}"], offset) for kind, offset in offsets.items())
    due_usec = min((at + offset for at, offset in times if 0 < at < _INFINITY), default=0)
    return TimerRead(
        unit=unit,
        job=found["Unit"],
        now_usec=now_usec,
        due_usec=due_usec,
        is_elapsing=found["SubState"] == "running" or 0 < due_usec <= now_usec,
        has_elapsed=0 < found["LastTriggerUSecMonotonic"] < _INFINITY,
    )
