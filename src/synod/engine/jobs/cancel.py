# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handles start jobs that are canceled after their gate has made its request.

PID 1 does not stop the gate service when the start job that pulled it in is canceled, so the gate keeps
waiting and reports nothing. The agent therefore watches the job. If a user has canceled it,
``Cancellations`` *reverts* the start request: it proposes the desired state stopped.

``LingeringGates`` delays the reply to a gate whose start job is gone, because of a race. If the unit gets a
new start job while the gate service is still starting, PID 1 lets the new job wait for that same run of the
gate. If the agent has already replied, the gate exits without a request for the new start: PID 1 skips the
unit, and systemctl reports success. The race cannot be excluded, but it is most likely right after the
cancellation, when a script runs its next command. So the agent withholds its reply for LINGER_USEC, and
treats a start job that appears in that time as a new request of the same gate.

Only the gate's own request is reverted, because PID 1 cancels jobs in the same way at a shutdown.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.dependencies.conflicts import is_contested
from synod.engine.dependencies.stop_cause import Phase, StopCause, StopCauses
from synod.engine.jobs.intents import Intents, Sign
from synod.engine.jobs.request_state import JobInput, JobState, PendingGate, RequestState
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import GateRequest
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.life_cycle import LifeCycle
from synod.model.commands import Desired, SetDesired

NO_START: Final = ("", "stop")
"""The values of a unit's job type that mean that no start job waits for its gate."""
LINGER_USEC: Final = Usec(350 * USEC_PER_MSEC)
"""How long the reply to a gate without a start job is delayed.

This is longer than a script needs for its next command. It is not a round value, because a script that
sleeps for exactly this time would run into the race.
"""


