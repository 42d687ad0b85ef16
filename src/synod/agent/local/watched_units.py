# SPDX-License-Identifier: LGPL-2.1-or-later
"""Chooses the units whose states the engine is told, and reads those states for which no signal has come."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from itertools import filterfalse
from typing import Final, TypeVar

from synod.agent.local.clock import from_monotonic
from synod.agent.local.jobs import JobRunner
from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.config.load import LoadedUnit
from synod.host.runtime_files import GateFiles
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit, UnitState
from synod.model.spec import UnitSpec
from synod.model.unit_state import (
    DOWN_STATES,
    LocalUnit,
    bound_of,
    hold_of,
    mirror_of,
    pending_of,
)

TOGETHER: Final = 8
"""The number of concurrent unit queries to PID 1. A start job waits behind at most this many."""
PATTERNS_MAX: Final = 20
"""For more units than this, all units are listed: PID 1 compares each of its units with each pattern."""

Listing = Mapping[UnitName, ListedUnit]
_ReadT = TypeVar("_ReadT")


class WatchedUnits:
    """The annotated units, Synod's own units for them, and those that this node is responsible for."""

    def __init__(self, manager: Manager, jobs: JobRunner, gate_files: GateFiles) -> None:
        self._manager = manager
        self._jobs = jobs
        self._gate_files = gate_files
        self._watched: dict[UnitName, None] = {}
        self._unread: set[UnitName] = set()
        """The new and the changed units. The next SpecsLoaded has the states of those that are loaded."""
        self._differing: list[UnitName] = []
        """The units whose states may have changed without a signal."""
        self.tracked: tuple[UnitName, ...] = ()
        """The units that this node is responsible for. They are watched even without their annotations."""
        self.is_observed: Callable[[UnitName], bool] = lambda _: True
        """Whether the engine may have been told a state of a unit. It takes any other unit for inactive."""

    def __contains__(self, unit: UnitName) -> bool:
        """Whether a unit is watched."""
        return unit in self._watched

    def mark_unread(self, units: Iterable[UnitName] | None = None) -> None:
        """Make read_states() include some units; by default, all that are watched."""
        self._unread.update(self._watched if units is None else units)

    def mark_reported(self) -> None:
        """Record that the engine has got the result of read_states()."""
        self._unread, self._differing = set(), []

    async def list_all(self) -> Listing:
        """Return all units that PID 1 has loaded, and note those whose states have changed."""
        listing = {row.unit: row for row in await self._manager.list_units(["*"])}
        self._differing = self._manager.differing(listing)
        return listing

    def watch(self, specs: list[UnitSpec], unusable: list[UnitName]) -> None:
        """Replace the watched units. An ``unusable`` one has no spec, but must not count as down."""
        wanted: dict[UnitName, None] = {}
        for spec in specs:
            wanted |= dict.fromkeys(
                (
                    spec.unit,
                    hold_of(spec.unit),
                    pending_of(spec.unit),
                    mirror_of(spec.unit),
                    bound_of(spec.unit),
                )
            )
            for provider in spec.mirrored:
                wanted |= dict.fromkeys((mirror_of(provider), bound_of(provider)))
        for unit in (*self.tracked, *unusable):
            wanted |= dict.fromkeys((unit, hold_of(unit)))
        for unit in [unit for unit in self._watched if unit not in wanted]:
            self._manager.unwatch(unit)
        for unit in [unit for unit in wanted if unit not in self._watched]:
            self._manager.watch(unit)
            self._unread.add(unit)
        self._watched = wanted

    async def list_loaded(self, units: Collection[UnitName]) -> Listing:
        """Return those of the units that PID 1 has loaded, without loading any."""
        rows = (
            await self._manager.list_units(sorted(units) if len(units) <= PATTERNS_MAX else ["*"])
            if units
            else ()
        )
        return {row.unit: row for row in rows if row.unit in units}

    async def read_states(
        self,
        units: Mapping[UnitName, LoadedUnit],
        listing: Listing | None,
        exclusive: list[UnitName],
        reported: Collection[UnitName],
        *,
        has_new_files: bool,
    ) -> tuple[tuple[LocalUnit, ...], dict[UnitName, Usec]]:
        """Return ``SpecsLoaded.units`` and ``started``. ``listing`` is from after the reload, if any."""
        parts, unread = self._jobs.parts, self._unread

        def is_changed(unit: UnitName) -> bool:
            # A reload may have changed any unannotated unit, such as a part.
            return unit in unread or (has_new_files and unit not in units)

        def is_record_due(unit: UnitName) -> bool:
            is_up = listing is None or (unit in listing and listing[unit].is_running)
            return is_changed(unit) or not is_up

        # List them again, because a unit may have started before it was watched.
        listed = await self.list_loaded(unread)
        self._manager.note_unloaded(filterfalse(self.is_observed, unread.difference(listed)))
        rows = [row for row in {**(listing or {}), **listed}.values() if row.sub_state == "exited"]
        due = [row for row in rows if is_changed(row.unit)]
        with_teardown = {
            row.unit for row in due if row.unit in units and units[row.unit].value("Service", "ExecStopPost")
        }
        await self._jobs.adopt_oneshots(due, with_teardown)
        started = await self._read_starts(listed, {*exclusive, *self.tracked}.difference(reported))
        # A unit that is not listed is inactive. But a grant ends only when its unit was seen to be down, a
        # part may run while its owner is not loaded, and PID 1 may unload a unit whose stop is not proved.
        names = [*listed, *unread.intersection(self.tracked), *filter(parts.may_have, unread)]
        names += await self._jobs.review_records(is_record_due)
        names += [name for unit in self._differing for name in (unit, *parts.owners(unit))]
        read = await read_each(sorted(self._watched.keys() & names), self._read)
        return tuple(self._latest(*one) for one in read), started

    async def _read(self, unit: UnitName) -> tuple[LocalUnit, UnitState | None]:
        return await self._jobs.read(unit), self._manager.last_state(unit)

    def _latest(self, seen: LocalUnit, state: UnitState | None) -> LocalUnit:
        """Return a change that was reported after a read. To convert all again would delay heartbeats."""
        is_plain = seen.is_gone and not (seen.remains or self._jobs.parts.may_have(seen.unit))
        return seen if is_plain and state is self._manager.last_state(seen.unit) else self._jobs.latest(seen)

    async def _read_starts(self, listed: Listing, wanted: set[UnitName]) -> dict[UnitName, Usec]:
        """Return ``SpecsLoaded.started``. Units with a grant file are skipped, because each costs a call."""
        names = [
            row.unit for row in listed.values() if row.unit in wanted and row.active_state not in DOWN_STATES
        ]
        names = sorted(set(names).difference(self._gate_files.grants())) if names else []
        times = await read_each(names, self._manager.inactive_exit)
        return {unit: at for unit, at in zip(names, map(from_monotonic, times), strict=True) if at}


async def read_each(units: list[UnitName], read: Callable[[UnitName], Awaitable[_ReadT]]) -> list[_ReadT]:
    """Return the results of ``read`` for some units, with at most TOGETHER calls at a time."""
    found: list[_ReadT] = []
    for start in range(0, len(units), TOGETHER):
        found += await asyncio.gather(*map(read, units[start : start + TOGETHER]))
    return found
