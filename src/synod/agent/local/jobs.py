# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends jobs to PID 1, and reads unit states in the form that the engine uses.

If the end of a job was missed, its result is ``missed``. If PID 1 may never have received the job, its
result is ``unknown``. Both come with the unit's current state, and neither is reported as a failure.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Container, Iterable
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

from synod.agent.local.clock import from_monotonic
from synod.agent.local.freezer import Freezer
from synod.agent.local.killer import Killer
from synod.agent.local.parts import Parts
from synod.agent.local.timers import read_timer, stamp_timer
from synod.base.errors import IndefiniteError, SynodError
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.config.ocf import is_resource, is_role
from synod.engine.protocol.effects import FollowStop, KillUnits, ReadTimeout, RefreshUnit, RunJob, ThawUnit
from synod.engine.protocol.events import (
    Event,
    JobDone,
    StopFollowed,
    StopPropagated,
    TimeoutRead,
    UnitObserved,
    UnitRefreshed,
    UnitsEnded,
)
from synod.host import in_use
from synod.host.systemd import stop_origins
from synod.host.systemd.bus import CallError, NotDeliveredError, proves_absence
from synod.host.systemd.cgroup import is_populated
from synod.host.systemd.durations import durations, timeout
from synod.host.systemd.jobs import JobMissedError
from synod.host.systemd.manager import Manager
from synod.host.systemd.stop_commands import may_kill
from synod.host.systemd.unitstate import ListedUnit, UnitState, brief_state
from synod.host.systemd.watches import READERS, RETRY_SEC
from synod.loop.tasks import spawn
from synod.model.stop_origin import StopOrigin
from synod.model.unit_state import (
    AUTO_RESTART,
    DOWN_STATES,
    LocalUnit,
    is_address,
    subject_of,
    unclear,
    with_parts,
)
from synod.planner.whatif.downtime import Times

LOCK_HOLDERS: Final = UnitName("synod-lock-holders.service")
"""Kills the holders of overdue locks. The agent itself lacks CAP_KILL."""
RECHECK_SEC: Final = 0.05
"""The polling interval for the cgroup of a unit that is down but still has processes. No signal exists."""
PING_USEC: Final = Usec(USEC_PER_SEC)
"""How long PID 1 may take to answer before status warns. A daemon-reload of 2,000 units takes this long."""
WAKE_USEC_MAX: Final = Usec(USEC_PER_SEC)
"""With a longer RestartSec=, the lateness of PID 1's timer does not matter."""
PREPARED_SEC: Final = 60.0
"""How long a unit that waits for its providers is kept loaded."""
PREPARED_MAX: Final = 100
"""The maximum number of units kept loaded. Each reference slows a daemon-reload."""
STATUS_LENGTH_MAX: Final = 500
"""In characters: enough for the name of a resource agent, its exit status and its exit reason."""
_REFUSALS: Final = {
    "assert": "an assertion in its unit file has failed",
    "unsupported": "the machine does not support this type of unit",
    "once": "the unit can be started only once",
    "frozen": "the unit is frozen",
    "concurrency": "its slice has reached its limit of active units",
}
"""The results of jobs that PID 1 has not run. Source: org.freedesktop.systemd1(5), JobRemoved."""
_NOT_APPLICABLE: Final = "org.freedesktop.systemd1.JobTypeNotApplicable"
_URGENT: Final = ("synod-mirror@", "synod-bound@", "synod-hold@")
_LEAVES_NOTHING: Final = "synod-mount-users@"
"""This oneshot is inactive after a successful job. A read would load it again, while a move waits."""

_AnswerT = TypeVar("_AnswerT")


