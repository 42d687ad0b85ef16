# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tracks the requests that this node has sent to PID 1: its jobs, and its requests to read a unit again.

A component that requests a job may pass a callback. The tracker calls it once, when the job has ended.

PID 1 does not report which client requested a job. So before the node stops an annotated unit, it writes a
*stop mark* to /run. The mark shows this agent, and the next agent, that the stop is not an administrator's
request (docs/safety.md, 6.4). The units to which PID 1 propagates that stop get a mark too.

A unit is *stale* from invalidate() until PID 1 has answered that request. Its observed state may be older
than this node's last action, so it does not prove that the unit is down.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.context.outbox import Outbox
from synod.engine.protocol.effects import MarkStop, RefreshUnit, RunJob, UnmarkStop
from synod.engine.protocol.events import JobDone
from synod.model.unit_state import LocalUnit, subject_of

OnDone = Callable[[JobDone], None]
"""Receives the result of a job, after the tracker has forgotten the job."""


class JobTracker:
    """This node's unfinished jobs, its stop marks and its stale units."""

    def __init__(
        self,
        outbox: Outbox,
        stops: Iterable[UnitName],
        now: Callable[[], Usec],
        observed: Callable[[UnitName], LocalUnit],
    ) -> None:
        """``stops`` are the stop marks that an earlier agent of this boot left behind."""
        self._outbox: Final = outbox
        self._now: Final = now
        self._observed: Final = observed
        self._last_job = 0
        self._starts: dict[int, UnitName] = {}
        """Jobs that may start a unit: every type but ``stop``."""
        self._automatic: dict[int, UnitName] = {}
        """The subset of ``_starts`` that no administrator requested."""
        self._stops: dict[int, UnitName] = {}
        """Stop jobs of annotated units."""
        self._propagated: dict[UnitName, int] = {}
        """Units to which PID 1 has propagated one of ``_stops``, each with that job."""
        self._verbs: dict[int, str] = {}
        self._callbacks: dict[int, OnDone] = {}
        self._stop_marks: dict[UnitName, Usec] = dict.fromkeys(stops, Usec(0))
        """When the stop of each marked unit was requested."""
        self._last_refresh = 0
        self._stale: Final[dict[UnitName, int]] = {}
        self.stale: Final[Mapping[UnitName, int]] = self._stale
        """Stale units, each with the number of its latest refresh request."""
        self._with_origin: dict[UnitName, bool] = {}
        """For each stale unit, ``RefreshUnit.with_origin`` of its latest refresh request."""

    # Jobs

    def run(
        self, verb: str, unit: UnitName, on_done: OnDone | None = None, *, is_user_requested: bool = False
    ) -> int:
        """Request a job of the type ``verb`` from PID 1, and return this node's number for it.

        ``is_user_requested`` marks a job that an administrator requested (synodctl restart).
        """
        job = self._last_job = self._last_job + 1
        if verb != "stop":
            self._starts[job] = unit
        if verb != "stop" and not is_user_requested:
            self._automatic[job] = unit
        if on_done is not None:
            self._callbacks[job] = on_done
        self._verbs[job] = verb
        resets = self._failed_units(unit) if verb == "start" else ()
        self._outbox.put(RunJob(job=job, verb=verb, unit=unit, resets=resets))
        return job

    def _failed_units(self, unit: UnitName) -> tuple[UnitName, ...]:
        """List the failed ones among a unit and its parts, unless their state shows an unproved stop.

        The cluster paces its own starts. PID 1 does not tell whether a start limit has been reached.
        """
        seen = self._observed(unit)
        is_proved = seen.is_still and not seen.unproved and subject_of(unit) == unit
        return tuple(one.unit for one in (seen, *seen.parts) if is_proved and one.active == "failed")

    def verb(self, job: int) -> str:
        """Return the type of an unfinished job."""
        return self._verbs.get(job, "")

    def stop(self, unit: UnitName, on_done: OnDone | None = None) -> int:
        """Write the stop mark of an annotated unit, request its stop job, and return the job's number."""
        self._mark(unit, self._now())
        job = self.run("stop", unit, on_done)
        self._stops[job] = unit
        return job

    def job_done(self, done: JobDone) -> None:
        """Forget a finished job, and pass its result to the component that requested it."""
        job = done.job
        self._verbs.pop(job, None)
        self._starts.pop(job, None)
        self._automatic.pop(job, None)
        unit = self._stops.pop(job, None)
        if unit is not None:
            self.unmark_if_stop_ended(self._observed(unit))
        for dependent in [name for name, cause in self._propagated.items() if cause == job]:
            del self._propagated[dependent]
            self.invalidate(dependent)  # its stop job may outlast this job, and may not be observed yet
        on_done = self._callbacks.pop(job, None)
        if on_done is not None:
            on_done(done)

    def is_automatic_start(self, job: int) -> bool:
        """Whether an unfinished job may start a unit, and no administrator requested it."""
        return job in self._automatic

    def is_stop(self, job: int) -> bool:
        """Whether an unfinished job stops an annotated unit."""
        return job in self._stops

    def is_being_started(self, unit: UnitName) -> bool:
        """Whether this node has an unfinished job that may start the unit."""
        return unit in self._starts.values()

    def is_started_automatically(self, unit: UnitName) -> bool:
        """Whether an unfinished job that no administrator requested may start the unit.

        The awaits that such a job pulls in do not propose a start of their providers.
        """
        return unit in self._automatic.values()

    def is_being_reloaded(self, unit: UnitName) -> bool:
        """Whether an unfinished job that no administrator requested reloads the unit."""
        return any(name == unit and self._verbs[job] == "reload" for job, name in self._automatic.items())

    def is_being_stopped(self, unit: UnitName) -> bool:
        """Whether this node has an unfinished job from stop() for the unit."""
        return unit in self._stops.values()

    # Stop marks

    def _mark(self, unit: UnitName, since: Usec) -> None:
        if unit not in self._stop_marks:
            self._stop_marks[unit] = since
            self._outbox.put(MarkStop(unit=unit))
            self._outbox.enqueue([unit])

    def mark_propagated(self, job: int, unit: UnitName) -> UnitName:
        """Mark a unit to which PID 1 has propagated a job from stop(). Return the unit of that job."""
        self._propagated[unit] = job
        self._mark(unit, self._stop_marks[self._stops[job]])
        return self._stops[job]

    def cause_of_stop(self, unit: UnitName) -> UnitName | None:
        """Return the unit whose unfinished job from stop() PID 1 has propagated to this unit, if any."""
        return self._stops.get(self._propagated.get(unit, 0))

    def adopt_stop(self, unit: UnitName) -> None:
        """Mark a unit whose stop job PID 1 has enqueued by itself, for a cause that the cluster handles."""
        self._mark(unit, self._now())

    def is_own_stop(self, unit: UnitName) -> bool:
        """Whether this agent or an earlier agent of this boot requested the unit's stop job."""
        return unit in self._stop_marks

    @property
    def stopping_since(self) -> Usec | None:
        """When the oldest stop mark was written: 0 if by an earlier agent, None if there is no mark."""
        return min(self._stop_marks.values(), default=None)

    def unmark_if_stop_ended(self, unit: LocalUnit) -> bool:
        """Remove the unit's stop mark if its last stop job has ended; return whether a mark was removed."""
        name = unit.unit
        is_over = not unit.is_unclear and unit.job != "stop" and name not in self._propagated
        if not is_over or name not in self._stop_marks or name in self._stops.values():
            return False
        del self._stop_marks[name]
        self._outbox.put(UnmarkStop(unit=name))
        return True

    # Stale units

    def invalidate(self, unit: UnitName, *, with_origin: bool = False, may_wait: bool = False) -> None:
        """Mark a unit as stale, and request its state from PID 1. With ``may_wait``, a later call does."""
        may_wait = may_wait and unit not in self._stale  # somebody may be waiting for that answer
        # Keep with_origin of an unanswered request: the engine waits only for the latest request.
        with_origin = self._with_origin[unit] = with_origin or self._with_origin.get(unit, False)
        self._last_refresh += 1
        self._stale[unit] = self._last_refresh
        if not may_wait:
            self._outbox.put(RefreshUnit(refresh_id=self._last_refresh, unit=unit, with_origin=with_origin))

    def refreshed(self, request: int) -> None:
        """Note that PID 1 answered a refresh request. A unit that was invalidated again stays stale."""
        for unit in [unit for unit, number in self._stale.items() if number == request]:
            del self._stale[unit], self._with_origin[unit]
            self._outbox.enqueue([unit])

    def is_stale(self, unit: UnitName) -> bool:
        """Whether the unit may have started, or may have a new job, without this node having observed it."""
        return unit in self._stale
