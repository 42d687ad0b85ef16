# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides when this node starts a per-node instance again, by the rules of model/unit_recovery.py.

The node keeps the fail count and measures the pauses itself, because an instance needs no quorum. A new
agent begins again with the count 0.

The hold shows how an instance has ended, even to a new agent. It becomes active after every start that has
passed the gate, also after a start that failed or was skipped, and only a stop job ends it. So an instance
that is down while its hold is active has ended by itself. So has one that a restart has left down, although
the restart has ended the hold (unfinished_restarts.py).
"""

from collections.abc import Iterable
from dataclasses import dataclass

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import Usec, format_span
from synod.engine.context.view import NodeView
from synod.engine.units import losses
from synod.engine.units.fail_counts import FailCounts
from synod.engine.units.unfinished_restarts import UnfinishedRestarts
from synod.model.commands import SKIPPED, Desired
from synod.model.rows import FailCount, Row
from synod.model.spec import UnitSpec
from synod.model.transaction import Transaction
from synod.model.unit_recovery import after_pause, counted, long_pause_usec, pause_usec
from synod.model.unit_state import LocalUnit, hold_of


@dataclass(slots=True)
class _Record:
    """The history of an instance since the request ``revision``."""

    revision: int
    has_been_up: bool = False
    fail_count: FailCount | None = None
    failed_at: int = 0
    """Monotonic time of the last failure, in microseconds."""
    has_run: bool = False
    """Whether the instance was seen with a process or a job since its last end."""
    is_stopped: bool = False
    """Whether that run has had a stop job."""
    is_judged: bool = False
    """Whether the end that the active hold stands for was dealt with."""
    is_hold_read: bool = False
    """Whether the hold was read again after that end. Its last state may be older than the unit's."""
    loss: str = ""
    """Why the present run counts as failed, whatever PID 1 will show."""
    rules_out_node: bool = False
    ruled_out_until: int = 0
    """Until when a floating unit prefers any other node, in monotonic microseconds."""
    times_ruled_out: int = 0