def local_unit(state: UnitState) -> LocalUnit:
    """Convert the state that PID 1 reports for a unit. If the unit is down, also check its cgroup."""
    populated, is_down = False, state.active_state in DOWN_STATES
    if is_down:
        try:
            populated = is_populated(state.control_group)
        except IndefiniteError:
            populated = True  # without proof that the cgroup is empty, assume that it is not
    is_incomplete, remains = state.is_stop_incomplete, in_use.remains(state) if is_down else ""
    if state.active_state == "failed" and (is_resource(state.unit) or is_role(state.unit)):
        is_incomplete = bool(remains)  # PID 1 forgets the exit status of ExecStopPost= at a daemon-reload
    return LocalUnit(
        unit=state.unit,
        load=state.load_state,
        active=state.active_state,
        sub=state.sub_state,
        job=state.job_type or ("unknown" if state.job_id else ""),
        result=state.result,
        # The last status of another program is usually from before its failure, and may hold a secret.
        status_text=state.status_text[:STATUS_LENGTH_MAX] if state.unit.startswith("synod-") else "",
        is_populated=populated,
        was_skipped=is_down and not state.condition_result,
        has_worked=state.has_worked,
        jobs_done=state.jobs_done,
        was_unclean=state.was_unclean,
        is_stop_incomplete=is_incomplete,
        is_failed_oneshot=state.last_run.is_batch and (state.active_state == "failed" or bool(remains)),
        restarts=state.restarts_seen,
        remains=remains,
        is_frozen=state.is_frozen,
    )


async def _retrying(query: Callable[[], Awaitable[_AnswerT]]) -> _AnswerT | None:
    """Repeat a query until PID 1 answers. Return None if the answer is an error."""
    while True:
        try:
            return await query()
        except (IndefiniteError, NotDeliveredError):
            await asyncio.sleep(RECHECK_SEC)
        except SynodError:
            return None


