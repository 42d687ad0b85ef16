# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tracks the watched units, and reports the states of each unit in order.

A signal only marks a unit as changed, and the state is then read as a snapshot. A burst of signals therefore
costs one read, and states that PID 1 merely passed through are not reported. Each unit has at most one read
in progress, so its states are reported in chronological order.

Callers that need a current state must use fresh(), because a read outside this queue could deliver an older
state after a newer state.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Final

from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.host.systemd.bus import NotConnectedError, proves_absence
from synod.host.systemd.cgroup import is_frozen
from synod.host.systemd.unitstate import ListedUnit, UnitState, brief_state, unit_path
from synod.model.unit_state import DOWN_STATES, Tally

READERS: Final = 8
"""The number of concurrent reads. PID 1 serves them sequentially, so more would only delay jobs."""
START_SEC: Final = 0.1
"""How long the read of a starting unit is deferred. Most starts end sooner, and a read delays them."""
RETRY_SEC: Final = 0.5
"""The pause after a failed read. A refusal comes at once, so the readers would otherwise spin."""
FREEZER_SEC: Final = 5.0
FREEZER_UNITS: Final = 100
"""How many control groups are polled every FREEZER_SEC. systemd 252 sends no signal for a freeze."""

_logger = logging.getLogger(__name__)


class _Need(Enum):
    """What the next read of a unit has to do."""

    FIRST = auto()
    """Ask PID 1, though nothing has happened since add()."""
    NOTHING = auto()
    """Nothing has happened since add(), and the unit is not loaded; see note_unloaded()."""
    READ = auto()


@dataclass(slots=True)
class _Watch:
    unit: UnitName
    paths: list[str] = field(default_factory=list)
    """The objects whose signals concern the unit."""
    need: _Need = _Need.READ
    is_queued: bool = False
    was_up: bool = False
    has_job: bool = False
    tally: Tally = field(default_factory=Tally)
    is_read: bool = False
    last: UnitState | None = None
    is_told: bool = False
    """Whether the observer's latest information about the unit is ``last``."""
    has_failed: bool = False
    """Whether the last read has failed. Only the first failure of a series is logged."""
    askers: list[asyncio.Future[None]] = field(default_factory=list)
    """The callers of fresh() that wait for a read that has not begun."""
    later: asyncio.TimerHandle | None = None
    """The timer of a deferred read."""

    @property
    def is_starting(self) -> bool:
        """Whether the unit has a job, and was inactive at the last read."""
        return self.has_job and self.last is not None and self.last.active_state == "inactive"


