# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of a unit's instance on this node; docs/state-machines.md has a diagram.

life_cycle.py drives an ``Instance``. Its ``RunState`` is the agent's progress with the unit. Its ``Attempt``
holds the evidence from which endings.py decides why the unit is down: it failed, it finished, or PID 1
skipped its start because the gate was closed.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.transitions import Transitions
from synod.base.usec import Usec
from synod.engine.context.view import EPOCH_NONE
from synod.engine.protocol.events import JobDone
from synod.model.commands import Desired, Release, StopReason
from synod.model.rows import Row
from synod.model.saved_state import SavedExclusiveRun, SavedFault, SavedRun
from synod.model.unit_state import MOVING_STATES, RESTART_JOBS, LocalUnit


class RunState(Enum):
    """The agent's progress with a unit, not the unit's ActiveState. synod-json(7) documents the values."""

    WAITING = "waiting"
    """No attempt is in progress and the agent has no job. If the unit is down, that is not an exit."""
    STARTING = "starting"
    """The agent's start job has not ended."""
    START_ABORTED = "start-aborted"
    """The agent's start job has not ended, but the agent has abandoned the attempt."""
    RUNNING = "running"
    """The unit was started or found up. If it is down, the agent must find out why."""
    STOPPING = "stopping"
    """The agent's stop job has not ended."""
    EXITED = "exited"
    """The unit failed or finished by itself, and its permit has not dealt with that yet."""
    FAILED_STOPPING = "failed-stopping"
    """The unit failed, and the stop job for OnUnitFailure=stop has not ended."""
    RELEASING = "releasing"
    """The release of the grant is proposed. The instance is dropped when the grant is gone."""


class RunInput(Enum):
    """The causes of a change of RunState."""

    START = auto()
    """The agent requested a start job from PID 1."""
    STOP = auto()
    """The agent requested a stop job from PID 1."""
    JOB_DONE = auto()
    FOUND_STARTED = auto()
    """The unit is up, or a start can pass its open gate, or an earlier agent started it."""
    RESET = auto()
    """The attempt is abandoned: the unit must stop, or it must be started again."""
    EXIT = auto()
    """The unit is down because it failed or finished."""
    REVIVED = auto()
    """The unit has a job or a process again before its release was proposed."""
    REVIVED_AFTER_RESET = auto()
    """Like REVIVED, if the exit was the failure of a job that ended after a RESET."""
    RELEASE = auto()
    """The agent proposed the release of the grant."""
    UNKNOWN_OUTCOME = auto()
    """It is unknown whether the release was committed, so the instance returns to its previous state.

    This input returns to WAITING. The next two return to RUNNING and to EXITED.
    """
    UNKNOWN_OUTCOME_AFTER_START = auto()
    UNKNOWN_OUTCOME_AFTER_EXIT = auto()


RUN_TRANSITIONS: Final[Transitions[RunState, RunInput]] = Transitions({
    RunState.WAITING: {
        RunInput.START: RunState.STARTING,
        RunInput.FOUND_STARTED: RunState.RUNNING,
        RunInput.STOP: RunState.STOPPING,
        RunInput.EXIT: RunState.EXITED,  # a job failed after the last RESET
        RunInput.RELEASE: RunState.RELEASING,
        RunInput.RESET: RunState.WAITING,
    },
    RunState.STARTING: {
        RunInput.JOB_DONE: RunState.RUNNING,
        RunInput.RESET: RunState.START_ABORTED,
    },
    RunState.START_ABORTED: {
        RunInput.JOB_DONE: RunState.WAITING,
        RunInput.STOP: RunState.STOPPING,  # the stop job replaces the start job
        RunInput.FOUND_STARTED: RunState.STARTING,
        RunInput.RESET: RunState.START_ABORTED,
    },
    RunState.RUNNING: {
        RunInput.RESET: RunState.WAITING,
        RunInput.EXIT: RunState.EXITED,
        RunInput.RELEASE: RunState.RELEASING,  # the unit is down and has lost its annotation
    },
    RunState.STOPPING: {
        RunInput.JOB_DONE: RunState.WAITING,
        RunInput.STOP: RunState.STOPPING,  # a start may have replaced the earlier job
        RunInput.RESET: RunState.STOPPING,
    },
    RunState.EXITED: {
        RunInput.STOP: RunState.FAILED_STOPPING,
        RunInput.RELEASE: RunState.RELEASING,
        RunInput.REVIVED: RunState.RUNNING,
        RunInput.REVIVED_AFTER_RESET: RunState.WAITING,
        RunInput.RESET: RunState.WAITING,
    },
    RunState.FAILED_STOPPING: {
        RunInput.JOB_DONE: RunState.EXITED,
        RunInput.RESET: RunState.STOPPING,
    },
    RunState.RELEASING: {
        RunInput.UNKNOWN_OUTCOME: RunState.WAITING,
        RunInput.UNKNOWN_OUTCOME_AFTER_START: RunState.RUNNING,
        RunInput.UNKNOWN_OUTCOME_AFTER_EXIT: RunState.EXITED,
        RunInput.RESET: RunState.RELEASING,
    },
})  # fmt: skip

