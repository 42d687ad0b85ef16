# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes up for the run of an exclusive service that fell due while the cluster could not start it.

The gate of the service may have failed or timed out, or the timer may have been active on no node. One rule
covers all causes. The timer's node keeps the time of the next run in the log, with the service's revision.
If that time has passed, the timer waits for a later one, and the revision is still the same, the run was
missed. A single entry then starts the service and records the new time, so several missed runs are made
once.

A per-node unit starts without a request to the log. Its node makes up for a run that has failed at the gate.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import ReadTimer
from synod.engine.protocol.events import TimerRead
from synod.model.rows import Row
from synod.model.state import Change
from synod.model.timers import NextRun, NoteRun, ReportTimer
from synod.model.transaction import is_meant_to_run, is_reached_by_stop

RECHECK_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The pause before a timer that is elapsing, or whose read or report has failed, is read again."""
JITTER_USEC: Final = Usec(USEC_PER_SEC)
"""Times that differ by less are the same. That of a monotonic timer is converted at each read."""


class MissedRuns:
    """Follows the timers that are active on this node."""

    def __init__(
        self, view: NodeView, proposals: Proposals, start_later: Callable[[UnitName], None]
    ) -> None:
        """``start_later`` has this node's instance of a per-node unit started as soon as it may."""
        self._view = view
        self._proposals = proposals
        self._start_later = start_later
        self._gate_failures: dict[UnitName, int] = view.unit_table()
        """The last ``TimerRead.gate_failure`` of each timer that was dealt with."""
        self._timers_of: dict[UnitName, dict[UnitName, None]] = {}
        """The timers of each service."""
        self._busy: dict[UnitName, int] = {}
        """The timers that are being read or reported, each with the last log index before the read."""
        self._again: dict[UnitName, None] = {}
        """Those of them that are read once more afterwards."""

    def note(self, unit: UnitName) -> None:
        """Have a timer read, if ``unit`` is that timer or its service. Call this when a unit has changed."""
        for timer in (unit,) if unit.endswith(".timer") else self._timers_of.get(unit, ()):
            if self._runs_here(timer):
                self._view.timers.set((self, timer), self._view.now, partial(self._read, timer))

    def _read(self, unit: UnitName) -> None:
        if unit in self._busy:
            self._again[unit] = None
        else:
            self._busy[unit] = self._view.state.applied
            self._view.outbox.put(ReadTimer(unit=unit))

    def _finish(self, unit: UnitName) -> int:
        """End a read or a report, and return the log index before it."""
        if self._again.pop(unit, False) is None:
            self.note(unit)
        return self._busy.pop(unit)

    def _runs_here(self, unit: UnitName) -> bool:
        view = self._view
        return view.is_current and view.observed(unit).is_up

    def _reports(self, unit: UnitName) -> bool:
        """Whether this node keeps a timer's next run in the log. Of several holders, only one does."""
        view, row = self._view, self._view.row(unit)
        return sorted(row.staying_on)[:1] == [view.me] and is_meant_to_run(view.state.rows, row)

    def handle(self, read: TimerRead) -> None:
        """Compare a timer with the log, and report a new time or a missed run."""
        view, unit = self._view, read.unit
        applied, service = self._finish(unit), view.row(UnitName(read.service))
        if not self._runs_here(unit):
            return
        if (
            read.last_usec > view.row(unit).last_run_usec
            and view.grant(unit)
            and view.state.level >= NoteRun.LEVEL
        ):
            self._proposals.ensure((self, unit), NoteRun(unit=unit, node=view.me, at_usec=read.last_usec))
        if read.service:
            self._timers_of.setdefault(service.unit, {})[unit] = None
            if service.is_per_node:
                self._follow_instance(read, service)
            if service.spec is None or not service.spec.is_exclusive or not self._reports(unit):
                return
        known = view.row(unit).next_run
        known = known if known is not None and known.service == read.service else None
        is_unrequested = known is not None and known.revision == service.revision
        if not read.service or service.revision > applied:  # the read may be older than that request
            self._read_later(unit)
        elif read.is_elapsing:
            self._read_later(unit)
            if known is not None and known.due_usec and is_unrequested and service.is_wanted:
                self._report(unit, replace(known, due_usec=0))  # the start joins a run that is under way
        elif known is None or not is_unrequested or abs(known.due_usec - read.due_usec) >= JITTER_USEC:
            next_run = NextRun(service=service.unit, due_usec=read.due_usec, revision=service.revision)
            self._report(unit, next_run, has_missed_run=self._has_missed_run(read, known, service))

    def _follow_instance(self, read: TimerRead, service: Row) -> None:
        view = self._view
        if not view.observed(service.unit).is_gone:
            return  # its next change has the timer read again
        if read.gate_failure not in (0, self._gate_failures.get(read.unit)):
            self._gate_failures[read.unit] = read.gate_failure
            if not service.lacks and not is_reached_by_stop(view.state.rows, service.unit):
                self._start_later(service.unit)
                view.outbox.enqueue([service.unit])
                self._log_missed_run(read.unit, service.unit)

    def _log_missed_run(self, timer: UnitName, service: UnitName) -> None:
        text = f"Starting '{service}': a run of '{timer}' fell due and was not made."
        self._view.outbox.report(MessageId.RUN_MISSED, PRIORITY_NOTICE, text, service)

    def _has_missed_run(self, read: TimerRead, known: NextRun | None, service: Row) -> bool:
        if service.is_wanted or 0 < read.due_usec <= read.now_usec:  # the timer is in its random delay
            return False
        if known is not None:
            return known.revision == service.revision and 0 < known.due_usec <= read.now_usec
        # The agent has ended before its first report. A pre-existing timer may have elapsed without a gate.
        row = self._view.row(read.unit)
        is_unrequested = all(service.revision < grant.epoch for grant in row.grants.values())
        return read.has_elapsed and is_unrequested and row.kept is None

    def _read_later(self, unit: UnitName) -> None:
        self._view.after((self, unit), RECHECK_USEC, partial(self._read, unit))

    def _report(self, unit: UnitName, next_run: NextRun, *, has_missed_run: bool = False) -> None:
        def settled(change: Change | None) -> None:
            self._finish(unit)
            if change is None or change.refusal:
                self._read_later(unit)
            elif has_missed_run:
                self._log_missed_run(unit, next_run.service)

        self._busy[unit] = self._view.state.applied
        report = ReportTimer(unit=unit, node=self._view.me, next_run=next_run, has_missed_run=has_missed_run)
        self._proposals.put(report, settled)
