# SPDX-License-Identifier: LGPL-2.1-or-later
"""The runs of timers and jobs in the log, so that each is made once (docs/safety.md, 6.8).

A *job* is an exclusive service with Type=oneshot and without RemainAfterExit=. engine/units/job_runs.py
reports its runs. engine/units/timers.py reports those of a timer, and decides that a run was missed.
"""

from dataclasses import dataclass

from synod.base.ids import NodeName, UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class NextRun:
    """When a timer elapses next."""

    service: UnitName
    """The unit that the timer starts."""
    due_usec: int
    """In microseconds since 1970; 0 if the timer does not elapse again, or the time is not known yet."""
    revision: int
    """The revision of ``service`` before that time. A newer one means that the run has been requested."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportTimer:
    """Records the next run of a timer. It is refused unless the service still has the reported revision."""

    TAG = 191
    LEVEL = 2

    unit: UnitName
    node: NodeName
    """The node that holds the timer's grant."""
    next_run: NextRun
    has_missed_run: bool = False
    """Whether to start the service now, for an earlier run that was never requested."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteRun:
    """Records that a timer has elapsed, that a job is about to begin, or that a request has joined it."""

    TAG = 204
    LEVEL = 3

    unit: UnitName
    node: NodeName
    at_usec: int
    """In microseconds since 1970; 0 if the job was at work already."""
    epoch: int = 0
    """The grant under which a job begins, unless it may be repeated."""
