# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that PID 1 calls off after their gates have said the wish: it is taken back with them.

Gates whose start is gone: they stay for a moment, for the next one.

PID 1 gives a new start the gate that is still running. If that has its answer already, nobody hears of the
start: it is skipped, and systemctl says that it went well. No answer can rule that out. But the next line of
a script comes just when the agent has learnt of the last one, so the answer is not given then.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import NEVER, USEC_PER_MSEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.conflicts import is_contested
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.jobs.request_state import JobInput, JobState, PendingGate, RequestState
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import GateRequest
from synod.engine.units.exclusive import ExclusiveController
from synod.model.commands import Desired, SetDesired

NO_START: Final = ("", "stop")
"""Types of a unit's job by which nobody waits for its gate."""
LINGER_USEC: Final = Usec(350 * USEC_PER_MSEC)
"""Longer than the next command takes, and no time that a script would sleep."""


class Cancellations:
    """Tells a start that somebody has ended from one that the cluster has."""

    def __init__(
        self, view: NodeView, start_check: StartCheck, exclusive: ExclusiveController, proposals: Proposals
    ) -> None:
        self._view = view
        self._start_check = start_check
        self._exclusive = exclusive
        self._proposals = proposals
        self._followed: dict[UnitName, PendingGate] = {}
        """Gates that wait with a wish of their own: for a start that is gone the keeper makes no other."""
        self._passed: dict[UnitName, PendingGate] = {}
        """The requests of starts that have passed their gates and have yet to begin."""
        self._dropped: dict[UnitName, bool] = {}
        """Starts past their gates whose job was dropped, and whether the gate was open then."""
        exclusive.defer_starts_of(self._followed)
        exclusive.defer_starts_of(self._dropped)
        view.share_past_gate(self._passed)

    def passed(self, gate: PendingGate) -> None:
        """Note that a gate was answered: until its unit has begun, the start may still be called off."""
        self._passed[gate.unit] = gate
        self._settle(gate.unit)

    def job_dropped(self, unit: UnitName) -> None:
        """Note that a job was dropped; one that finds the gate closed again ends like any other."""
        if unit in self._passed:
            self._dropped[unit] = self._exclusive.is_open(unit)
        if unit in self._followed or unit in self._passed:
            self._view.jobs.invalidate(unit)

    def is_rechecking(self, gate: PendingGate) -> bool:
        """Whether the start of a gate that waits may be gone: PID 1 is being asked."""
        return gate.unit in self._followed and self._view.jobs.is_stale(gate.unit)

    def reconcile(self, waiting: Container[int]) -> None:
        """Follow the starts that have passed their gates; ``waiting`` are the clients that have not."""
        for unit in [unit for unit, gate in self._followed.items() if gate.client not in waiting]:
            self._unfollow(unit)
        for unit, gate in list(self._passed.items()):
            is_canceled = unit in self._dropped and self._revert_if_canceled(gate)
            if is_canceled or not self._view.observed(unit).is_still or self._exclusive.is_starting(unit):
                del self._passed[unit]
                self._settle(unit)

    def _settle(self, unit: UnitName) -> None:
        """Let the keeper go on; a start that never began looks like one that a condition has skipped."""
        if self._dropped.pop(unit, None) is None:
            return
        seen = self._view.observed(unit)
        if seen.is_gone and seen.was_skipped:
            self._exclusive.forgive(unit)
        self._view.outbox.enqueue([unit])

    def _revert_if_canceled(self, gate: PendingGate) -> bool:
        """Take a wish back if its start had not begun, else that is a stop (restart.py); say if so."""
        unit, seen = gate.unit, self._view.observed(gate.unit)
        if self._is_gone(gate, is_past=self._dropped[unit] and seen.is_gone and not seen.was_skipped):
            self.revert(gate)
            return True
        if not self._view.jobs.is_stale(unit):
            self._settle(unit)
        return False

    def is_canceled(self, gate: PendingGate) -> bool:
        """Whether the start of a unit that waits here is gone: stopped, cancelled, or too slow for PID 1."""
        unit = gate.unit
        is_past = self._exclusive.is_open(unit) and not self._view.observed(unit).is_still
        is_gone = self._is_gone(gate, is_past=is_past or self._exclusive.is_starting(unit))
        if gate.job_state is not JobState.UNSEEN:
            self._followed[unit] = gate
        elif self._followed.get(unit) is gate:
            self._unfollow(unit)
        return is_gone

    def _unfollow(self, unit: UnitName) -> None:
        del self._followed[unit]
        if self._view.observed(unit).is_gone:
            self._view.outbox.enqueue([unit])

    def _is_gone(self, gate: PendingGate, *, is_past: bool) -> bool:
        """Follow a start from its question on; the answer waits until there is a wish to take back.

        ``is_past`` says that the unit may have begun: then it ends as any other does.
        """
        view, seen = self._view, self._view.observed(gate.unit)
        is_committed = gate.state is RequestState.COMMITTED
        # A claim needs no wish, but without its start there is none, and the gate would never open.
        if is_committed and gate.revision == 0 and not is_contested(view, gate.unit):
            _ignore_job(gate)
            return False
        if seen.is_unclear:
            return False
        if not seen.is_gone and gate.job_state not in (JobState.UNSEEN, JobState.QUEUED):
            gate.advance_job(JobInput.UNIT_BUSY)
        if gate.job_state not in (JobState.CANCELED, JobState.CANCEL_DEFERRED):
            self._follow(gate, is_past=is_past)  # later events cannot be the cause of a cancellation
        return seen.is_gone and self._confirm(gate, is_log_ready=is_committed and view.is_current)

    def _follow(self, gate: PendingGate, *, is_past: bool) -> None:
        seen = self._view.observed(gate.unit)
        if seen.active == "activating":
            gate.note_joined()
        is_done = gate.has_joined and seen.is_gone and seen.has_worked
        if is_done or is_past or self.has_other_cause(gate.unit, gate.received_at):
            _ignore_job(gate)
        elif seen.job and gate.job_state is JobState.UNSEEN:
            gate.advance_job(JobInput.JOB_SEEN)

    def _confirm(self, gate: PendingGate, *, is_log_ready: bool) -> bool:
        """Read a unit again that seems to have no job; return whether its request can be reverted now.

        A late update may describe the previous start, or may not show the next start yet.
        """
        jobs = self._view.jobs
        if gate.job_state is JobState.QUEUED:
            gate.advance_job(JobInput.JOB_GONE)
            jobs.invalidate(gate.unit)
        elif gate.job_state is JobState.CANCELED and not is_log_ready:
            gate.advance_job(JobInput.LOG_NOT_READY)
        elif gate.job_state is JobState.CANCEL_DEFERRED and is_log_ready:
            gate.advance_job(JobInput.LOG_READY)
            jobs.invalidate(gate.unit)
        if jobs.is_stale(gate.unit):
            return False
        if gate.job_state is JobState.RECHECKING:
            gate.advance_job(JobInput.STILL_GONE)
        return gate.job_state is JobState.CANCELED and is_log_ready

    def has_other_cause(self, unit: UnitName, since: Usec = NEVER) -> bool:
        """Whether a start that was there at ``since``, and ends now, does so by nobody's word.

        The want of a lease is no such cause: what waits at its gate goes on waiting.
        """
        view = self._view
        is_ours = view.jobs.is_own_stop(unit) or self._start_check.stops_with_provider(unit, since=since)
        is_departing = view.is_shutting_down or view.is_leaving or not view.is_current
        return is_ours or is_departing or unit not in view.specs

    def revert(self, gate: PendingGate) -> None:
        """Take back the wish of a start that was called off before it began, unless others have it too."""
        if self._is_own_request(gate.unit, gate.revision):
            self._propose_stop(gate.unit, lambda _: None)

    def revert_without_gate(self, unit: UnitName, revision: int, done: Callable[[UnitName], None]) -> None:
        """Do the same for a start that has ended while its gate had no agent; ``done`` follows anyway."""
        is_canceled = self._view.observed(unit).is_gone and not self.has_other_cause(unit)
        if is_canceled and self._is_own_request(unit, revision):
            self._propose_stop(unit, done)
        else:
            done(unit)

    def _is_own_request(self, unit: UnitName, revision: int) -> bool:
        row = self._view.row(unit)
        is_last = 0 < revision == row.revision and row.desired is Desired.STARTED
        return is_last and (self._view.grant(unit) is not None or not row.grants)

    def _propose_stop(self, unit: UnitName, done: Callable[[UnitName], None]) -> None:
        def settled(_: object) -> None:
            self._view.outbox.enqueue([unit])  # refused, it lets the gate open again
            done(unit)

        me, revision = self._view.me, self._view.row(unit).revision
        stop = SetDesired(unit=unit, desired=Desired.STOPPED, node=me, revision=revision, is_canceled=True)
        self._proposals.put(stop, settled)
        self._view.outbox.enqueue([unit])  # a gate that is open is closed