class InstanceRecovery:
    """Follows the ends of this node's per-node instances."""

    def __init__(self, view: NodeView, fail_counts: FailCounts, restarts: UnfinishedRestarts) -> None:
        self._view = view
        self._restarts = restarts
        self._fail_counts = fail_counts
        self._records: dict[UnitName, _Record] = {}
        self._pauses: dict[UnitName, Usec] = {}
        """The instances that wait for a retry, each with the monotonic time at which it is due."""

    @property
    def deadline(self) -> Usec | None:
        """When the next pause ends."""
        return min(self._pauses.values(), default=None)

    def tick(self) -> None:
        """End the pauses that are over."""
        for unit in [unit for unit, due in self._pauses.items() if due <= self._view.now]:
            del self._pauses[unit]
            self._view.outbox.enqueue([unit])

    def is_pausing(self, unit: UnitName) -> bool:
        """Whether the next start of an instance has to wait."""
        return unit in self._pauses

    def ruled_out_until(self, unit: UnitName) -> int:
        """Return until when a floating unit avoids this node, in monotonic microseconds, or 0."""
        return self._records[unit].ruled_out_until if unit in self._records else 0

    def is_lost(self, unit: UnitName) -> bool:
        """Whether an instance that is not down yet will be started again."""
        return unit in self._records and bool(self._records[unit].loss)

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        self._records.pop(unit, None)

    def reset(self, units: Iterable[UnitName] | None = None) -> None:
        """Forget the failures of these units, or of all, and end their pauses."""
        for unit in list(self._records) if units is None else units:
            if unit in self._records:
                record = self._records[unit]
                record.fail_count, record.ruled_out_until, record.times_ruled_out = None, 0, 0
            if self._pauses.pop(unit, None) is not None:
                self._view.outbox.enqueue([unit])

    def covers(self, unit: UnitName) -> bool:
        """Whether an instance is started again when it ends by itself, or when its start is skipped."""
        return self._view.row(unit).is_recovered and not losses.is_batch(self._view, unit)

    def lose(self, unit: UnitName, reason: str, *, rules_out_node: bool) -> None:
        """Have the end of the present run count as a failure, even if a stop job ends it."""
        record = self._record(self._view.row(unit))
        record.loss, record.rules_out_node = reason, rules_out_node
        self._view.outbox.enqueue([unit])

    def _record(self, row: Row) -> _Record:
        record = self._records.setdefault(row.unit, _Record(row.revision))
        if record.revision != row.revision:
            record.revision, record.has_been_up, record.loss = row.revision, False, ""
            self.reset([row.unit])
        return record

    def reconcile(self, unit: UnitName, *, is_wanted: bool) -> bool:
        """Follow an instance. Return True, once, when it has ended and must be started again.

        ``is_wanted`` is false while a request or a provider's stop decides about the instance.
        """
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        record, hold = self._record(row), hold_of(unit)
        restarts, reason = self._fail_counts.take_restarts(unit)
        if restarts:
            self._count_restarts(row, record, restarts, reason)
        if not seen.is_gone or view.jobs.is_being_started(unit):
            self._follow_run(record, seen)
            return False
        is_held = view.observed(hold).is_up
        record.is_judged = record.is_judged and is_held
        is_unrequested = (is_held and not record.is_judged) or self._restarts.has_begun(unit)
        if is_unrequested and is_wanted and self.covers(unit) and not record.loss:
            if not record.is_hold_read:
                record.is_hold_read = True
                view.jobs.invalidate(hold)
            if view.jobs.is_stale(hold):
                return False
            record.loss = losses.end_reason(seen) if is_held else "its restart has not started it"
        self._restarts.forget(unit)
        loss, has_ended, is_stopped = record.loss, record.has_run and not seen.was_skipped, record.is_stopped
        record.is_judged, record.loss = is_held, ""
        record.has_run = record.is_stopped = record.is_hold_read = False
        if not is_wanted:
            return False
        if loss and row.is_recovered:
            self._count(row, record, loss, rules_out_node=record.rules_out_node or seen.was_skipped)
            return True
        if not has_ended or not self._is_upheld(row):
            return False
        is_allowed = (
            row.is_recovered if seen.has_failed else row.spec is not None and row.spec.failure_limit > 0
        )
        if is_allowed and not is_stopped:
            self._count(row, record, losses.end_reason(seen), rules_out_node=False)
        return is_stopped or is_allowed

    def _count_restarts(self, row: Row, record: _Record, restarts: int, reason: str) -> None:
        """Count systemd's restarts. They cause no pause, but a floating unit leaves at its FailureLimit=."""
        now, spec = self._view.now, row.spec
        self._fail_counts.add(row.unit, restarts, reason)
        if spec is None or not spec.is_floating:
            return
        fail_count = record.fail_count if now < record.failed_at + spec.failure_expire_usec else None
        count = restarts + (fail_count.count if fail_count is not None else 0)
        record.fail_count, record.failed_at = FailCount(count=count, reason=reason), now
        if count >= spec.failure_limit:
            self._rule_out(spec, record)

    def _rule_out(self, spec: UnitSpec, record: _Record) -> None:
        """Keep a floating unit away for a time that grows, because each return interrupts its group."""
        if record.ruled_out_until <= self._view.now:
            record.times_ruled_out += 1
        span = long_pause_usec(record.times_ruled_out - 1, spec.failure_expire_usec)
        record.ruled_out_until = self._view.now + min(span, spec.failure_expire_usec)

    def _follow_run(self, record: _Record, seen: LocalUnit) -> None:
        is_running = not seen.is_down or self._view.jobs.is_being_started(seen.unit)
        record.has_run = record.has_run or is_running
        record.has_been_up = record.has_been_up or seen.is_up
        if record.is_stopped and seen.is_up:
            record.loss = ""  # the stop job was canceled
        record.is_stopped = seen.job == "stop" or (record.is_stopped and not seen.job and not seen.is_up)
        if is_running:
            self.note_start(seen.unit)

    def note_start(self, unit: UnitName) -> None:
        """Record that a new attempt has begun. If a condition skips it, no state will show it."""
        record = self._record(self._view.row(unit))
        record.is_judged = record.is_hold_read = False
        self._pauses.pop(unit, None)

    def _is_upheld(self, row: Row) -> bool:
        state = self._view.state
        is_named = row.unit in state.edges.upheld_by and row.desired is not Desired.STOPPED
        return is_named and Transaction(state.rows, state.edges, state.applied).is_upheld(row.unit)

    def _count(self, row: Row, record: _Record, reason: str, *, rules_out_node: bool) -> None:
        """Count a failure, and begin a pause if an exclusive unit would now leave the node."""
        view, unit, spec = self._view, row.unit, row.spec
        if spec is None:
            return
        before = record.fail_count if view.now < record.failed_at + spec.failure_expire_usec else None
        is_first_start = not record.has_been_up and unit not in view.state.edges.upheld_by
        fail_count = counted(before, reason, is_first_start=is_first_start, rules_out_node=rules_out_node)
        when = ""
        if fail_count.has_reached(spec.failure_limit):
            pause = min(pause_usec(fail_count.retries), spec.failure_expire_usec)
            self._pauses[unit], fail_count = Usec(view.now + pause), after_pause(fail_count)
            when = f" in {format_span(pause)}"
            if spec.is_floating:
                self._rule_out(spec, record)
                when = f" on another node, or here{when}"
        record.fail_count, record.failed_at, record.rules_out_node = fail_count, view.now, False
        self._fail_counts.add(unit, 1, reason)
        when = " when the cluster manages it again" if row.is_left_alone else when
        what = "is down" if reason == SKIPPED else "has failed"
        text = f"'{unit}' {what}: {reason}. Starting it again{when}."
        view.outbox.report(MessageId.UNIT_UNHEALTHY, PRIORITY_WARNING, text, unit)
