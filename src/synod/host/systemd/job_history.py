# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reconstructs PID 1's recent transactions from its signals about jobs.

PID 1 reports neither who has requested a job nor which job has pulled it in. But it does the following, as
observed with systemd 252, 257 and 262; tests/nodes/jobs/test_propagated_stops.py depends on each point:

1. It numbers jobs as it creates them. So the first job that a request names has the lowest id of its
   transaction, and every job has a higher id than the job that has pulled it in.
2. It announces the jobs of a transaction with JobNew in any order, before it runs any of them.
3. If a later transaction is merged into a job, the job keeps its id, and signals its unchanged State.
4. It announces the jobs that a request names at once. It announces the other jobs only after it has
   signalled the property Job of all units of the transaction.

From systemd 262 on, ``systemctl stop engine app`` is one transaction, and points 1 and 3 cannot tell it from
``systemctl stop engine``. Point 4 can, because the stop of app gives its hold or its pending target a job.

A *batch* is a series of new jobs between which no job has begun or ended. It is one transaction, or several
that have arrived at the same moment.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import UnitName
from synod.model.unit_state import hold_of, pending_of, subject_of

JOBS_MAX: Final = 8192
"""How many jobs are remembered. The stop of 1,000 annotated units takes about 3,000."""


@dataclass(slots=True)
class PastJob:
    """A job that PID 1 has announced or listed. The signals do not tell its type."""

    job_id: int
    unit: UnitName
    batch: int
    """The lowest id that a job of its batch can have; 0 if the job was not announced."""
    state: str = "waiting"
    position: int = 0
    """How many jobs had been announced before it."""
    is_named: bool = False
    """Whether the order of the signals proves that the request of its own transaction has named it."""
    result: str = ""
    """Empty until the job has ended."""
    merges: int = 0
    """How many later transactions were merged into it."""
    own_requests: int = 0
    """How many requests of this process for the same unit may have created it, or been merged into it."""
    is_expected: bool = False
    """Whether such a request was under way when the job was announced."""
    foreign_merges: int = 0
    """How many transactions those requests do not explain. The first counts only if it has overtaken one."""


class JobHistory:
    """The last JOBS_MAX jobs of all units."""

    def __init__(self) -> None:
        self._jobs: dict[int, PastJob] = {}
        self._latest: dict[UnitName, PastJob] = {}
        self._shown: dict[int, int] = {}
        """The jobs that only their units have signalled yet, with the number of jobs announced before."""
        self._requests: dict[UnitName, list[int]] = {}
        """The numbers of this process's stop requests whose jobs have not been seen to end."""
        self._last_request = self._highest = self._batch = self._announced = 0
        self._is_batch_over = True

    def added(self, job_id: int, unit: UnitName) -> None:
        """Handle the signal JobNew."""
        # If the bus is congested, PID 1 runs jobs before it has announced the rest of their transaction.
        if self._is_batch_over and job_id > self._highest:
            self._batch, self._is_batch_over = self._highest + 1, False
        self._highest = max(self._highest, job_id)
        own = len(self._requests.get(unit, ()))
        self._jobs[job_id] = self._latest[unit] = PastJob(
            job_id, unit, self._batch, position=self._announced, own_requests=own, is_expected=own > 0
        )
        self._announced += 1
        shown_at, first = self._shown.pop(job_id, 0), self._latest.get(subject_of(unit))
        if first is not None and unit in (hold_of(first.unit), pending_of(first.unit)):
            has_pulled_in = first.batch == self._batch and first.job_id < job_id and not first.result
            first.is_named |= has_pulled_in and first.position < shown_at
        if len(self._jobs) > JOBS_MAX:
            oldest = self._jobs.pop(next(iter(self._jobs)))
            if self._latest.get(oldest.unit) is oldest:
                del self._latest[oldest.unit]

    def shown(self, job_id: int) -> None:
        """Handle the signal PropertiesChanged of a unit that has a job."""
        if job_id not in self._jobs:
            self._shown.setdefault(job_id, self._announced)

    def found(self, job_id: int, unit: UnitName, state: str) -> None:
        """Count the merges into a job from now on, even if its JobNew was missed."""
        if job_id not in self._jobs:
            own = len(self._requests.get(unit, ()))
            self._jobs[job_id] = self._latest[unit] = PastJob(job_id, unit, 0, state, own_requests=own)

    def changed(self, job_id: int, state: str) -> None:
        """Handle the signal PropertiesChanged of a job."""
        self._is_batch_over = self._is_batch_over or state == "running"
        if (job := self._jobs.get(job_id)) is not None:
            job.merges += job.state == state
            foreign = job.merges + (job.is_named and job.is_expected) - job.own_requests
            job.foreign_merges = max(job.foreign_merges, foreign)
            job.state = state

    def removed(self, job_id: int, result: str) -> None:
        """Handle the signal JobRemoved."""
        self._is_batch_over = True
        self._shown.pop(job_id, None)
        if (job := self._jobs.get(job_id)) is not None:
            job.result = result

    def interrupted(self) -> None:
        """Record that signals may be missed from now on."""
        self._is_batch_over = True
        self._latest.clear()
        self._shown.clear()

    def requested(self, unit: UnitName) -> int:
        """Record that this process is about to request a stop job, and return a number for fulfilled()."""
        if unit in self._latest:
            self._latest[unit].own_requests += 1
        self._last_request += 1
        self._requests.setdefault(unit, []).append(self._last_request)
        return self._last_request

    def fulfilled(self, unit: UnitName, request: int) -> None:
        """Record that the job of a request has ended. PID 1 has then handled the unanswered ones before."""
        if later := [one for one in self._requests.pop(unit, ()) if one > request]:
            self._requests[unit] = later

    def get(self, job_id: int) -> PastJob | None:
        """Return a job, unless it is unknown or forgotten."""
        return self._jobs.get(job_id)

    def latest(self, unit: UnitName) -> PastJob | None:
        """Return the last job of a unit, if that is known."""
        return self._latest.get(unit)

    def before(self, job: PastJob) -> list[PastJob]:
        """List the jobs that may have pulled a job in, by ascending id."""
        ids = range(max(job.batch, job.job_id - JOBS_MAX), job.job_id)
        return [self._jobs[one] for one in ids if one in self._jobs]

    def since(self, job: PastJob) -> list[PastJob]:
        """List the other jobs of a job's batch, and all later jobs."""
        return [one for one in self._jobs.values() if one.job_id >= job.batch and one is not job]