class JobRunner:
    """Executes RunJob effects, and polls units that are down but still have processes."""

    def __init__(self, manager: Manager, feed: Callable[[Event], None]) -> None:
        self._manager = manager
        self._feed = feed
        self.parts: Final = Parts(manager)
        self.batch_units: Container[UnitName] = ()
        """The units that their files make jobs. PID 1 would have to load an inactive unit to tell that."""
        self._lingering: dict[UnitName, None] = {}
        self._rereading: dict[UnitName, None] = {}
        """The units that were reported as unclear, until a later read has been reported."""
        self._killing: dict[UnitName, None] = {}
        self._endings: Final = asyncio.Semaphore(2 * READERS)
        """Spreads the results of jobs over turns of the loop. Hundreds of a single unit may end together."""
        self._freezer: Final = Freezer(manager)
        self.killer: Final = Killer(manager, self._report_last)
        self._prepared: dict[UnitName, asyncio.Event] = {}
        """The units that are kept loaded, each with an event that is set after the unit's next job."""

    def run(self, effect: RunJob) -> None:
        """Start a job; JobDone follows."""
        spawn(self._run(effect))

    def refresh(self, effect: RefreshUnit) -> None:
        """Start a fresh read of a unit. UnitRefreshed follows, however long PID 1 is unreachable."""
        spawn(self._look(effect))

    def read_timeout(self, effect: ReadTimeout) -> None:
        """Execute ReadTimeout in the background."""
        spawn(self._read_timeout(effect.unit, is_stop=effect.is_stop))

    async def _read_timeout(self, unit: UnitName, *, is_stop: bool) -> None:
        with contextlib.suppress(SynodError):  # the engine asks again
            found = await self._manager.properties(unit)
            is_working = not is_stop and found.get("Type") == "oneshot" and not found["RemainAfterExit"]
            usec = timeout(found, is_stop=is_stop) or 0
            self._feed(TimeoutRead(unit=unit, is_stop=is_stop, usec=usec, is_working=is_working))

    def stamp_timer(self, unit: UnitName, at_usec: int) -> None:
        """Execute StampTimer."""
        stamp_timer(unit, at_usec)

    def read_timer(self, unit: UnitName) -> None:
        """Start a read of a timer; TimerRead follows."""
        spawn(self._read_timer(unit))

    async def _read_timer(self, unit: UnitName) -> None:
        self._feed(await read_timer(self._manager, unit))

    def kill(self, effect: KillUnits) -> None:
        """Execute KillUnits. What needs PID 1 happens in the background, with one call for each unit."""
        for unit in effect.units:
            may_freeze = unit in effect.spared and not is_address(unit)
            if (may_freeze or not self.killer.kill(unit)) and unit not in self._killing:
                self._killing[unit] = None
                spawn(self._kill(unit, may_freeze=may_freeze))
        if ended := self.killer.ended(effect.units):
            self._feed(UnitsEnded(units=tuple(ended), at=effect.at))

    async def _kill(self, unit: UnitName, *, may_freeze: bool) -> None:
        with contextlib.suppress(SynodError):  # the caller repeats the kill while the unit has processes
            if may_freeze and await self._freeze(unit):
                self._report_with_owners(unit)
            elif not self.killer.kill(unit) and may_kill(await self._manager.properties(unit)):
                await self._manager.kill_unit(unit)
        del self._killing[unit]

    async def _freeze(self, unit: UnitName) -> bool:
        if group := self.killer.seal(unit):
            return await self._freezer.freeze_group(unit, group)
        return await self._freezer.freeze(unit, await self._manager.properties(unit))

    def thaw(self, effect: ThawUnit) -> None:
        """Execute ThawUnit, and report the unit after this step."""
        self._freezer.thaw(effect.unit, kills=effect.kills)
        asyncio.get_running_loop().call_soon(self._report_with_owners, effect.unit)

    def _report_with_owners(self, unit: UnitName) -> None:
        self._report_last(unit)
        self._report_owners(unit)

    def kill_lock_holders(self) -> None:
        """Execute KillLockHolders in the background, unless the last is still running."""
        if LOCK_HOLDERS not in self._killing:
            self._killing[LOCK_HOLDERS] = None
            spawn(self._kill_lock_holders())

    async def _kill_lock_holders(self) -> None:
        with contextlib.suppress(SynodError):  # the caller repeats this while a descriptor is open
            await self._manager.start_unit(LOCK_HOLDERS, urgent=True)
        del self._killing[LOCK_HOLDERS]

    def reset_failed(self, unit: UnitName) -> None:
        """Execute ResetFailedUnit in the background."""
        spawn(self._reset_failed(unit))

    async def _reset_failed(self, unit: UnitName) -> None:
        with contextlib.suppress(SynodError):  # the read below reports the outcome
            await self._manager.reset_failed_unit(unit)
        if subject_of(unit) == unit:  # a gate or an await is not watched, so its state would become outdated
            await self._report(unit)

    def glance(self, unit: UnitName) -> None:
        """Read a watched unit in the background, so that a deferred update is delivered now."""
        spawn(self.read(unit))

    def prepare(self, unit: UnitName) -> None:
        """Keep a unit loaded until it has been started, but for at most PREPARED_SEC.

        The unit must not stay loaded for longer, because PID 1 resets a stopped unit's start rate counter
        when it unloads the unit.
        """
        if unit not in self._prepared and len(self._prepared) < PREPARED_MAX:
            self._prepared[unit] = asyncio.Event()
            spawn(self._prepare(unit, self._prepared[unit]))

    async def _prepare(self, unit: UnitName, started: asyncio.Event) -> None:
        with contextlib.suppress(SynodError):  # the start then only takes longer
            await self._manager.ref_unit(unit)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PREPARED_SEC):
                    await started.wait()
            await self._manager.unref_unit(unit)
        if self._prepared.get(unit) is started:
            del self._prepared[unit]

    async def _look(self, effect: RefreshUnit) -> None:
        origin = await self.stop_origin(effect.unit) if effect.with_origin else None
        unit = await self.read_retrying(effect.unit)
        self._feed(UnitRefreshed(refresh_id=effect.refresh_id, unit=unit, origin=origin))

    async def stop_origin(self, unit: UnitName) -> StopOrigin | None:
        """Like stop_origins.find_origin(). Retry until PID 1 answers; return None if it refuses."""
        origin = await _retrying(lambda: stop_origins.find_origin(self._manager, unit))
        for name in origin.stopped if origin is not None else ():
            if self._manager.last_state(name) is not None:
                await self.read_retrying(name)  # the engine must not take it to be up
        return origin

    def follow(self, effect: FollowStop) -> None:
        """Execute FollowStop in the background; StopFollowed follows."""
        spawn(self._follow(effect.unit, effect.origin))

    async def _follow(self, unit: UnitName, origin: StopOrigin) -> None:
        is_named = await _retrying(lambda: stop_origins.follow(self._manager, unit, origin))
        self._feed(StopFollowed(unit=unit, origin=origin, is_named=bool(is_named)))

    async def _run(self, effect: RunJob) -> None:
        result, text, job_id = await self._outcome(effect)
        if result == "frozen" and effect.verb in ("stop", "restart"):
            with contextlib.suppress(SynodError):  # a unit in a frozen slice stays frozen
                await self._manager.thaw_unit(effect.unit)
                result, text, job_id = await self._outcome(effect)
        is_refused = result == "error" or result in _REFUSALS
        if effect.verb == "stop" and is_refused and (await self.read(effect.unit)).is_up:
            await asyncio.sleep(RETRY_SEC)  # the engine repeats such a stop at once
        is_named = False
        if (effect.verb, result) == ("stop", "done") and subject_of(effect.unit) == effect.unit:
            with contextlib.suppress(SynodError):
                is_named = await stop_origins.was_named(self._manager, effect.unit, job_id)
        is_unread = result == "done" and effect.unit.startswith(_LEAVES_NOTHING)
        async with self._endings:
            unit = LocalUnit(unit=effect.unit) if is_unread else await self.read(effect.unit)
        if effect.unit in self._prepared:  # only after the read, because dependents wait for its result
            self._prepared.pop(effect.unit).set()
        self._feed(JobDone(job=effect.job, result=result, unit=unit, text=text, is_named=is_named))

    async def _outcome(self, effect: RunJob) -> tuple[str, str, int]:
        """Return the result and the text for JobDone, and the id of the job, or 0."""

        def enqueued(stopped: tuple[UnitName, ...]) -> None:
            if units := tuple(unit for unit in stopped if subject_of(unit) == unit):
                self._feed(StopPropagated(job=effect.job, units=units))

        calls = {
            "start": self._manager.start_unit,
            "restart": self._manager.restart_unit,
            "reload": self._manager.reload_unit,
        }
        for unit in effect.resets:
            with contextlib.suppress(SynodError):  # the start may succeed all the same
                await self._manager.reset_failed_unit(unit)
        try:
            if effect.verb == "stop":
                job = await self._manager.stop_with_dependents(effect.unit, enqueued)
            else:
                job = await calls[effect.verb](effect.unit, urgent=effect.unit.startswith(_URGENT))
        except JobMissedError as error:
            return "missed", str(error), 0
        except (IndefiniteError, NotDeliveredError) as error:
            return "unknown", str(error), 0
        except SynodError as error:
            is_inapplicable = isinstance(error, CallError) and error.name == _NOT_APPLICABLE
            return "inapplicable" if is_inapplicable and effect.verb == "reload" else "error", str(error), 0
        text = _REFUSALS.get(job.result, "")
        if job.result == "dependency":
            with contextlib.suppress(SynodError):
                text = await stop_origins.find_failed_requirement(self._manager, effect.unit)
        return job.result, text, job.job_id

    async def read(self, unit: UnitName) -> LocalUnit:
        """Read a unit and its parts. It is inactive if PID 1 does not know it, unclear if a query fails."""
        return self._reread_if_unclear(await self._read_with_parts(unit))

    def _reread_if_unclear(self, unit: LocalUnit) -> LocalUnit:
        """Ensure that a state follows an unclear one. The engine waits for that, and no signal may come."""
        if unit.is_unclear and unit.unit not in self._rereading:
            self._rereading[unit.unit] = None
            spawn(self._reread(unit))
        return unit

    async def _reread(self, seen: LocalUnit) -> None:
        unit = seen.unit
        while seen.is_unclear:
            await asyncio.sleep(RETRY_SEC)
            seen = await self._read_with_parts(unit)
        del self._rereading[unit]
        self._feed(UnitObserved(unit=seen))

    async def _read_with_parts(self, unit: UnitName) -> LocalUnit:
        seen = await self._read_alone(unit)
        if seen.is_unclear or not self.parts.may_have(unit):
            return seen
        try:
            names = await self.parts.find(unit)
        except SynodError:
            return unclear(unit)
        if any(part.is_unclear for part in await asyncio.gather(*map(self._read_alone, names))):
            return unclear(unit)
        state = self._manager.last_state(unit)  # it may have changed while the parts were read
        return self._with_parts(seen if state is None else self._local_unit(state))

    def _local_unit(self, state: UnitState) -> LocalUnit:
        unit = local_unit(state)
        if not unit.is_down and self.killer.is_killable(unit.unit):
            unit = replace(unit, is_killable=True)
        if not unit.is_still and self._freezer.is_inert(state):
            unit = replace(unit, is_inert=True)
        return replace(unit, is_batch=True) if unit.unit in self.batch_units else unit

    def _with_parts(self, unit: LocalUnit) -> LocalUnit:
        """Add the last reported states of the unit's parts."""
        states = map(self._manager.last_state, self.parts.of(unit.unit))
        parts = tuple(self._local_unit(state) for state in states if state is not None)
        return with_parts(unit, parts, is_umbrella=unit.unit in self.parts.umbrellas)

    async def _read_alone(self, unit: UnitName) -> LocalUnit:
        try:
            seen = self._local_unit(await self._manager.fresh_state(unit))
        except SynodError as error:
            if not proves_absence(error):
                return unclear(unit)
            return LocalUnit(unit=unit, load="not-found", remains=in_use.remains(brief_state(unit)))
        self.linger(seen)
        return seen

    async def read_retrying(self, unit: UnitName) -> LocalUnit:
        """Read a unit's state, retrying until PID 1 answers."""
        while (seen := await self.read(unit)).is_unclear:  # noqa: ASYNC110 (there is no signal)
            await asyncio.sleep(RECHECK_SEC)
        return seen

    async def list_up(self, units: Iterable[UnitName]) -> list[UnitName]:
        """List those that are up, retrying until PID 1 answers. A read would load each of the others."""
        up = []
        for unit in units:
            may_be_up = self.parts.may_have(unit) or await _retrying(partial(self._manager.is_loaded, unit))
            if may_be_up is not False and (await self.read_retrying(unit)).is_up:
                up.append(unit)
        return up

    async def adopt_oneshots(self, rows: Iterable[ListedUnit], units: Container[UnitName]) -> None:
        """Create the records that the listed ``units`` or parts lack. Raises the errors of Bus.call()."""
        recorded = in_use.units()
        for row in rows:
            is_due = row.sub_state == "exited" and (row.unit in units or self.parts.owners(row.unit))
            if (
                not is_due
                or row.unit in recorded
                or not in_use.adopt(await self._manager.unit_state(row.unit))
            ):
                continue
            if (await self._manager.unit_state(row.unit)).active_state == "inactive":
                with contextlib.suppress(OSError):
                    in_use.override(row.unit)  # its stop has succeeded since the first read

    async def review_records(self, is_due: Callable[[UnitName], bool]) -> list[UnitName]:
        """List the due units with an in-use record, and drop orphans. Raises the errors of Bus.call()."""
        for unit in filter(is_due, in_use.units()):
            if in_use.is_oneshot_record(unit):
                in_use.forget_orphan(await self._manager.unit_state(unit))
        return list(filter(is_due, in_use.units()))

    async def stopping_since(self, unit: UnitName) -> Usec | None:
        """Return when a unit last left the active state, or None. Retry until PID 1 answers."""
        at = await _retrying(lambda: self._manager.active_exit(unit))
        return None if at is None else from_monotonic(at)

    async def gated(self) -> list[UnitName]:
        """List the units whose gates have a start job. Raises the errors of Bus.call()."""
        gates = await self._manager.list_units(["synod-gate@*"])
        return [subject_of(gate.unit) for gate in gates if gate.job_type == "start"]

    async def trouble(self) -> str:
        """Return a warning for status if PID 1 or the message bus does not answer, else ""."""
        try:
            await self._manager.ping(PING_USEC)
        except SynodError:
            return (
                "the message bus or PID 1 of this node does not answer: units keep running, but the "
                "cluster cannot start or stop units here; check: systemctl status dbus.service"
            )
        return ""

    async def times(self, unit: UnitName) -> Times | None:
        """Return how long a unit takes to stop and to start on this node; None if it is not available."""
        try:
            properties = await self._manager.properties(unit)
        except SynodError:
            return None
        return durations(properties) if properties.get("LoadState") == "loaded" else None

    def latest(self, unit: LocalUnit) -> LocalUnit:
        """Return the unit's most recently reported state, which may be newer than the read ``unit``."""
        state = self._manager.last_state(unit.unit)
        if state is None or unit.is_unclear:
            return self._reread_if_unclear(unit)
        return self._unread(self._local_unit(state))

    def seen(self, state: UnitState) -> None:
        """Pass a state change from a signal to the engine."""
        self.killer.note(state)
        unit = self._local_unit(state)
        self.linger(unit)
        if unit.sub == AUTO_RESTART and not unit.job:
            spawn(self._wake_for_restart(unit.unit))
        self._feed(UnitObserved(unit=self._unread(unit)))
        self._report_owners(unit.unit)

    def _report_owners(self, part: UnitName) -> None:
        for owner in self.parts.owners(part):
            self._report_last(owner)

    def _report_last(self, unit: UnitName) -> None:
        if (state := self._manager.last_state(unit)) is not None:
            self._feed(UnitObserved(unit=self._unread(self._local_unit(state))))

    def _unread(self, unit: LocalUnit) -> LocalUnit:
        """Add the parts to a unit's state without reading them. Only a read may report a failed part.

        The last report of a part may be a failure from before the start that has just brought the unit up.
        """
        if unit.unit in self._rereading and self.parts.may_have(unit.unit):
            return unclear(unit.unit)  # the failed read may have missed a part
        whole = self._with_parts(unit)
        if not whole.failed_part:
            return whole
        spawn(self._report(unit.unit))
        return replace(whole, failed_part="")

    async def _report(self, unit: UnitName) -> None:
        self._feed(UnitObserved(unit=await self.read(unit)))
        self._report_owners(unit)

    async def _wake_for_restart(self, unit: UnitName) -> None:
        """Wake PID 1 when a service's RestartSec= has passed, so that it begins the restart on time.

        An idle PID 1 runs a timer up to 250 ms late (sd_event_add_time(3)). The restart of an annotated
        service needs that time for the holds and the barrier.
        """
        with contextlib.suppress(SynodError):  # the restart then only begins later
            if (delay := await self._manager.restart_delay(unit)) <= WAKE_USEC_MAX:
                await asyncio.sleep(delay / USEC_PER_SEC)
                await self._manager.ping()

    def linger(self, unit: LocalUnit) -> None:
        """If a unit is down but still has processes, poll it until they have exited."""
        if unit.is_populated and unit.unit not in self._lingering:
            self._lingering[unit.unit] = None
            spawn(self._linger(unit.unit))

    async def _linger(self, unit: UnitName) -> None:
        await asyncio.sleep(RECHECK_SEC)
        del self._lingering[unit]
        await self._report(unit)
