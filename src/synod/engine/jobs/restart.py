# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tracks the restart jobs of this node's units, and detects stop jobs that replace a start or a restart.

A restart job stops its unit and then starts it. The calls of the helper units do not suffice to classify the
following cases, so the agent watches the job itself:

- The gate of the start half calls the agent long after the user's command. That call is usually not a new
  start request, which could undo a user's later stop of a provider. Required oneshots run again only at that
  call, or a schema migration would run under the running service.
- A stop job that replaces a restart causes no call, because the hold has already called for the restart.
- A stop job that replaces a start causes no call either, because the hold starts only after its unit.
"""

from functools import partial

from synod.base.ids import UnitName
from synod.base.usec import NEVER, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.jobs.intents import Intents, Sign
from synod.engine.jobs.request_state import PendingGate
from synod.engine.units.unfinished_restarts import UnfinishedRestarts
from synod.model.commands import Desired
from synod.model.transaction import is_stopped_since
from synod.model.unit_state import RESTART_JOBS, LocalUnit, hold_of


class Restarts:
    """The units whose restart is under way."""

    def __init__(
        self,
        view: NodeView,
        start_check: StartCheck,
        intents: Intents,
        causes: StopCauses,
        proposals: Proposals,
        unfinished: UnfinishedRestarts,
    ) -> None:
        self._view = view
        self._start_check = start_check
        self._intents = intents
        self._causes = causes
        self._proposals = proposals
        self._unfinished = unfinished
        self._begun: dict[UnitName, Usec] = {}
        self._pulling: dict[UnitName, int] = {}
        """Restarts that began while a required unit was down, with the applied log index at that time."""
        self._unchecked: dict[UnitName, None] = {}
        """Restarts that this agent found in progress before its state was current."""
        self._unprepared: dict[UnitName, None] = {}
        """Restarting units that wait until the oneshot units that they require have been requested again."""
        start_check.share_unprepared(self._unprepared)

    def reconcile(self, unit: UnitName) -> None:
        """Record the beginning or the end of a unit's restart job."""
        view, seen = self._view, self._view.observed(unit)
        self._unfinished.follow(unit)
        if seen.job in RESTART_JOBS and not seen.is_down and unit not in self._begun:
            self._begun[unit] = view.now
            if not view.is_current:
                self._unchecked[unit] = None
            elif self._start_check.lacks_requirement(unit):
                self._pulling[unit] = view.state.applied
                if self._requires_a_oneshot(unit) and not seen.has_failed:
                    self._unprepared[unit] = None
        elif seen.job not in RESTART_JOBS and seen.job != "start":
            self._begun.pop(unit, None)
            self._pulling.pop(unit, None)
            self._unchecked.pop(unit, None)
            self._unprepared.pop(unit, None)
        if unit in self._unchecked and view.is_current:
            del self._unchecked[unit]
            if self._requires_an_ended_unit(unit):
                self._pulling[unit] = 0  # any stop may be later than the restart

    def _requires_an_ended_unit(self, unit: UnitName) -> bool:
        """Whether the log shows that a required unit has ended and has not completed as a oneshot.

        This uses the log, because a new agent may not have received the readiness of the providers yet.
        """
        spec = self._view.row(unit).spec
        rows = map(self._view.row, spec.requires if spec is not None else ())
        return any(row.has_ended and not row.is_done for row in rows)

    def _requires_a_oneshot(self, unit: UnitName) -> bool:
        """Whether an exclusive unit requires a completed oneshot unit.

        The gate would then stay open during the restart, and the oneshot unit would not run again.
        """
        spec = self._view.spec(unit)
        required = spec.requires if spec is not None and spec.is_exclusive else ()
        return any(self._view.row(name).is_done for name in required)

    def gate_committed(self, gate: PendingGate) -> None:
        """Record that a gate's request is committed."""
        if gate.unit in self._unprepared:
            del self._unprepared[gate.unit]
            self._view.outbox.enqueue([gate.unit])

    def is_at_gate(self, unit: UnitName) -> bool:
        """Whether the call of the unit's gate belongs to a restart that needs no log entry.

        That is so if the unit should still run here, and its required units were up when the restart began
        or have been stopped since. If the unit should not run here, only an automatic restart needs none.
        """
        view, is_automatic = self._view, self._unfinished.is_automatic_at_gate(unit)
        is_here = view.grant(unit) is not None or unit in view.claimed
        may_stay = not view.is_placed(unit) or (is_here and view.row(unit).is_wanted)
        if not may_stay or self._proposals.proposed_state(unit) is Desired.STOPPED:
            return is_automatic
        return (is_automatic or unit in self._begun) and not self.pulls(unit)

    def pulls(self, unit: UnitName) -> bool:
        """Whether a restart must request the units that it requires, and would undo no later stop."""
        entry = self._pulling.get(unit)
        return entry is not None and not is_stopped_since(self._view.state.rows, unit, entry)

    def job_dropped(self, unit: UnitName, *, is_late: bool) -> None:
        """Record that PID 1 dropped a job. A job that timed out (``is_late``) is not a stop request."""
        view, begun = self._view, self._begun.get(unit)
        if begun is None and unit in view.open_gates and view.observed(hold_of(unit)).is_down:
            begun = NEVER  # a start job, which the agent may not have observed
        if begun is None or is_late or self._intents.has(unit, Sign.BEGUN_JOB):
            return
        is_here = view.grant(unit) is not None or unit in view.claimed
        if is_here and self._causes.of(unit, Phase.STARTING, begun) is StopCause.USER:
            verdict = partial(self._is_canceled_by_user, unit, begun)
            self._intents.check(unit, Sign.BEGUN_JOB, view.row(unit).revision, verdict)

    def _is_canceled_by_user(self, unit: UnitName, begun: Usec, cause: StopCause) -> bool:
        seen = self._view.observed(unit)
        is_stopped = _is_stopped(seen, is_restart=begun != NEVER) and seen.load != "masked"
        is_by_user = cause is self._causes.of(unit, Phase.STARTING, begun) is StopCause.USER
        return is_stopped and is_by_user and self._intents.may_request_stop(unit)


def _is_stopped(seen: LocalUnit, *, is_restart: bool) -> bool:
    """Whether a unit is stopping or down because its job was canceled.

    That is not so for a start job that PID 1 skipped, or that has already succeeded.
    """
    if seen.job:
        return seen.job == "stop"
    has_ended = seen.is_down and (is_restart or not (seen.was_skipped or seen.has_worked))
    return has_ended or seen.active == "deactivating"
