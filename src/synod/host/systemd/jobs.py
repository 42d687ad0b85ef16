# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tracks the jobs that the agent has enqueued in PID 1, and delivers their results.

The job path that a call returns is matched with the JobRemoved signal, which may arrive before or after the
reply. The number of jobs on one connection is limited, to protect PID 1. The caller supplies the D-Bus
calls. Source: org.freedesktop.systemd1(5), "Signals".
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from typing import Final

from synod.base.errors import IndefiniteError
from synod.base.ids import UnitName

JOBS_OUTSTANDING_MAX: Final = 150
"""The limit of unfinished jobs in each of the two lanes.

systemd 252 adds a match rule for each job of a bus client, and loses its bus connection at the 513th.
The rest is left to references (manager.py).
"""

Enqueue = Callable[[], Awaitable[str]]
"""A call that enqueues a job and returns the job's object path."""


class JobMissedError(IndefiniteError):
    """A job has ended, but its JobRemoved signal was missed, so the result is unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobResult:
    """How a job ended."""

    job_id: int
    unit: UnitName
    result: str
    """``done``, ``canceled``, ``timeout``, ``failed``, ``dependency``, ``skipped``, ``invalid``, ``assert``,
    ``unsupported``, ``collected``, ``once``, ... ``done`` includes a start that a condition skipped."""

    @property
    def is_done(self) -> bool:
        """Whether the job succeeded."""
        return self.result == "done"


@dataclass(slots=True)
class _Lane:
    """A class of jobs, urgent or normal, that are enqueued in the order of their requests."""

    room: int
    """How many more jobs of this lane the agent's main connection may have."""
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    aside: int = 0
    """The number of jobs that wait to be enqueued on a second connection. Later jobs queue behind them."""
    calls: int = 0
    """The number of unanswered calls on the main connection. A second connection could overtake them."""
    answered: asyncio.Event = field(default_factory=asyncio.Event)

    async def at_once(self, enqueue: Enqueue) -> str:
        self.calls += 1
        self.answered.clear()
        try:
            return await enqueue()
        finally:
            self.calls -= 1
            if not self.calls:
                self.answered.set()

    async def in_turn(self, enqueue: Enqueue) -> str:
        self.aside += 1
        try:
            async with self.turn:
                if self.calls:
                    await self.answered.wait()
                return await enqueue()
        finally:
            self.aside -= 1

    def release(self) -> None:
        self.room += 1


class Jobs:
    """The jobs whose results are awaited."""

    def __init__(self, outstanding_max: int = JOBS_OUTSTANDING_MAX) -> None:
        self._lanes = {urgent: _Lane(outstanding_max) for urgent in (False, True)}
        self._waiting: dict[str, asyncio.Future[JobResult]] = {}
        self._early: dict[str, JobResult] = {}
        self._asking = 0

    @property
    def waiting(self) -> int:
        """The number of jobs whose results are awaited."""
        return len(self._waiting)

    async def run(self, enqueue: Enqueue, aside: Enqueue, *, is_urgent: bool = False) -> JobResult:
        """Enqueue a job, and wait for its result.

        Enqueueing never waits for another job to end, because that job may be slow or be ordered after this
        job. If the lane is full, ``aside`` is called instead of ``enqueue``; it is slower, but leaves no
        match rule behind. Urgent jobs have their own lane. Raises the call's errors, and IndefiniteError if
        the end of the job was missed.
        """
        lane = self._lanes[is_urgent]
        if lane.aside or not lane.room:
            return await self._follow(lambda: lane.in_turn(aside), lambda: None)
        lane.room -= 1
        return await self._follow(lambda: lane.at_once(enqueue), lane.release)

    async def _follow(self, enqueue: Enqueue, release: Callable[[], None]) -> JobResult:
        self._asking += 1
        ended: asyncio.Future[JobResult] | None = None
        try:
            path = await enqueue()
            # A signal read together with the reply was handled before this line: JobRemoved is in _early,
            # or still to come.
            if (early := self._early.get(path)) is not None:
                return early
            shared = self._waiting.get(path)
            if shared is None:
                shared = ended = self._waiting[path] = asyncio.get_running_loop().create_future()
                ended.add_done_callback(lambda future: _release(release, future))
        finally:
            self._asking -= 1
            if self._asking == 0:
                self._early.clear()
            if ended is None:
                release()
        # Shielded, because PID 1 may have merged the jobs of two callers, and either may be cancelled.
        return await asyncio.shield(shared)

    def removed(self, path: str, result: JobResult) -> None:
        """Handle a JobRemoved signal."""
        future = self._waiting.pop(path, None)
        if future is not None:
            future.set_result(result)
        if self._asking:
            # Even if the job had a waiter: PID 1 merges jobs, so another caller's reply may name it too.
            self._early[path] = result

    def keep_only(self, paths: Collection[str], reason: str) -> None:
        """Fail every awaited job that is not in ``paths``, because its JobRemoved signal was missed."""
        for path in [path for path in self._waiting if path not in paths]:
            self._waiting.pop(path).set_exception(JobMissedError(reason))


def _release(release: Callable[[], None], future: "asyncio.Future[JobResult]") -> None:
    release()
    if not future.cancelled():
        future.exception()
