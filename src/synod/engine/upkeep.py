# SPDX-License-Identifier: LGPL-2.1-or-later
"""Upholds= of what runs everywhere: each node starts its own instance again, however that has ended.

The log does so for a unit with grants (model.recovery), by the same limits. An end that no agent sees
starts nothing: a new agent could not tell it from one after which the last agent has given up.
"""

from dataclasses import dataclass

from synod.base.ids import UnitName
from synod.engine.desk import Desk
from synod.model.command import Desired
from synod.model.spec import Reaction, UnitSpec
from synod.model.wishes import Wishes


@dataclass(slots=True)
class _Record:
    """What has become of an instance since the last word on its unit."""

    revision: int
    has_run: bool = False
    is_stopped: bool = False
    """Whether that run has had a stop job, so that its end is no setback."""
    setbacks: int = 0
    """How often it has failed or finished."""
    forget_at: int = 0
    """When those are forgotten (FailureExpireSec=)."""


class Upkeep:
    """Follows the instances that another unit may uphold."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk
        self._records: dict[UnitName, _Record] = {}

    def look(self, unit: UnitName) -> bool:
        """Follow an instance; return True, once, when it has ended and is to be started again."""
        desk, row, seen = self._desk, self._desk.row(unit), self._desk.seen(unit)
        if row.spec is None or unit not in desk.state.edges.upheld_by:
            self._records.pop(unit, None)
            return False
        record = self._records.setdefault(unit, _Record(row.revision))
        if record.revision != row.revision:
            record.revision, record.setbacks = row.revision, 0
        if not seen.is_gone or desk.is_being_started(unit):
            record.has_run = record.has_run or not seen.is_down or desk.is_being_started(unit)
            record.is_stopped = seen.job == "stop" or (record.is_stopped and not seen.job and not seen.is_up)
            return False
        has_ended, is_stopped = record.has_run and not seen.was_skipped, record.is_stopped
        record.has_run = record.is_stopped = False
        if not has_ended or not self._is_upheld(unit):
            return False
        return is_stopped or self._may_try_again(record, row.spec, has_failed=seen.has_failed)

    def _is_upheld(self, unit: UnitName) -> bool:
        state = self._desk.state
        is_stopped = self._desk.row(unit).desired is Desired.STOPPED
        return not is_stopped and Wishes(state.rows, state.edges, state.applied).is_upheld(unit)

    def _may_try_again(self, record: _Record, spec: UnitSpec, *, has_failed: bool) -> bool:
        """Count a setback; return whether FailureLimit= and OnUnitFailure= allow another start."""
        record.setbacks = record.setbacks + 1 if self._desk.now < record.forget_at else 1
        record.forget_at = self._desk.now + spec.failure_expire_usec
        is_a_case = not has_failed or spec.when_failed is Reaction.RECOVER
        return is_a_case and record.setbacks < spec.failure_limit
