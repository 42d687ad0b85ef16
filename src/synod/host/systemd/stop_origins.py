# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds out whether a request has named a unit that PID 1 stops, and otherwise where the stop began.

A stop job is *not* the result of a request for its unit in these cases:

- An earlier job of the same transaction (job_history.py) has pulled it in: the stop of a dependency, the
  start of a conflicting unit, or the start of a target that is isolated.
- PID 1 has enqueued it by itself, because a unit that it is bound to has ended, or because it is unneeded.

If the agent has missed the signals, the jobs from the time of the stop (job_journal.py) stand for the
transaction.

Even with such a cause a request may name the unit afterwards, as "systemctl stop engine app" does.
PID 1 merges it into the existing job, which may also be the agent's.
From systemd 262 on, one transaction has both jobs.

Source: systemd.unit(5), "[Unit] Section Options"; org.freedesktop.systemd1(5).
"""

import asyncio
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC
from synod.host.systemd.job_journal import MissedJob
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit
from synod.model.stop_origin import OriginKind, StopOrigin
from synod.model.unit_state import AUTO_RESTART, DOWN_JOBS, gate_of, hold_of, subject_of

FOLLOW_SEC: Final = 0.1
"""The interval at which follow() lists the jobs that it waits for."""
DISPATCH_USEC: Final = 2 * USEC_PER_SEC
"""The time within which a busy PID 1 begins those jobs of a transaction that wait for no other."""

_MULTI_USER: Final = UnitName("multi-user.target")
_ISOLATE_MARK: Final = UnitName("synod-isolate.service")
"""It runs in each transaction that pulls in multi-user.target. An active target logs no job of its own."""
_BOUND_TO: Final = ("BindsTo", "StopPropagatedFrom")
"""The properties that list the units whose end stops a unit, even if they have no job."""
_REQUIREMENTS: Final = ("BindsTo", "Requires", "Requisite")
_STOPPED_BY: Final = (*_REQUIREMENTS, "PartOf", "StopPropagatedFrom")
"""The properties that list the units whose stop jobs are propagated to a unit, such as its slice."""
_CONFLICTS: Final = ("Conflicts", "ConflictedBy")
_NEEDED_BY: Final = ("RequiredBy", "RequisiteOf", "WantedBy", "BoundBy", "UpheldBy")

_Properties = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class _MissedStop:
    """A stop job that was not announced to this agent. Times are microseconds since 1970."""

    job_id: int
    begun_at: int
    since: int
    """The earliest time at which its transaction can have begun."""
    jobs: Mapping[int, MissedJob]
    """The jobs that have existed since then, by ascending id."""


async def find_origin(manager: Manager, unit: UnitName) -> StopOrigin | None:
    """Return the origin of a unit's stop job, or of its last job if it is down and has none.

    Returns None if a request has named the unit, or if there is no evidence of anything else. Synod's own
    targets are no origin, because the engine knows about their stops. Raises the errors of Bus.call().
    """
    (row,) = await manager.list_by_names([unit])
    last = manager.history.latest(unit)
    if row.job_type != "stop" and (row.job_id or row.is_running or (last and last.result == "canceled")):
        return None
    job_id, missed = row.job_id or (last.job_id if last else 0), None
    if (known := manager.history.get(job_id)) is None or not known.batch:
        if (missed := await _find_missed(manager, unit, row.job_id)) is None:
            return None
        job_id = missed.job_id
    through, name, step = list[UnitName](), unit, await _Search(manager, unit, unit, job_id, missed).run()
    if step is not None and step.kind is OriginKind.STOPPED and known is not None and known.is_named:
        return None
    while step is not None and step.kind is OriginKind.STOPPED:  # the ids decrease, so this ends
        name = step.source
        if (earlier := await _Search(manager, unit, name, step.job, missed).run()) is None:
            break
        through.append(name)
        step = earlier
    if step is None or await was_named(manager, unit, job_id):
        return None
    return replace(step, through=tuple(through), job=job_id)


async def _find_missed(manager: Manager, unit: UnitName, job_id: int) -> _MissedStop | None:
    """Look up a unit's stop job. With ``job_id`` 0, that is its last job; None if that was no stop."""
    hold = await manager.properties(hold_of(unit)) if subject_of(unit) == unit else {}
    is_held = hold.get("ActiveState") in ("deactivating", "failed")
    begun_at = time.time_ns() // 1000
    if not (job_id and is_held):
        # A later start that has not passed the gate has no entry of its own.
        last = await manager.journal.latest([unit, gate_of(unit)] if hold else [unit])
        if last is not None and (last.unit, last.job_type) == (unit, "stop") and job_id in (0, last.job_id):
            job_id, begun_at = last.job_id, last.begun_at
    if not job_id:
        return None
    if is_held:  # the hold's stop waits for no other job
        begun_at = hold["ActiveExitTimestamp"]
    since = max(begun_at - DISPATCH_USEC, hold["ActiveEnterTimestamp"] if is_held else 0)
    return _MissedStop(
        job_id, begun_at, since, {job.job_id: job for job in await manager.journal.since(since)}
    )


async def follow(manager: Manager, unit: UnitName, origin: StopOrigin) -> bool:
    """Wait until the jobs of a stop have ended, and return False. Return True once a request names the unit.

    Only the timeouts of those jobs limit the wait. Raises the errors of Bus.call().
    """
    if manager.history.get(origin.job) is None:  # an earlier agent has found the origin
        await manager.list_jobs()
    while True:
        rows = await manager.list_by_names([unit, *origin.busy])
        if await was_named(manager, unit, origin.job):
            return True
        if not any(0 < row.job_id <= origin.job or row.job_type == "stop" for row in rows):
            return False
        await asyncio.sleep(FOLLOW_SEC)


