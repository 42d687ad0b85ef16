# SPDX-License-Identifier: LGPL-2.1-or-later
"""The moment at which PID 1 spawns the process of a gate.

To move it into its cgroup the kernel may wait for a grace period of RCU, 10 to 25 ms, in which PID 1 neither
answers nor takes another job. A signal does not say what a job is for, and may be old; a cgroup that is
there and still empty shows that the gate is being started, and now. Where that is missed the gate asks by
itself. Source: the kernel's admin-guide/cgroup-v2, "favordynmods".
"""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Final

from synod.base.ids import UnitName
from synod.model.unit import gate_of
from synod.systemd.cgroup import CGROUP_ROOT, is_vacant

GATES: Final = r"/system.slice/system-synod\x2dgate.slice"
"""The cgroup of the template's instances: systemd.service(5), "Default Dependencies"."""
AGAIN_SEC: Final = 0.001
LOOKS_MAX: Final = 8
"""A gate that has not begun by then waits for other jobs, and the kernel's wait is over before its turn."""


class Spawns:
    """Looks out for one gate at a time; ``spawning`` is told its unit, until it says that it has enough."""

    def __init__(self, spawning: Callable[[UnitName], bool], root: Path = CGROUP_ROOT) -> None:
        self._spawning = spawning
        self._root = root
        self._unit: UnitName | None = None
        self._next: asyncio.Handle | None = None

    def gate_queued(self, unit: UnitName) -> None:
        """Begin to look, after the signals that have come with this one."""
        if self._unit is None:
            self._unit = unit
            self._next = asyncio.get_running_loop().call_soon(self._look, unit, LOOKS_MAX)

    def job_removed(self, unit: UnitName) -> None:
        """Look no more when the gate is over, or the job that it came with."""
        if self._unit is not None and self._next is not None and unit in (self._unit, gate_of(self._unit)):
            self._next.cancel()
            self._unit = None

    def _look(self, unit: UnitName, left: int) -> None:
        is_told = is_vacant(f"{GATES}/{gate_of(unit)}", self._root) and self._spawning(unit)
        if not is_told and left > 1:
            self._next = asyncio.get_running_loop().call_later(AGAIN_SEC, self._look, unit, left - 1)
        else:
            self._unit = None
