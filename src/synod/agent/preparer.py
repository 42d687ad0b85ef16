# SPDX-License-Identifier: LGPL-2.1-or-later
"""Has PID 1 load the units that wait for their turn, so that their starts need not.

To load a unit is to load all that it comes after, and PID 1 starts nothing meanwhile. So the first of a
chain are loaded first, with pauses: each then costs only what lies between it and the one before.
"""

import asyncio
import contextlib
from collections.abc import Iterable
from graphlib import CycleError, TopologicalSorter
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.model.spec import UnitSpec
from synod.systemd.manager import Manager

PREPARED_SEC: Final = 60.0
"""How long a unit that waits for others stays loaded."""
PREPARED_MAX: Final = 100
"""How many are kept so: PID 1 has 512 match rules at dbus-daemon, and needs one for each."""
PAUSE_SEC: Final = 0.03
"""Between two of them: time for PID 1 to load one, and to start another."""


class Preparer:
    """Keeps references to units."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._ranks: dict[UnitName, int] = {}
        self._prepared: dict[UnitName, asyncio.Event] = {}
        """Units that are to be kept loaded, and what is set when they have been started."""
        self._tasks: set[asyncio.Task[None]] = set()

    def order(self, specs: Iterable[UnitSpec]) -> None:
        """Learn what comes after what."""
        with contextlib.suppress(CycleError):  # which the linter tells
            units = TopologicalSorter({spec.unit: spec.after for spec in specs}).static_order()
            self._ranks = {unit: rank for rank, unit in enumerate(units)}

    def prepare(self, unit: UnitName) -> None:
        """Keep a unit loaded until it was started, or has waited for longer than usual.

        No longer: what PID 1 forgets with a unit that stops is how often it was started lately.
        """
        if len(self._prepared) < PREPARED_MAX and unit not in self._prepared:
            self._prepared[unit] = asyncio.Event()
            task = asyncio.get_running_loop().create_task(self._keep(unit, self._prepared[unit]))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def release(self, unit: UnitName) -> None:
        """Note that a job of a unit is over."""
        if unit in self._prepared:
            self._prepared.pop(unit).set()

    async def _keep(self, unit: UnitName, started: asyncio.Event) -> None:
        rank = self._ranks.get(unit, 0)
        await asyncio.sleep(PAUSE_SEC * sum(self._ranks.get(other, 0) < rank for other in self._prepared))
        if started.is_set():
            return
        with contextlib.suppress(SynodError):  # then the start takes longer
            await self._manager.ref_unit(unit)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PREPARED_SEC):
                    await started.wait()
            await self._manager.unref_unit(unit)
        if self._prepared.get(unit) is started:
            del self._prepared[unit]