_STARTING: Final = (RunState.STARTING, RunState.START_ABORTED)
_STOPPING: Final = (RunState.STOPPING, RunState.FAILED_STOPPING)
_WITH_JOB: Final = (*_STARTING, *_STOPPING)
_STARTED: Final = (RunState.RUNNING, RunState.STARTING)
_FAILED_RESULTS: Final = ("failed", "timeout", "dependency", "error")


@dataclass(slots=True)
class Attempt:
    """Evidence about the latest attempt to run the unit. The fields are independent of each other."""

    was_gate_closed: bool = False
    """The gate was closed while the unit ran or started, so PID 1 may have skipped a start.

    Only an unmet condition for the start sets this flag, not a gate that is closed for a stop job.
    """
    was_gate_late: bool = False
    """The gate opened for a start job that is not known to have waited for it.

    PID 1 may have skipped that start just before the gate opened. A job does not wait at the gate during the
    boot, or while the unit runs on another node.
    """
    has_begun: bool = False
    """The unit was observed to be activating or deactivating, or to be up behind a closed gate.

    If the next agent finds the unit down, it may then assume an exit, even if the hold shows no start.
    """
    is_unsure: bool = False
    """PID 1 may not have received the last job, and the unit's state would not show that.

    Either the call to PID 1 got no reply, or an active hold or a failed state is left over from the previous
    run.
    """
    was_canceled: bool = False
    """The agent's last job was canceled and has left the unit down.

    A start that is canceled while it is queued looks like a skipped start, which would satisfy Requires=.
    """
    had_stop_job: bool = False
    """A stop job, of whatever origin, has reached the unit since it was last seen starting or up."""
    lacks_hold: bool = False
    """The gate is closed, so PID 1 skips the hold if the start fails. The hold then proves no stop job."""
    is_inherited: bool = False
    """An earlier agent opened the gate, and this agent has observed no start."""
    failure: str = ""
    """Why the agent's last job failed, or the unit while its stop was not proved; otherwise empty."""
    refusal: str = ""
    """Why PID 1 has refused the last job that failed. The journal has that already (job_notes.py)."""
    was_refused: bool = False
    """The agent's last job has failed before the unit ran, so neither its state nor its hold shows that."""
    is_failed_oneshot: bool = False
    """``LocalUnit.is_failed_oneshot`` while the stop was not proved."""
    was_up: bool = False
    """The unit was up in this attempt or in an earlier attempt of the same instance."""
    was_in_transition: bool = False
    """The unit was activating or deactivating since then, so a failed state is not from before."""

    def has_failed(self, seen: LocalUnit) -> bool:
        """Whether a unit that is down failed in this attempt. A skipped start keeps an old failed state."""
        is_old = seen.was_skipped and not self.was_up
        return bool(self.failure) or (seen.active == "failed" and not is_old)

    def is_unclean(self, reason: StopReason, seen: LocalUnit) -> bool:
        """Whether a stop has left the unit failed."""
        has_run = self.was_up or self.was_in_transition
        return reason is StopReason.STOPPED and seen.active == "failed" and has_run

    def note_unsure(self, *, is_unsure: bool) -> None:
        """Record whether the loss of the next or the last job would go unnoticed."""
        self.is_unsure = is_unsure

    def note_own_job(self, *, is_stop: bool) -> None:
        """Record that the agent has requested a start or stop job."""
        self.had_stop_job = is_stop

    def note_up(self) -> None:
        """Record that the unit is up, or was up under an earlier agent."""
        self.was_up = True

    def note_activity(self, seen: LocalUnit, *, is_starting: bool) -> None:
        """Record that the unit has a process or a job, or that the agent has requested a job."""
        self.is_unsure = self.is_unsure and seen.is_gone
        self.is_inherited = False
        if seen.job == "stop" or seen.is_up or seen.active == "activating":
            self.had_stop_job = seen.job == "stop"
        if seen.unproved and (is_starting or seen.job == "start"):
            self.failure = ""  # the new run has a result of its own, and may never be seen active
        elif seen.unproved and not (seen.job or seen.awaits_check):
            # A reset-failed may erase the failure in PID 1 before the stop is proved, even unseen.
            self.is_failed_oneshot = seen.is_failed_oneshot
            if seen.active == "failed":
                self.failure = self.failure or seen.failure_text
            elif seen.remains:
                self.failure = self.failure or seen.remains

    def note_gate(self, seen: LocalUnit, *, was_open: bool, is_open: bool) -> None:
        """Record whether PID 1 may have skipped a start, after the permit has set the gate."""
        if not is_open:
            self.was_gate_closed = True
        elif seen.is_up or seen.is_populated:
            self.forget_skips()
        elif not was_open and seen.is_down:
            self.was_gate_late = True
        self.was_up = self.was_up or seen.is_up
        if is_open and seen.is_up:
            self.failure = ""  # a start or restart job has replaced the agent's stop job

    def note_hold(self, seen: LocalUnit, hold: LocalUnit, *, runs_behind_gate: bool) -> None:
        """Update ``lacks_hold``. A job that has yet to begin belongs to the next start."""
        is_queued = seen.is_down and bool(seen.job)
        self.lacks_hold = hold.is_down and not is_queued and (self.lacks_hold or runs_behind_gate)

    def note_gate_closed(self) -> None:
        """Record that the gate may have kept PID 1 from starting the unit."""
        self.was_gate_closed = True

    def note_gate_passed(self) -> None:
        """Record that a start waited at the gate until it opened."""
        self.forget_skips()

    def note_progress(self, seen: LocalUnit, *, is_started: bool) -> None:
        """Update ``has_begun`` and ``was_in_transition``. ``is_started`` is false after a reset."""
        is_in_transition = seen.active in MOVING_STATES
        self.was_in_transition = self.was_in_transition or is_in_transition
        if seen.is_up:
            self.has_begun = is_started and self.was_gate_closed
        else:
            self.has_begun = is_started and not self.was_gate_closed and (self.has_begun or is_in_transition)

    def note_result(self, done: JobDone, seen: LocalUnit) -> None:
        """Record the result of the agent's start or stop job."""
        self.is_unsure = done.result == "unknown"
        self.was_canceled = done.result == "canceled" and seen.is_gone
        if (done.refusal or done.result in _FAILED_RESULTS) and seen.is_gone:
            of_job = f"its start job ended with result '{done.result}'"
            self.failure = done.refusal or (seen.failure_text if seen.active == "failed" else of_job)
            self.refusal = done.refusal
            self.was_refused = bool(done.refusal) or done.result in ("error", "dependency")

    def note_evaluated(self) -> None:
        """Record that the agent has decided why the unit is down."""
        self.is_inherited = False

    def forget_skips(self) -> None:
        """Forget that PID 1 may have skipped a start."""
        self.was_gate_closed = self.was_gate_late = False

    def reset(self) -> None:
        """Forget the evidence from which a unit that is down would be considered to have exited."""
        self.is_inherited, self.has_begun, self.was_refused, self.failure = False, False, False, ""
        self.lacks_hold = False


