# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes the units that are ordered before pacemaker.service outlast the cluster's units at a shutdown.

Resource agents write that order for containers, and administrators for what their resources need. It has no
effect unless Pacemaker runs, because PID 1 orders only units that have jobs. So each such unit gets an
instance of synod-outlast@.target, which orders it before synod.target too.
"""

import asyncio
import logging
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.early.gating import NAME_LENGTH_MAX, is_own_unit
from synod.host.systemd.manager import Manager

PACEMAKER: Final = UnitName("pacemaker.service")
ANCHOR: Final = UnitName("synod.target")
"""All annotated units are ordered after it."""
PREFIX: Final = "synod-outlast@"
PAUSE_SEC: Final = 1.0
"""The minimum interval between two reviews, so that a burst of jobs costs PID 1 few calls."""

_logger = logging.getLogger(__name__)


class ShutdownOrder:
    """Starts and stops the instances of synod-outlast@.target. They stay while no agent runs."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._is_due = asyncio.Event()
        self._has_reloaded = False

    def note_job(self, unit: UnitName) -> None:
        """Schedule a review after a job, which may have started such a unit."""
        if not is_own_unit(unit):
            self._is_due.set()

    def note_reload(self) -> None:
        """Schedule a review, because any order may have changed."""
        self._has_reloaded = True
        self._is_due.set()

    async def run(self) -> None:
        """Work until cancelled."""
        self.note_reload()
        while await self._is_due.wait():
            self._is_due.clear()
            try:
                await self._review()
            except SynodError as error:  # PID 1 refuses the jobs during a shutdown
                self._has_reloaded = True
                _logger.debug("Cannot update the instances of %s.target, ignoring: %s", PREFIX, error)
            await asyncio.sleep(PAUSE_SEC)

    async def _review(self) -> None:
        manager, earlier = self._manager, dict[UnitName, list[UnitName]]()
        has_reloaded, self._has_reloaded = self._has_reloaded, False
        # PID 1 keeps a unit loaded while another names it, even if it has no file.
        loaded = {row.unit: row for row in await manager.list_units([PACEMAKER, f"{PREFIX}*"])}
        names = await manager.ordered_before(PACEMAKER) if loaded.pop(PACEMAKER, None) else []
        targets = {_target_of(name): name for name in names if len(name) <= NAME_LENGTH_MAX}
        active = {target: row for target, row in loaded.items() if row.is_running}
        for target in [target for target, row in active.items() if has_reloaded and not row.job_id]:
            if target not in targets or await self._follows_anchor(targets[target], earlier):
                await manager.stop_unit(target, "fail")
        names = [name for target, name in targets.items() if target not in active]
        for row in await manager.list_by_names(names) if names else ():
            if row.is_running and not row.job_id and not await self._follows_anchor(row.unit, earlier):
                await manager.start_unit(_target_of(row.unit), "fail")

    async def _follows_anchor(self, unit: UnitName, earlier: dict[UnitName, list[UnitName]]) -> bool:
        """Whether a unit comes after ANCHOR, as an annotated one does. Its target would close a cycle.

        ``earlier`` keeps PID 1's answers for the next call.
        """
        seen, left = {unit}, [unit]
        while left and ANCHOR not in seen:
            if (name := left.pop()) not in earlier:
                earlier[name] = await self._manager.ordered_before(name)
            left += [one for one in earlier[name] if one not in seen]
            seen.update(earlier[name])
        return ANCHOR in seen


def _target_of(unit: UnitName) -> UnitName:
    return UnitName(f"{PREFIX}{unit}.target")
