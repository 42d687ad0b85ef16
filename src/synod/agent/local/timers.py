# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes ReadTimer and StampTimer. Source: org.freedesktop.systemd1(5), "Timer Unit Objects"."""

import logging
import os
import time
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.engine.protocol.events import TimerRead
from synod.host.systemd.manager import Manager
from synod.model.unit_state import DOWN_STATES, gate_of

_INFINITY: Final = (1 << 64) - 1
_STAMPS: Final = Path("/var/lib/systemd/timers")

_logger = logging.getLogger(__name__)


def stamp_timer(unit: UnitName, at_usec: int) -> None:
    """Advance a timer's time stamp. Without one, PID 1 makes up for no run. It ignores one in the future."""
    path, at_nsec = _STAMPS / f"stamp-{unit}", min(at_usec * 1000, time.time_ns())
    try:
        if path.stat().st_mtime_ns < at_nsec:
            os.utime(path, ns=(at_nsec, at_nsec))
    except FileNotFoundError:
        pass
    except OSError as error:
        _logger.warning("'%s' may repeat its last run: cannot change %s: %s", unit, path, error.strerror)


async def read_timer(manager: Manager, unit: UnitName) -> TimerRead:
    """Read a timer. The result names no service if PID 1 does not answer, or the timer is not active."""
    try:
        return await _read(manager, unit)
    except SynodError:
        return TimerRead(unit=unit)


async def _read(manager: Manager, unit: UnitName) -> TimerRead:
    found = await manager.properties(unit)
    if found.get("ActiveState") != "active":
        return TimerRead(unit=unit)
    now_usec = time.time_ns() // 1000
    clock = time.CLOCK_BOOTTIME if found["WakeSystem"] else time.CLOCK_MONOTONIC
    offsets = {"Realtime": 0, "Monotonic": now_usec - time.clock_gettime_ns(clock) // 1000}
    times = ((found[f"NextElapseUSec{kind}"], offset) for kind, offset in offsets.items())
    due_usec = min((at + offset for at, offset in times if 0 < at < _INFINITY), default=0)
    # These lack RandomizedDelaySec=. An OnCalendar= without a further event keeps the time of its last one.
    events = [at for _, _, at in found["TimersCalendar"] if at > found["LastTriggerUSec"]]
    elapsed_at = found["LastTriggerUSecMonotonic"]
    has_elapsed = 0 < elapsed_at < _INFINITY
    has_failed = has_elapsed and await _has_failed_at_gate(manager, UnitName(found["Unit"]), elapsed_at)
    return TimerRead(
        unit=unit,
        service=found["Unit"],
        now_usec=now_usec,
        due_usec=min([due_usec, *events]),
        is_elapsing=found["SubState"] == "running" or 0 < due_usec <= now_usec,
        has_elapsed=has_elapsed,
        gate_failure=elapsed_at if has_failed else 0,
        last_usec=found["LastTriggerUSec"] if has_elapsed and found["Persistent"] else 0,
    )


async def _has_failed_at_gate(manager: Manager, unit: UnitName, since_usec: int) -> bool:
    """Whether a unit's gate has failed since a time of CLOCK_MONOTONIC, and the unit has been down since."""
    found = await manager.properties(unit)
    last_usec = max(found["ConditionTimestampMonotonic"], found["InactiveEnterTimestampMonotonic"])
    if (
        found["ActiveState"] not in DOWN_STATES
        or last_usec >= since_usec
        or gate_of(unit) not in found["Requires"]
    ):
        return False
    gate = await manager.properties(gate_of(unit))
    return bool(gate["ActiveState"] == "failed" and gate["InactiveEnterTimestampMonotonic"] >= since_usec)