class Watches:
    """Watched units; ``report`` is called with the name that was given to watch()."""

    def __init__(
        self, read: Callable[[UnitName], Awaitable[UnitState]], report: Callable[[UnitName, UnitState], None]
    ) -> None:
        self._read = read
        self._report = report
        self._watches: dict[UnitName, _Watch] = {}
        self._units_by_path: dict[str, list[UnitName]] = {}
        self._queue: asyncio.Queue[_Watch] = asyncio.Queue()

    def __contains__(self, unit: UnitName) -> bool:
        return unit in self._watches

    def add(self, unit: UnitName) -> None:
        """Watch a unit, loaded or not, and report its state soon. An alias is followed."""
        if unit not in self._watches:
            self._watches[unit] = watch = _Watch(unit)
            self._follow(watch, unit_path(unit))
            self._enqueue(watch)
            watch.need = _Need.FIRST

    def note_unloaded(self, units: Iterable[UnitName]) -> None:
        """Omit the first read and report of units that the observer takes for inactive.

        A list of the loaded units that was requested after add() must lack them, and none may be an alias.
        """
        for watch in filter(None, map(self._watches.get, units)):
            if watch.need is _Need.FIRST:
                watch.need = _Need.NOTHING

    async def fresh(self, unit: UnitName) -> UnitState | None:
        """Return the state of a watched unit, from a read that began after this call. A change is reported.

        Returns None if the unit is not watched, or no longer watched. Raises the errors of the read.
        """
        watch = self._watches.get(unit)
        if watch is None:
            return None
        asker = asyncio.get_running_loop().create_future()
        watch.askers.append(asker)
        self._enqueue(watch)
        await asker
        # Return the latest state: a later read may have been reported before this line runs.
        return self.last(unit)

    def remove(self, unit: UnitName) -> None:
        """Stop watching a unit. The result of a read in progress is not reported."""
        watch = self._watches.pop(unit, None)
        if watch is not None:
            _answer(watch.askers, None)
            for path in watch.paths:
                self._units_by_path[path].remove(unit)
                if not self._units_by_path[path]:
                    del self._units_by_path[path]

    def last(self, unit: UnitName) -> UnitState | None:
        """Return the state reported last, or None."""
        watch = self._watches.get(unit)
        return watch.last if watch else None

    def changed(self, path: str, active: str = "", sub: str = "", *, has_job: bool = False) -> None:
        """Note that the object at this path changed, with the states that the signal shows, if any."""
        for unit in self._units_by_path.get(path, ()):
            self._watches[unit].has_job = has_job
            self._watches[unit].was_up = active in ("active", "activating")
            if active:
                self._watches[unit].tally.changed(active, sub)
            self._stir(self._watches[unit])

    def is_loaded(self, unit: UnitName) -> bool:
        """Return whether the last signals showed the unit up or about to start, so that it is loaded."""
        watch = self._watches.get(unit)
        return watch is not None and (watch.was_up or watch.is_starting)

    def job_new(self, unit: UnitName) -> None:
        """Note a new job. If PID 1 loaded the unit for this job, no other signal comes before it runs."""
        for name in self._units_by_path.get(unit_path(unit), ()):
            self._watches[name].has_job = True
            self._stir(self._watches[name])

    def job_removed(self, unit: UnitName, result: str) -> None:
        """Note a job's result, because PID 1 unloads a finished unit and then no longer has the result."""
        for name in self._units_by_path.get(unit_path(unit), ()):
            self._watches[name].has_job, self._watches[name].need = False, _Need.READ
            self._watches[name].tally.job_removed(result)

    def was_skipped(self, unit: UnitName) -> None:
        """Note that a condition has skipped the last start before the unit was watched."""
        watch = self._watches.get(unit)
        if watch is not None:
            watch.tally.was_skipped()

    def resync(self) -> None:
        """Read and report every unit again, because signals were missed."""
        for watch in self._watches.values():
            watch.is_told = watch.has_job = False
            self._enqueue(watch)

    def poll(self) -> None:
        """Read every unit again, because signals may be held back. Only changes are reported."""
        for watch in self._watches.values():
            self._enqueue(watch)

    def differing(self, rows: Mapping[UnitName, ListedUnit]) -> list[UnitName]:
        """List the units whose reports, past or under way, a list of all loaded units does not confirm."""
        return [
            unit
            for unit, watch in self._watches.items()
            if watch.last is None or watch.is_read or not _confirms(rows.get(watch.last.unit), watch.last)
        ]

    def _stir(self, watch: _Watch) -> None:
        if not watch.is_starting:
            self._enqueue(watch)
        else:
            self._defer(watch, START_SEC)

    def _defer(self, watch: _Watch, delay_sec: float) -> None:
        if watch.later is None:
            watch.later = asyncio.get_running_loop().call_later(delay_sec, self._enqueue, watch)

    def _enqueue(self, watch: _Watch) -> None:
        watch.need = _Need.READ
        if watch.later is not None:
            watch.later.cancel()
            watch.later = None
        if not watch.is_queued:
            watch.is_queued = True
            if not watch.is_read:
                self._queue.put_nowait(watch)

    async def run(self) -> None:
        """Read changed units until cancelled. An exception from ``report`` ends this task."""
        async with asyncio.TaskGroup() as tasks:
            for number in range(READERS):
                tasks.create_task(self._reader(), name=f"unit-reader-{number}")
            tasks.create_task(self._follow_freezer(), name="unit-freezer")

    async def _follow_freezer(self) -> None:
        unchecked: list[_Watch] = []
        while True:
            await asyncio.sleep(FREEZER_SEC)
            unchecked = unchecked or [one for one in self._watches.values() if _may_freeze(one.last)]
            for watch in unchecked[-FREEZER_UNITS:]:
                if watch.last is not None and watch.last.is_frozen != _is_frozen(watch.last):
                    self._enqueue(watch)
            del unchecked[-FREEZER_UNITS:]

    async def _reader(self) -> None:
        while True:
            watch = await self._queue.get()
            watch.is_queued, watch.is_read = False, True
            askers, watch.askers = watch.askers, []
            need, watch.need = watch.need, _Need.READ
            failure: SynodError | None = None
            try:
                await (_assume_unloaded(watch) if need is _Need.NOTHING else self._refresh(watch))
            except SynodError as error:
                failure = error
                self._failed(watch, error)
            finally:
                _answer(askers, failure)
                watch.is_read, watch.has_failed = False, failure is not None
                if watch.is_queued:
                    self._queue.put_nowait(watch)

    def _failed(self, watch: _Watch, error: SynodError) -> None:
        watch.is_told = False  # callers got an error, so report the next state even if unchanged
        if isinstance(error, NotConnectedError):
            return  # resync() follows
        if proves_absence(error):
            _logger.warning("Cannot read the state of '%s', ignoring: %s", watch.unit, error)
            return
        if not watch.has_failed:
            _logger.warning("Cannot read the state of '%s', retrying: %s", watch.unit, error)
        self._defer(watch, RETRY_SEC)

    async def _refresh(self, watch: _Watch) -> None:
        if self._watches.get(watch.unit) is not watch:
            return
        tally, done_before, signals = watch.tally, watch.tally.jobs_done, watch.tally.signals
        state = await self._read(watch.unit)
        if self._watches.get(watch.unit) is not watch:
            return
        tally.read(state.active_state)
        if state.job_type == "start" and state.active_state in DOWN_STATES and tally.signals == signals:
            tally.waits()
        # If the state shows a job, do not count that job as done, even if it has ended since the read.
        done = done_before if state.job_id else tally.jobs_done
        if state.active_state == "inactive":
            state = replace(
                state, condition_result=tally.has_run, has_worked=tally.has_worked, jobs_done=done
            )
        elif tally.jobs_done or tally.was_unclean:
            state = replace(state, jobs_done=done, was_unclean=tally.was_unclean)
        if tally.restarts:
            state = replace(state, restarts_seen=tally.restarts)
        if _is_frozen(state):
            state = replace(state, is_frozen=True)
        if state.unit and state.unit != watch.unit:
            self._follow(watch, unit_path(state.unit))
        if state != watch.last or not watch.is_told:
            watch.last, watch.is_told = state, True
            self._report(watch.unit, state)

    def _follow(self, watch: _Watch, path: str) -> None:
        if path not in watch.paths:
            watch.paths.append(path)
            self._units_by_path.setdefault(path, []).append(watch.unit)


async def _assume_unloaded(watch: _Watch) -> None:
    watch.tally.read("inactive")
    watch.last = replace(brief_state(watch.unit), condition_result=watch.tally.has_run)
    await asyncio.sleep(0)  # thousands of these may follow each other


def _may_freeze(state: UnitState | None) -> bool:
    return state is not None and state.active_state == "active" and bool(state.control_group)


def _is_frozen(state: UnitState) -> bool:
    return _may_freeze(state) and is_frozen(state.control_group)


def _confirms(row: ListedUnit | None, last: UnitState) -> bool:
    """Whether a row shows the same state. It lacks the cause of a failure, which a reload may erase."""
    shown = ("loaded", "inactive", "dead", 0)  # PID 1 unloads no other unit
    if row is not None:
        shown = (row.load_state, row.active_state, row.sub_state, row.job_id)
    return last.active_state != "failed" and shown == (
        last.load_state,
        last.active_state,
        last.sub_state,
        last.job_id,
    )


def _answer(askers: list[asyncio.Future[None]], failure: SynodError | None) -> None:
    for asker in askers:
        if asker.done():
            continue  # the caller was cancelled
        if failure is not None:
            asker.set_exception(failure)
        else:
            asker.set_result(None)
