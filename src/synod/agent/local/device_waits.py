# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps a start that PID 1 is going to skip from waiting for a device that this node lacks.

A mount, a swap and their checks require their device, and PID 1 tests a unit's conditions only after its
dependencies have started. No drop-in can remove that dependency. So the start of a unit that runs on another
node would fail here when the device's job times out.

The agent replaces that job by a stop job, which ends at once. Unlike a canceled job, a replaced job does not
fail the jobs that require it. Source: systemctl(1), --job-mode=; org.freedesktop.systemd1(5), GetJobAfter().
"""

import asyncio
import logging
import os
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.early.paths import GRANTS
from synod.host.string_paths import exists
from synod.host.systemd.bus import CallError
from synod.host.systemd.manager import Manager
from synod.loop.tasks import spawn
from synod.model.unit_state import gate_of

PAUSE_SEC: Final = 0.05
"""The least time between two searches. Each lists all devices, and a boot may end a thousand gates."""

_logger = logging.getLogger(__name__)


class DeviceWaits:
    """Ends the start job of a device if only units behind closed gates wait for it."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._is_due = self._is_searching = False
        self._was_awaited = True
        """False if the last search found no device with a start job."""

    def on_gate_ended(self) -> None:
        """Search again, because the gate may have refused a unit that waits for a device."""
        if self._was_awaited or self._is_searching:
            self.review()

    def review(self) -> None:
        """Search in the background. Call this when a device gets a job, or if that may have been missed."""
        self._is_due = True
        if not self._is_searching:
            self._is_searching = True
            spawn(self._search())

    async def _search(self) -> None:
        while self._is_due:
            await asyncio.sleep(PAUSE_SEC)
            self._is_due, self._was_awaited = False, True
            try:
                awaited = [
                    one for one in await self._manager.list_units(["*.device"]) if one.job_type == "start"
                ]
                self._was_awaited = bool(awaited)
                for device in awaited:
                    with suppress(CallError):  # the job has ended meanwhile
                        await self._end_if_needless(device.unit, device.job_id)
            except SynodError as error:
                _logger.warning("Cannot look for starts that wait for a device: %s", error)
        self._is_searching = False

    async def _end_if_needless(self, device: UnitName, job_id: int) -> None:
        waiting = {unit: await self._decided(unit) for unit in await self._manager.waiting_for(job_id)}
        # No await lies between this test and the call, so a start under a new grant gets a new job.
        if waiting and all(map(_lacks_any, waiting.values())):
            _logger.info("Not waiting for '%s': this node skips %s.", device, ", ".join(waiting))
            await self._manager.stop_unit(device, "ignore-dependencies", urgent=True)

    async def _decided(self, unit: UnitName) -> list[str]:
        """List the grant files among a unit's conditions, except those for which a gate still waits."""
        paths = map(os.path.normpath, await self._manager.required_paths(unit))
        grants = [path for path in paths if os.path.dirname(path) == f"/{GRANTS}"]
        gates = await self._manager.list_by_names(
            [gate_of(UnitName(os.path.basename(path))) for path in grants]
        )
        return [path for path, gate in zip(grants, gates, strict=True) if not gate.job_id]


def _lacks_any(paths: Iterable[str]) -> bool:
    return not all(map(exists, paths))