class Cancellations:
    """Distinguishes a start job that a user has canceled from a job that the cluster has ended."""

    def __init__(
        self,
        view: NodeView,
        causes: StopCauses,
        life: LifeCycle,
        exclusive: GrantPermit,
        intents: Intents,
        proposals: Proposals,
    ) -> None:
        self._view = view
        self._causes = causes
        self._life = life
        self._exclusive = exclusive
        self._intents = intents
        self._proposals = proposals
        self._followed: dict[UnitName, PendingGate] = {}
        """Waiting gates whose start job is watched."""
        self._passed: dict[UnitName, PendingGate] = {}
        """The requests of starts that have passed their gates and have yet to begin."""
        self._dropped: dict[UnitName, bool] = {}
        """Units whose start job was dropped after it had passed the gate.

        The value is whether the gate was open at that time, so that the unit may have begun to start.
        """
        view.share_past_gate(self._passed)

    def passed(self, gate: PendingGate) -> None:
        """Record that a start has passed its gate. It can still be canceled until the unit is activating."""
        self._passed[gate.unit] = gate
        self._settle(gate.unit)

    def job_dropped(self, unit: UnitName) -> None:
        """Record that a job was canceled or has timed out. If its start is watched, read the unit again.

        A start that PID 1 skips at a closed gate is not reported here, so it is not taken for a
        cancellation.
        """
        if unit in self._passed:
            self._dropped[unit] = unit in self._view.open_gates
            self._intents.suspect(unit, Sign.PASSED_JOB)
        if unit in self._followed or unit in self._passed:
            self._view.jobs.invalidate(unit)

    def is_rechecking(self, gate: PendingGate) -> bool:
        """Whether the job of a waiting gate may be gone, and the unit is being read again."""
        return gate.unit in self._followed and self._view.jobs.is_stale(gate.unit)

    def reconcile(self, waiting: Container[int]) -> None:
        """Check the starts that have passed their gates. ``waiting`` holds the clients without a reply."""
        answered = [unit for unit, gate in self._followed.items() if gate.client not in waiting]
        self._view.defects.each(self, self._unfollow, answered)
        self._view.defects.each(self, self._check_passed, list(self._passed))

    def _check_passed(self, unit: UnitName) -> None:
        is_canceled = unit in self._dropped and self._revert_if_canceled(self._passed[unit])
        if is_canceled or not self._view.observed(unit).is_still or self._exclusive.is_starting(unit):
            del self._passed[unit]
            self._settle(unit)

    def _settle(self, unit: UnitName) -> None:
        """Let the life cycle start the unit again after a dropped job.

        A start that never began is observed as a skipped start. The run is then reset, so that the
        life cycle does not take it for an exit.
        """
        if self._dropped.pop(unit, None) is None:
            return
        seen = self._view.observed(unit)
        if seen.is_gone and seen.was_skipped:
            self._life.reset(unit)
        self._intents.dismiss(unit, Sign.PASSED_JOB)

    def _revert_if_canceled(self, gate: PendingGate) -> bool:
        """Revert the request if the unit had not begun to start, and return whether it was canceled.

        If the unit had begun to start, restart.py treats the cancellation as a stop.
        """
        unit, seen = gate.unit, self._view.observed(gate.unit)
        if self._is_gone(gate, is_past=self._dropped[unit] and seen.is_gone and not seen.was_skipped):
            self.revert(gate)
            return True
        if not self._view.jobs.is_stale(unit):
            self._settle(unit)
        return False

    def is_canceled(self, gate: PendingGate) -> bool:
        """Whether the start job of a waiting gate is gone: replaced by a stop, canceled, or timed out."""
        unit = gate.unit
        is_past = unit in self._view.open_gates and not self._view.observed(unit).is_still
        is_gone = self._is_gone(gate, is_past=is_past or self._exclusive.is_starting(unit))
        if gate.job_state is not JobState.UNSEEN:
            self._followed[unit] = gate
            self._intents.suspect(unit, Sign.WAITING_JOB)
        elif self._followed.get(unit) is gate:
            self._unfollow(unit)
        return is_gone

    def _unfollow(self, unit: UnitName) -> None:
        del self._followed[unit]
        self._intents.dismiss(unit, Sign.WAITING_JOB)

    def _is_gone(self, gate: PendingGate, *, is_past: bool) -> bool:
        """Advance the gate's ``JobState``; return whether the job was canceled and can be reverted now.

        ``is_past`` means that the unit may have begun to start. The end of its job is then not a
        cancellation.
        """
        view, seen = self._view, self._view.observed(gate.unit)
        is_committed = gate.state is RequestState.COMMITTED
        # A request without a log entry has nothing to revert. But keep watching a per-node unit with
        # Conflicts=: its claim (dependencies/conflicts.py) ends with the start job, and the gate would then
        # never open.
        if is_committed and gate.revision == 0 and not is_contested(view, gate.unit):
            _ignore_job(gate)
            return False
        if seen.is_unclear:
            return False
        if not seen.is_gone and gate.job_state not in (JobState.UNSEEN, JobState.QUEUED):
            gate.advance_job(JobInput.UNIT_BUSY)
        if gate.job_state not in (JobState.CANCELED, JobState.CANCEL_DEFERRED):
            # Once the job is known to be canceled, stop looking for another cause of its end: a later
            # event cannot be that cause.
            self._follow(gate, is_past=is_past)
        return seen.is_gone and self._confirm(gate, is_log_ready=is_committed and view.is_current)

    def _follow(self, gate: PendingGate, *, is_past: bool) -> None:
        seen = self._view.observed(gate.unit)
        if seen.active == "activating":
            gate.note_joined()
        is_done = gate.has_joined and seen.is_gone and seen.has_worked
        if is_done or is_past or self.has_other_cause(gate):
            _ignore_job(gate)
        elif seen.job and gate.job_state is JobState.UNSEEN:
            gate.advance_job(JobInput.JOB_SEEN)

    def _confirm(self, gate: PendingGate, *, is_log_ready: bool) -> bool:
        """Confirm that a unit has no job by reading it again; return whether to revert its request now.

        A single update is not enough: it may describe the previous start, or may not show the next start
        yet.
        """
        jobs = self._view.jobs
        if gate.job_state is JobState.QUEUED:
            gate.advance_job(JobInput.JOB_GONE)
            self._causes.read_origin(gate.unit)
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

    def has_other_cause(self, gate: PendingGate) -> bool:
        """Whether the end of the gate's start job would not count as a user's cancellation now."""
        return self._causes.of(gate.unit, Phase.QUEUED, gate.received_at) is not StopCause.USER

    def revert(self, gate: PendingGate) -> None:
        """Revert the request of a start that a user has canceled, if that is the unit's last entry."""
        if self._is_own_request(gate.unit, gate.revision) and not self._causes.is_unnamed(gate.unit):
            self._propose_stop(gate.unit, lambda _: None)

    def revert_without_gate(self, unit: UnitName, revision: int, done: Callable[[UnitName], None]) -> None:
        """Like revert(), for a start that ended while no agent was running. ``done`` is always called."""
        is_by_user = self._causes.of(unit, Phase.QUEUED) is StopCause.USER
        if is_by_user and self._view.observed(unit).is_gone and self._is_own_request(unit, revision):
            self._propose_stop(unit, done)
        else:
            done(unit)

    def _is_own_request(self, unit: UnitName, revision: int) -> bool:
        row = self._view.row(unit)
        is_last = 0 < revision == row.revision and row.desired is Desired.STARTED
        return is_last and (self._view.grant(unit) is not None or not row.grants)

    def _propose_stop(self, unit: UnitName, done: Callable[[UnitName], None]) -> None:
        def settled(_: object) -> None:
            self._view.outbox.enqueue([unit])  # if the stop was refused, the gate may open again
            done(unit)

        me, revision = self._view.me, self._view.row(unit).revision
        stop = SetDesired(unit=unit, desired=Desired.STOPPED, node=me, revision=revision, is_canceled=True)
        self._proposals.put(stop, settled)
        self._view.outbox.enqueue([unit])  # close the gate if it is open


