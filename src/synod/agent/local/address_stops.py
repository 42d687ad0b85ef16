# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends synod-address@ units at the end of a lease without waiting for PID 1 (docs/safety.md, 3.7).

PID 1 starts two programs for the stop of each address, and needs longer for hundreds of them than a lease
leaves. So the agent signals the main process itself, and the monitor then removes the address.

An address is *released* when that process has ended, and the kernel afterwards shows the address on no
interface. Only the main process adds the address, and its pid was read after the unit's gate had closed. So
nothing can add the address again before the gate opens.
"""

import asyncio
import os
import signal
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.early.address.presence import absent
from synod.early.system_calls import pidfd_open, pidfd_send_signal
from synod.early.unit_names import split_name
from synod.host.string_paths import read_bytes
from synod.host.systemd.manager import Manager
from synod.loop.tasks import spawn
from synod.model.unit_state import is_address

POLL_SEC: Final = 0.05
"""The interval between two reads of the kernel's table. One read serves all addresses."""


def _is_in_unit(pid: int, unit: UnitName) -> bool:
    """Whether a process of the unit has this pid. Raises OSError if that is unknown."""
    try:
        return f"/{unit}\n".encode() in read_bytes(f"/proc/{pid}/cgroup")
    except (FileNotFoundError, ProcessLookupError):
        return False


def _is_running(pid: int, unit: UnitName) -> bool:
    """Like _is_in_unit(), but false for a zombie, which a busy PID 1 reaps late."""
    try:
        state = read_bytes(f"/proc/{pid}/stat").rpartition(b")")[2].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return False
    return state != b"Z" and _is_in_unit(pid, unit)


def _terminate(pid: int, unit: UnitName) -> None:
    with suppress(OSError):  # the caller repeats the kill
        process = pidfd_open(pid)
        try:
            if _is_in_unit(pid, unit):  # the pid may be that of another process by now
                for number in (signal.SIGTERM, signal.SIGCONT):
                    pidfd_send_signal(process, number)
        finally:
            os.close(process)


class AddressStops:
    """The running addresses whose gates have closed."""

    def __init__(self, manager: Manager, on_released: Callable[[UnitName], None]) -> None:
        self._manager = manager
        self._on_released = on_released
        self._main_pids: dict[UnitName, int] = {}
        """Of the addresses that have no stop command of an administrator."""
        self._latest_reads: dict[UnitName, object] = {}
        """An earlier read may have been answered before the gate closed."""
        self._ending: set[UnitName] = set()
        self._released: set[UnitName] = set()
        self._is_polling = False

    def is_releasable(self, unit: UnitName) -> bool:
        """Whether note() has found a run that kill() can end."""
        return unit in self._main_pids

    def is_released(self, unit: UnitName) -> bool:
        """Whether the run that note() has found has ended, and its address is gone."""
        return unit in self._released

    async def note(self, unit: UnitName) -> None:
        """Read what kill() needs. Call this for each RefreshUnit, one of which follows a closed gate."""
        self.forget(unit)
        state = self._manager.last_state(unit) if is_address(unit) else None
        if state is None or state.sub_state != "running":
            return
        read = self._latest_reads[unit] = object()
        with suppress(SynodError):  # it is then killed like any other unit
            pid, stops = await self._manager.main_pid_and_stop_commands(unit)
            is_plain = len(stops) == 1 and "/synod-address stop " in stops[0]
            if pid and is_plain and self._latest_reads.get(unit) is read:
                self._main_pids[unit] = pid

    def forget(self, unit: UnitName) -> None:
        """Drop what is known of the run of a unit."""
        self._latest_reads.pop(unit, None)
        self._main_pids.pop(unit, None)
        self._ending.discard(unit)
        self._released.discard(unit)

    def kill(self, unit: UnitName) -> bool:
        """Signal the main process of an address. Return False if PID 1 must kill this unit."""
        pid = self._main_pids.get(unit)
        if pid is not None and unit not in self._released:
            _terminate(pid, unit)
            self._ending.add(unit)
            if not self._is_polling:
                self._is_polling = True
                spawn(self._poll())
        return pid is not None

    async def _poll(self) -> None:
        while self._ending:
            await asyncio.sleep(POLL_SEC)
            with suppress(OSError, ValueError):  # without proof, the watchdog stays armed
                self._check()
        self._is_polling = False

    def _check(self) -> None:
        ended = [unit for unit in self._ending if not _is_running(self._main_pids[unit], unit)]
        units = {split_name(unit).instance or "": unit for unit in ended}
        for instance in absent(list(units)):
            self._ending.discard(units[instance])
            self._released.add(units[instance])
            self._on_released(units[instance])