@dataclass(slots=True)
class Instance:
    """A unit on this node. An exclusive unit has a new one for each grant, and needs the watchdog for it.

    The methods that change the state raise AssertionError if RUN_TRANSITIONS lacks the transition.
    """

    unit: UnitName
    epoch: Epoch = EPOCH_NONE
    handled_revision: int = 0
    """Log index of the last stop request that this instance has handled, or a later index."""
    attempt: Attempt = field(default_factory=Attempt)
    state: RunState = RunState.WAITING
    origin: RunState = RunState.WAITING
    """WAITING or RUNNING: the state that the instance left for EXITED or RELEASING. It may return there."""
    job: int | None = None
    """Number of the agent's unfinished job, in the four states that have such a job."""
    exit_report: Release | None = None
    """The release that reports the exit: in EXITED and FAILED_STOPPING, and in RELEASING after them."""
    fault: SavedFault | None = None
    """Why the unit is stopped, and then counts as failed whatever PID 1 will show. The first cause wins."""
    has_hold: bool = False
    """The hold is active for a run that was judged already."""
    is_hold_read: bool = False
    """The hold was read again after the end of the run. Its last state may be older than the unit's."""
    spared_until: int = 0
    """Until when a start job that has replaced a stop job may make its request at the gate."""
    is_prepared: bool = False
    """PID 1 was asked to load the unit ahead of its start."""
    served_request: int = 0
    """The last ``Grant.requested`` for which the unit was started, or was running already."""
    job_begun: int = 0
    """See ``SavedExclusiveRun``."""
    defers_revocation: bool = False
    """A start job began under a revoked grant, so that a failed stop is repeated after it."""
    may_be_released: bool = False
    """The release was proposed. The log may have it, also after the proposal has timed out."""
    is_start_admitted: bool = False
    """The unit's start job has found the gate open, so it will make no request, whoever has enqueued it."""

    @property
    def is_starting(self) -> bool:
        """Whether the agent's start job is unfinished."""
        return self.state in _STARTING

    @property
    def is_stopping(self) -> bool:
        """Whether the agent's stop job is unfinished."""
        return self.state in _STOPPING

    @property
    def has_job(self) -> bool:
        """Whether a start or stop job of the agent is unfinished."""
        return self.state in _WITH_JOB

    def start(self, job: int) -> None:
        """Begin an attempt with the start job ``job``."""
        self._advance(RunInput.START)
        self.job = job
        self.attempt.note_own_job(is_stop=False)
        self.attempt.forget_skips()

    def stop(self, job: int) -> None:
        """Wait for the stop job ``job``."""
        self._advance(RunInput.STOP)
        self.job = job
        self.attempt.note_own_job(is_stop=True)

    def job_done(self, done: JobDone, seen: LocalUnit) -> None:
        """Record the result of the job that was passed to start() or stop()."""
        self._advance(RunInput.JOB_DONE)
        self.job, self.defers_revocation = None, False
        self.attempt.note_result(done, seen)

    def found_started(self) -> None:
        """Record that the unit was started, by the agent or in any other way."""
        if self.state not in _STARTED:
            self._advance(RunInput.FOUND_STARTED)

    def note_activity(self, seen: LocalUnit) -> None:
        """Record that the unit has a process or a job. That cancels an exit which is not proposed yet."""
        self.attempt.note_activity(seen, is_starting=self.is_starting)
        if self.state is RunState.EXITED:
            was_started = self.origin is RunState.RUNNING
            self._advance(RunInput.REVIVED if was_started else RunInput.REVIVED_AFTER_RESET)
            self.exit_report = None

    def note_progress(self, seen: LocalUnit) -> None:
        """Record whether the next agent may assume an exit if it finds the unit down."""
        state = self.origin if self.state is RunState.FAILED_STOPPING else self.state
        self.attempt.note_progress(seen, is_started=state in _STARTED)

    def note_fault(self, fault: SavedFault | None) -> None:
        """Record why the unit must stop as failed, or with None that this is over."""
        self.fault = fault

    def note_hold(self, *, is_judged: bool, is_read: bool = False) -> None:
        """Set ``has_hold`` and ``is_hold_read``."""
        self.has_hold, self.is_hold_read = is_judged, is_read

    def spare_start(self, until: Usec) -> None:
        """Set ``spared_until``."""
        self.spared_until = until

    def renew(self) -> None:
        """Forget an end that was dealt with, so that the unit may be started again."""
        self.reset()
        self.attempt = Attempt()

    def reset(self) -> None:
        """Abandon the attempt, so that it is no longer an exit if the unit is down. No job is canceled."""
        self._advance(RunInput.RESET)
        self.origin, self.exit_report = RunState.WAITING, None
        self.attempt.reset()

    def exited(self, exit_report: Release) -> None:
        """Record that the unit failed or finished; ``exit_report`` will report that to the log."""
        self.origin, self.exit_report = self.state, exit_report
        self._advance(RunInput.EXIT)

    def release(self) -> None:
        """Record that the release of the grant is proposed."""
        if self.state is not RunState.EXITED:
            self.origin = self.state
        self._advance(RunInput.RELEASE)
        self.may_be_released = True

    def release_unknown(self) -> None:
        """Return to the state before release(), so that the permit decides again."""
        if self.exit_report is not None:
            self._advance(RunInput.UNKNOWN_OUTCOME_AFTER_EXIT)
        elif self.origin is RunState.RUNNING:
            self._advance(RunInput.UNKNOWN_OUTCOME_AFTER_START)
        else:
            self._advance(RunInput.UNKNOWN_OUTCOME)

    def serve(self, request: int, *, defers_revocation: bool = False) -> None:
        """Record that the start request with this log index needs no further start."""
        self.served_request = request
        self.defers_revocation = self.defers_revocation or defers_revocation

    def note_job(self, seen: LocalUnit, *, is_open: bool) -> None:
        """Follow the unit's start job. A revocation that it has deferred takes effect when it is over."""
        if not seen.is_unclear:
            self.is_start_admitted = seen.job == "start" and (self.is_start_admitted or is_open)
        if not (self.has_job or seen.job == "start" or seen.is_unclear):
            self.defers_revocation = False

    def note_work(self, begun: int) -> None:
        """Set ``job_begun``."""
        self.job_begun = begun

    def note_prepared(self) -> None:
        """Record that PID 1 was asked to load the unit."""
        self.is_prepared = True

    def is_restart_superseded(self, row: Row, seen: LocalUnit) -> bool:
        """Record a new stop request in the log, and return whether it arrived during a restart job.

        The caller must then replace that job with a stop job. Otherwise the start half of the restart would
        call the gate, and that call would be taken for a later start request.
        """
        if row.desired is not Desired.STOPPED or row.revision == self.handled_revision or seen.is_unclear:
            return False
        self.handled_revision = row.revision
        return seen.job in RESTART_JOBS and not self.has_job

    def _advance(self, cause: RunInput) -> None:
        self.state = RUN_TRANSITIONS.next(self.state, cause)


