# SPDX-License-Identifier: LGPL-2.1-or-later
"""The next run of a timer in the log, from which a node can tell that a run was missed.

engine/units/timers.py reports it, and decides that a run was missed.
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