def _ignore_job(gate: PendingGate) -> None:
    """Make sure that the end of the gate's job is not taken for a user's cancellation."""
    if gate.job_state is not JobState.UNSEEN:
        gate.advance_job(JobInput.NOTHING_TO_REVERT)


@dataclass(slots=True)
class _LingeringGate:
    unit: UnitName
    text: str
    is_rechecked: bool = False


class LingeringGates:
    """Gates whose start job is gone, kept for LINGER_USEC in case a new start joins them."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._lingering_gates: dict[int, _LingeringGate] = {}

    def keep(self, client: int, unit: UnitName, text: str) -> None:
        """Delay the reply to a gate."""
        self._lingering_gates[client] = _LingeringGate(unit, text)
        self._view.timers.set((self, client), Usec(self._view.now + LINGER_USEC))

    def gone(self, client: int) -> None:
        """Forget a client that has disconnected."""
        self._lingering_gates.pop(client, None)

    def reconcile(self) -> dict[int, GateRequest]:
        """Reply to the gates that no start has joined. Return new requests for the others, by client."""
        view, joined = self._view, dict[int, GateRequest]()
        for client, gate in list(self._lingering_gates.items()):
            seen = view.observed(gate.unit)
            if seen.job not in NO_START and not seen.is_unclear:
                del self._lingering_gates[client]
                joined[client] = GateRequest(unit=gate.unit, job=seen.job)
            elif gate.unit in view.open_gates or (gate.is_rechecked and not view.jobs.is_stale(gate.unit)):
                del self._lingering_gates[client]
                view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS, text=gate.text))
            elif (
                not gate.is_rechecked and view.timers.at((self, client)) is None
            ):  # PID 1's update may be late
                gate.is_rechecked = True
                view.jobs.invalidate(gate.unit)
        return joined