def _started_earlier(instance: Instance, exit_report: Release | None = None) -> Instance:
    """Record that an earlier agent started an instance, and may have recorded its exit."""
    instance.found_started()
    if exit_report is not None:
        instance.exited(exit_report)
    return instance


def restore_grants(
    node: NodeName, gates: Mapping[UnitName, Epoch], saved: Mapping[UnitName, SavedRun]
) -> dict[UnitName, Instance]:
    """Rebuild the granted instances of an earlier agent of this boot from its gates and its saved state."""
    found = {
        unit: _started_earlier(Instance(unit, epoch, attempt=Attempt(is_inherited=True)))
        for unit, epoch in gates.items()
        if epoch != EPOCH_NONE
    }
    for unit, record in saved.items():
        run = record if isinstance(record, SavedExclusiveRun) else SavedExclusiveRun()
        if run.begun_epoch and gates.get(unit, run.begun_epoch) == run.begun_epoch:
            attempt = Attempt(is_inherited=True, has_begun=True)
            found[unit] = _started_earlier(Instance(unit, run.begun_epoch, attempt=attempt))
        if run.unannotated_epoch and unit not in found:
            found[unit] = Instance(unit, run.unannotated_epoch)
        if record.is_start_pending and unit in found:
            found[unit].attempt.note_unsure(is_unsure=True)
        if run.release is None or (run.release.unit, run.release.node) != (unit, node):
            continue  # a record copied from another node would release the grant of a running instance
        if gates.get(unit, run.release.epoch) == run.release.epoch:
            found[unit] = _started_earlier(Instance(unit, run.release.epoch), run.release)
    return found
