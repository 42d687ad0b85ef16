# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends exclusive services and proves their end without PID 1 (docs/safety.md, 3.24).

Soon after a unit has started, the agent reads its *run* from PID 1: the main process and the control group.
The run is *sealed* if that process is still alive after the gate has closed. PID 1 begins no other run while
it lives, so every later start finds the closed gate. The kernel alone then shows the end of the unit.

PID 1 still does the orderly stop, or the agent would have to repeat its order, its signals and its commands.
"""

import asyncio
import os
import signal
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.base.errors import IndefiniteError, SynodError
from synod.base.ids import UnitName
from synod.early.address.presence import absent
from synod.early.system_calls import pidfd_open, pidfd_send_signal
from synod.early.unit_names import split_name
from synod.host.paths import Paths
from synod.host.string_paths import exists, read_bytes
from synod.host.systemd import cgroup
from synod.host.systemd.manager import Manager
from synod.host.systemd.stop_commands import ends_with_processes, stays_behind_gate
from synod.host.systemd.unitstate import UnitState
from synod.loop.tasks import spawn
from synod.model.unit_state import is_address

DELAY_SEC: Final = 1.0
"""How long the read of a run is deferred, so that it does not delay the starts of dependents."""
READERS: Final = 16
"""The number of concurrent reads. A busy PID 1 answers all waiting calls between two batches of jobs."""


def _birth(pid: int) -> bytes:
    """Return when a process began, or b"" if it has exited. Raises OSError. Source: proc_pid_stat(5)."""
    try:
        fields = read_bytes(f"/proc/{pid}/stat").rpartition(b")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return b""
    return b"" if fields[0] == b"Z" else fields[19]  # a busy PID 1 reaps late


@dataclass(frozen=True, slots=True)
class _Run:
    group: str
    pid: int
    birth: bytes

    def is_alive(self) -> bool:
        """Whether the main process still runs. Raises OSError."""
        return _birth(self.pid) == self.birth

    def terminate(self) -> None:
        """Ask the main process to exit. Raises OSError."""
        process = pidfd_open(self.pid)
        try:
            if self.is_alive():  # the pid may be that of another process by now
                for number in (signal.SIGTERM, signal.SIGCONT):
                    pidfd_send_signal(process, number)
        finally:
            os.close(process)


class Killer:
    """The runs of the exclusive services that are *killable*: their end needs nothing from PID 1."""

    def __init__(self, manager: Manager, on_killable: Callable[[UnitName], None]) -> None:
        self._manager = manager
        self._on_killable = on_killable
        self._grants: Final = str(Paths.from_environment().grants)
        self._units: Collection[UnitName] = ()
        self._runs: dict[UnitName, _Run | None] = {}
        """None for a run that is not killable."""
        self._sealed: set[UnitName] = set()
        self._unread: dict[UnitName, object] = {}
        """Each unit has a token, which is replaced if the answer to a read may be outdated."""
        self._is_reading = False

    def load(self, units: Collection[UnitName], changed: Iterable[UnitName]) -> None:
        """Set the exclusive units without parts, and read those again whose files have changed."""
        self._units = units
        for unit in (*changed, *(unit for unit in self._runs if unit not in units)):
            self._runs.pop(unit, None)
            self._sealed.discard(unit)
            self._unread.pop(unit, None)
        for unit in units:
            if unit not in self._runs and (state := self._manager.last_state(unit)) is not None:
                self.note(state)

    def note(self, state: UnitState) -> None:
        """Follow the state that PID 1 has reported."""
        unit, is_running = state.unit, state.sub_state == "running"
        if unit not in self._units or unit in self._sealed:
            return
        with suppress(OSError):
            if is_running and unit in self._runs and ((run := self._runs[unit]) is None or run.is_alive()):
                return
        self._runs.pop(unit, None)
        if not is_running:
            self._unread.pop(unit, None)
            return
        self._unread.setdefault(unit, object())
        if not self._is_reading:
            self._is_reading = True
            spawn(self._read_all())

    async def _read_all(self) -> None:
        while self._unread:
            await asyncio.sleep(DELAY_SEC)
            units = iter(list(self._unread))
            await asyncio.gather(*(self._read_some(units) for _ in range(min(READERS, len(self._unread)))))
        self._is_reading = False

    async def _read_some(self, units: Iterator[UnitName]) -> None:
        for unit in units:
            with suppress(SynodError, OSError):  # it stays unread
                await self._read(unit)

    async def _read(self, unit: UnitName) -> None:
        if (token := self._unread.get(unit)) is None:
            return
        found = await self._manager.service_properties(unit)
        run = _Run(found["ControlGroup"], found["MainPID"], _birth(found["MainPID"]))
        is_killable = (
            ends_with_processes(found)
            and stays_behind_gate(found, f"{self._grants}/{unit}")
            and bool(run.birth)
            and (is_address(unit) or cgroup.can_kill(run.group, run.pid))
            and await self._manager.is_running_as(unit, run.pid)
        )
        if self._unread.get(unit) is token:
            del self._unread[unit]
            self._runs[unit] = run if is_killable else None
            if is_killable:
                self._on_killable(unit)

    def is_killable(self, unit: UnitName) -> bool:
        """Return ``LocalUnit.is_killable``."""
        return self._runs.get(unit) is not None

    def unseal(self, unit: UnitName) -> None:
        """Call this before a unit's gate opens."""
        self._sealed.discard(unit)

    def seal(self, unit: UnitName) -> str:
        """Seal a unit's run if that is possible. Return its control group if it is sealed, or else ""."""
        if (run := self._runs.get(unit)) is None:
            return ""
        with suppress(OSError):
            if unit not in self._sealed and not exists(f"{self._grants}/{unit}") and run.is_alive():
                self._sealed.add(unit)
        return run.group if unit in self._sealed else ""

    def kill(self, unit: UnitName) -> bool:
        """End the processes of a unit. Return False if that is left to PID 1."""
        if not self.seal(unit) or (run := self._runs[unit]) is None:
            return False
        with suppress(OSError):  # it has ended, or the caller repeats the kill
            if is_address(unit):
                run.terminate()  # without the monitor, that process must remove the address
            else:
                cgroup.kill_processes(run.group)
        return True

    def ended(self, units: Iterable[UnitName]) -> list[UnitName]:
        """List the units whose runs are sealed, and have left no process and no address."""
        ended, addresses = [], {}
        for unit in filter(self._sealed.__contains__, units):
            with suppress(OSError, IndefiniteError):  # without proof, the watchdog stays armed
                if (run := self._runs[unit]) is None or run.is_alive():
                    continue
                if is_address(unit):  # only the main process adds it
                    addresses[split_name(unit).instance or ""] = unit
                elif not cgroup.is_populated(run.group):
                    ended.append(unit)
        with suppress(OSError, ValueError):
            ended += [addresses[instance] for instance in absent(list(addresses))] if addresses else []
        return ended
