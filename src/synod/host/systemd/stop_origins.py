# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds out whether a request has named a unit that PID 1 stops, and otherwise where the stop began.

A stop job is *not* the result of a request for its unit in these cases:

- An earlier job of the same transaction (job_history.py) has pulled it in: the stop of a dependency, the
  start of a conflicting unit, or the start of a target that is isolated.
- PID 1 has enqueued it by itself, because a unit that it is bound to has ended, or because it is unneeded.

Even then a request may name the unit afterwards, as "systemctl stop engine app" does. PID 1 merges it into
the existing job. Source: systemd.unit(5), "[Unit] Section Options"; org.freedesktop.systemd1(5).
"""

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from synod.base.ids import UnitName
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import AUTO_RESTART, DOWN_JOBS, hold_of, subject_of

FOLLOW_SEC: Final = 0.1
"""The interval at which follow() lists the jobs that it waits for."""

_BOUND_TO: Final = ("BindsTo", "StopPropagatedFrom")
"""The properties that list the units whose end stops a unit, even if they have no job."""
_REQUIREMENTS: Final = ("BindsTo", "Requires", "Requisite")
_STOPPED_BY: Final = (*_REQUIREMENTS, "PartOf", "StopPropagatedFrom")
"""The properties that list the units whose stop jobs are propagated to a unit, such as its slice."""
_CONFLICTS: Final = ("Conflicts", "ConflictedBy")
_NEEDED_BY: Final = ("RequiredBy", "RequisiteOf", "WantedBy", "BoundBy", "UpheldBy")

_Properties = Mapping[str, Any]


async def find_origin(manager: Manager, unit: UnitName) -> StopOrigin | None:
    """Return the origin of a unit's stop job, or of its last job if it is down and has none.

    Returns None if a request has named the unit, or if there is no evidence of anything else. Synod's own
    targets are no origin, because the engine knows about their stops. Raises the errors of Bus.call().
    """
    (row,) = await manager.list_by_names([unit])
    last = manager.history.latest(unit)
    if row.job_type != "stop" and (row.job_id or row.is_running or not last or last.result == "canceled"):
        return None
    job_id = row.job_id or (last.job_id if last else 0)
    through, name, step = list[UnitName](), unit, await _Search(manager, unit, unit, job_id).run()
    while step is not None and step.kind is OriginKind.STOPPED:  # the ids decrease, so this ends
        name = step.source
        if (earlier := await _Search(manager, unit, name, step.job).run()) is None:
            break
        through.append(name)
        step = earlier
    if step is None or await _was_named(manager, unit, job_id):
        return None
    return replace(step, through=tuple(through), job=job_id)


async def follow(manager: Manager, unit: UnitName, origin: StopOrigin) -> bool:
    """Wait until the jobs of a stop have ended, and return False. Return True once a request names the unit.

    Only the timeouts of those jobs limit the wait. Raises the errors of Bus.call().
    """
    while True:
        rows = await manager.list_by_names([unit, *origin.busy])
        if await _was_named(manager, unit, origin.job):
            return True
        if not any(0 < row.job_id <= origin.job or row.job_type == "stop" for row in rows):
            return False
        await asyncio.sleep(FOLLOW_SEC)


async def _was_named(manager: Manager, unit: UnitName, job_id: int) -> bool:
    """Whether more transactions were merged into a job than have reached units that could pull it in."""
    job = manager.history.get(job_id)
    if job is None or not job.merges:
        return False
    sources = _listed(await manager.properties(unit), (*_STOPPED_BY, *_CONFLICTS))
    others = sum(
        one.merges + (one.job_id > job_id and one.batch != job.batch)
        for one in manager.history.since(job)
        # Any target may have been isolated.
        if one.unit in sources or (one.unit.endswith(".target") and subject_of(one.unit) == one.unit)
    )
    return job.merges > others and not job.is_shared


class _Search:
    """Looks for the direct cause of the job ``job_id`` of ``name``, on behalf of the stopped ``unit``."""

    def __init__(self, manager: Manager, unit: UnitName, name: UnitName, job_id: int) -> None:
        self._manager = manager
        self._unit = unit
        self._name = name
        self._job_id = job_id
        self._job = manager.history.get(job_id)
        self._properties: _Properties = {}

    async def run(self) -> StopOrigin | None:
        """Return the cause. If that is another stop job, ``job`` is the id of that job."""
        self._properties = await self._manager.properties(self._name)
        earlier = await self._earlier_jobs()
        return (
            await self._dependency(earlier)
            or await self._other_job(earlier)
            or await self._binding()
            or await self._unneeded()
        )

    async def _rows(self, keys: Iterable[str]) -> tuple[ListedUnit, ...]:
        names = sorted(one for one in _listed(self._properties, keys) if subject_of(one) == one)
        return await self._manager.list_by_names(names) if names else ()

    async def _earlier_jobs(self) -> dict[UnitName, int]:
        """Return the jobs that may have pulled the job in. A new agent finds only those that still exist."""
        if self._job is not None:
            jobs = self._manager.history.before(self._job)
            return {one.unit: one.job_id for one in jobs if subject_of(one.unit) == one.unit}
        rows = await self._rows((*_STOPPED_BY, *_CONFLICTS))
        return {row.unit: row.job_id for row in rows if 0 < row.job_id < self._job_id}

    async def _dependency(self, earlier: Mapping[UnitName, int]) -> StopOrigin | None:
        """Look among the units that the unit's own properties list."""
        stopping, conflicts = _listed(self._properties, _STOPPED_BY), _listed(self._properties, _CONFLICTS)
        names = sorted(earlier.keys() & (stopping | conflicts), key=earlier.__getitem__, reverse=True)
        for row in await self._manager.list_by_names(names) if names else ():
            kind = row.job_type if row.job_id == earlier[row.unit] else ""
            if row.unit in conflicts and kind != "stop":
                return StopOrigin(kind=OriginKind.CONFLICTING, source=row.unit)
            if row.unit in stopping and (
                kind in DOWN_JOBS or not (row.is_running or kind) or await self._has_gone_down(row.unit)
            ):
                return StopOrigin(kind=OriginKind.STOPPED, source=row.unit, job=earlier[row.unit])
        return None

    async def _other_job(self, earlier: Mapping[UnitName, int]) -> StopOrigin | None:
        """Look for an isolated target, and for a unit that PID 1 has unloaded with its dependencies."""
        for name, job_id in earlier.items():
            properties = await self._manager.properties(name)
            if self._name in properties["Conflicts"]:
                return StopOrigin(kind=OriginKind.CONFLICTING, source=name)
            if self._name in properties["PropagatesStopTo"]:
                return StopOrigin(kind=OriginKind.STOPPED, source=name, job=job_id)
            if properties["AllowIsolate"]:
                return StopOrigin(kind=OriginKind.ISOLATED, source=name)
        return None

    async def _binding(self) -> StopOrigin | None:
        for row in await self._rows(_BOUND_TO):
            if row.unit.endswith(".device"):
                has_caused = _has_ended(row) or await self._was_unplugged(row.unit)
            else:
                has_caused = _has_ended(row) and await self._has_ended_by_itself(row.unit)
            if has_caused:
                return StopOrigin(kind=OriginKind.ENDED, source=row.unit)
        return None

    async def _has_ended_by_itself(self, other: UnitName) -> bool:
        """Whether a unit that is down has ended in this run, and not by a request that followed the job."""
        if other not in self._properties["BindsTo"] and not await self._has_gone_down(other):
            return False
        last = self._manager.history.latest(other)
        if self._job is not None and (last is None or last.job_id < self._job_id):
            return True
        # With After=, a stop job of the other unit would still be waiting for this unit.
        is_out_of_order = self._properties["Job"][0] != 0 and other in self._properties["After"]
        return is_out_of_order or (await self._manager.unit_state(other)).result not in ("", "success")

    async def _has_gone_down(self, other: UnitName) -> bool:
        """Whether a unit has gone down since the unit of the job began to start. It may be back."""
        properties = await self._manager.properties(other)
        times = (properties[f"{key}TimestampMonotonic"] for key in ("ActiveExit", "InactiveEnter"))
        return bool(max(times) > self._properties["InactiveExitTimestampMonotonic"])

    async def _was_unplugged(self, device: UnitName) -> bool:
        """Whether a device that is present has been gone since the hold of the stopped unit started."""
        hold = await self._manager.properties(hold_of(self._unit))
        return bool(0 < hold["ActiveEnterTimestampMonotonic"] < await self._manager.active_exit(device))

    async def _unneeded(self) -> StopOrigin | None:
        is_up = self._properties["ActiveState"] == "active"
        if self._name != self._unit or not (is_up and self._properties["StopWhenUnneeded"]):
            return None
        for row in await self._rows(_NEEDED_BY):
            last = self._manager.history.latest(row.unit)
            if row.is_running or row.job_id or (last is not None and last.job_id > self._job_id):
                return None
        return StopOrigin(kind=OriginKind.UNNEEDED, source=self._unit)


async def find_failed_requirement(manager: Manager, unit: UnitName) -> str:
    """Return a clause that names the local unit for which a start has ended with the result ``dependency``.

    The result is "" if only Synod's own units are down. Raises the errors of Bus.call().
    """
    properties = await manager.properties(unit)
    names = {one for key in _REQUIREMENTS for one in properties[key] if subject_of(one) == one}
    rows = await manager.list_by_names(sorted(names)) if names else []
    down = [row for row in rows if _has_ended(row)]
    # A oneshot that has succeeded is inactive too, so the failed units come first.
    found = [row for row in down if row.active_state == "failed"] or down
    return " and ".join(f"its local dependency {row.unit} is {row.active_state}" for row in found)


def _listed(properties: _Properties, keys: Iterable[str]) -> set[UnitName]:
    return {name for key in keys for name in properties.get(key, ())}


def _has_ended(row: ListedUnit) -> bool:
    """Whether a unit is down or going down, and has no job except that of Restart=."""
    return row.sub_state.startswith(AUTO_RESTART) or not (row.is_running or row.job_id)