async def was_named(manager: Manager, unit: UnitName, job_id: int) -> bool:
    """Whether more transactions were merged into a stop job than the agent and other units explain.

    Raises the errors of Bus.call().
    """
    job = manager.history.get(job_id)
    if job is None or not job.foreign_merges:
        return False
    properties = await manager.properties(unit)
    sources = _listed(properties, (*_STOPPED_BY, *_CONFLICTS))
    others = sum(
        # The agent's requests follow each other so closely that they can share a batch.
        one.merges + (one.job_id > job_id and (one.batch != job.batch or job.own_requests > 0))
        for one in manager.history.since(job)
        # Any target may have been isolated.
        if one.unit in sources or (one.unit.endswith(".target") and subject_of(one.unit) == one.unit)
    )
    if job.is_expected and (bound := sorted(_listed(properties, _BOUND_TO))):
        # The end of a bound unit also causes a transaction, but that unit gets no job.
        others += sum(not row.is_running for row in await manager.list_by_names(bound))
    return job.foreign_merges > others


class _Search:
    """Looks for the direct cause of the job ``job_id`` of ``name``, on behalf of the stopped ``unit``."""

    def __init__(
        self, manager: Manager, unit: UnitName, name: UnitName, job_id: int, missed: _MissedStop | None
    ) -> None:
        self._manager = manager
        self._unit = unit
        self._name = name
        self._job_id = job_id
        self._job = manager.history.get(job_id) if missed is None else None
        self._missed = missed
        self._missed_jobs = missed.jobs if missed is not None else {}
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
        """Return the jobs that may have pulled the job in."""
        if self._job is not None:
            jobs = [(one.unit, one.job_id) for one in self._manager.history.before(self._job)]
        else:
            jobs = [
                (one.unit, one.job_id) for one in self._missed_jobs.values() if one.job_id < self._job_id
            ]
        return {name: job_id for name, job_id in jobs if subject_of(name) == name}

    def _may_be(self, job_id: int, *types: str) -> bool:
        """Whether a job may have one of these types. Missed jobs include those of other transactions."""
        return job_id not in self._missed_jobs or self._missed_jobs[job_id].job_type in types

    async def _dependency(self, earlier: Mapping[UnitName, int]) -> StopOrigin | None:
        """Look among the units that the unit's own properties list."""
        stopping, conflicts = _listed(self._properties, _STOPPED_BY), _listed(self._properties, _CONFLICTS)
        names = sorted(earlier.keys() & (stopping | conflicts), key=earlier.__getitem__, reverse=True)
        for row in await self._manager.list_by_names(names) if names else ():
            kind = row.job_type if row.job_id == earlier[row.unit] else ""
            if (
                row.unit in conflicts
                and kind != "stop"
                and self._may_be(earlier[row.unit], "start", "restart")
            ):
                return StopOrigin(kind=OriginKind.CONFLICTING, source=row.unit)
            may_stop = row.unit in stopping and self._may_be(earlier[row.unit], "stop")
            if may_stop and (
                kind in DOWN_JOBS or not (row.is_running or kind) or await self._has_gone_down(row.unit)
            ):
                return StopOrigin(kind=OriginKind.STOPPED, source=row.unit, job=earlier[row.unit])
        return None

    async def _other_job(self, earlier: Mapping[UnitName, int]) -> StopOrigin | None:
        """Look for an isolated target, and for a unit that PID 1 has unloaded with its dependencies."""
        for name, job_id in earlier.items():
            properties = await self._manager.properties(name)
            if self._name in properties["Conflicts"] and self._may_be(job_id, "start", "restart"):
                return StopOrigin(kind=OriginKind.CONFLICTING, source=name)
            if self._name in properties["PropagatesStopTo"] and self._may_be(job_id, "stop"):
                return StopOrigin(kind=OriginKind.STOPPED, source=name, job=job_id)
            if (properties["AllowIsolate"] or name == _ISOLATE_MARK) and await self._may_isolate(job_id):
                return StopOrigin(
                    kind=OriginKind.ISOLATED, source=_MULTI_USER if name == _ISOLATE_MARK else name
                )
        return None

    async def _may_isolate(self, job_id: int) -> bool:
        """Whether a job may be part of an isolate, which either pulls multi-user.target in or stops it."""
        if self._missed is None:
            return True
        job = self._missed_jobs[job_id]
        if job.unit == _ISOLATE_MARK:  # PID 1 begins the stops before it handles the exit of a process
            return job.ended_at >= self._missed.begun_at
        stopped_at = (await self._manager.properties(_MULTI_USER))["ActiveExitTimestamp"]
        return job.job_type == "start" and stopped_at >= self._missed.since

    async def _binding(self) -> StopOrigin | None:
        for row in await self._rows(_BOUND_TO):
            if row.unit.endswith(".device"):
                has_caused = _has_ended(row) or await self._was_unplugged(row.unit)
            else:
                has_caused = _has_ended(row) and await self._has_ended_by_itself(row.unit)
            if has_caused or await self._has_ended_first(row.unit):
                return StopOrigin(kind=OriginKind.ENDED, source=row.unit)
        return None

    async def _has_ended_first(self, other: UnitName) -> bool:
        """Whether a unit has ended without a stop job just before a missed stop began. It may be back."""
        missed = self._missed
        if missed is None or any(
            job.unit == other and job.job_type == "stop" for job in missed.jobs.values()
        ):
            return False
        ended_at: int = (await self._manager.properties(other))["ActiveExitTimestamp"]
        return missed.since <= ended_at <= missed.begun_at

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