def _ignore_job(gate: PendingGate) -> None:
    """Make sure that the end of the gate's job does not count as a user's cancellation."""
    if gate.job_state is not JobState.UNSEEN:
        gate.advance_job(JobInput.NOTHING_TO_REVERT)


@dataclass(slots=True)
class _LingeringGate:
    unit: UnitName
    text: str
    until: Usec
    is_rechecked: bool = False


class LingeringGates:
    """The gates that wait for nothing but a start."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._lingering_gates: dict[int, _LingeringGate] = {}

    @property
    def deadline(self) -> Usec | None:
        """When the first of them has stayed long enough."""
        if not self._lingering_gates:
            return None
        return min(
            (gate.until for gate in self._lingering_gates.values() if not gate.is_rechecked), default=None
        )

    def keep(self, client: int, unit: UnitName, text: str) -> None:
        """Put off the answer to a gate."""
        self._lingering_gates[client] = _LingeringGate(unit, text, Usec(self._view.now + LINGER_USEC))

    def gone(self, client: int) -> None:
        """Forget a client that hung up."""
        self._lingering_gates.pop(client, None)

    def reconcile(self) -> dict[int, GateRequest]:
        """Answer those that nobody has joined; return the questions of the others, which are new ones."""
        view, joined = self._view, dict[int, GateRequest]()
        for client, gate in list(self._lingering_gates.items()):
            seen = view.observed(gate.unit)
            if seen.job not in NO_START and not seen.is_unclear:
                del self._lingering_gates[client]
                joined[client] = GateRequest(unit=gate.unit, job=seen.job)
            elif gate.unit in view.open_gates or (gate.is_rechecked and not view.jobs.is_stale(gate.unit)):
                del self._lingering_gates[client]
                view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS, text=gate.text))
            elif not gate.is_rechecked and gate.until <= view.now:  # news of a start are put off
                gate.is_rechecked = True
                view.jobs.invalidate(gate.unit)
        return joined
