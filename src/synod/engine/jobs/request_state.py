# SPDX-License-Identifier: LGPL-2.1-or-later
"""The record of a local start or stop request that has no reply yet, and its two state machines.

``RequestState`` tracks whether the log has the entries that the request needs. ``JobState`` tracks whether
the start job that pulled in a gate still exists. docs/state-machines.md explains the states.

Only the methods of a record write its fields. All times are monotonic, in microseconds; NEVER means that a
time is not set.
"""

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final

from synod.base.ids import UnitName
from synod.base.transitions import Transitions
from synod.base.usec import NEVER, USEC_PER_MSEC, Usec
from synod.model.commands import Desired
from synod.model.saved_state import SavedTrigger

STATUS_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""The delay before a client's first status text, and the minimum time between two texts.

Each text costs PID 1 a message, and most starts finish sooner.
"""


class RequestState(Enum):
    """The progress of a request from its arrival to the commit of its log entries."""

    NEW = auto()
    RESUMING = auto()
    DEFERRED = auto()
    PROPOSED = auto()
    CONFIRMING = auto()
    COMMITTED = auto()


class RequestInput(Enum):
    """The causes of a change of ``RequestState``."""

    SAVED_GATES_PENDING = auto()
    SAVED_GATES_RESOLVED = auto()
    DEFER = auto()
    PROPOSE = auto()
    CONFIRM = auto()
    NO_ENTRY_NEEDED = auto()
    ENTRY_NEEDED = auto()
    ENTRIES_APPLIED = auto()


REQUEST_TRANSITIONS: Final = Transitions[RequestState, RequestInput](
    {
        RequestState.NEW: {
            RequestInput.SAVED_GATES_PENDING: RequestState.RESUMING,
            RequestInput.DEFER: RequestState.DEFERRED,
            RequestInput.PROPOSE: RequestState.PROPOSED,
            RequestInput.CONFIRM: RequestState.CONFIRMING,
            RequestInput.NO_ENTRY_NEEDED: RequestState.COMMITTED,
        },
        RequestState.RESUMING: {RequestInput.SAVED_GATES_RESOLVED: RequestState.NEW},
        RequestState.DEFERRED: {
            RequestInput.PROPOSE: RequestState.PROPOSED,
            RequestInput.CONFIRM: RequestState.CONFIRMING,
            RequestInput.NO_ENTRY_NEEDED: RequestState.COMMITTED,
        },
        RequestState.PROPOSED: {
            RequestInput.ENTRIES_APPLIED: RequestState.COMMITTED,
            RequestInput.ENTRY_NEEDED: RequestState.NEW,
        },
        RequestState.CONFIRMING: {
            RequestInput.NO_ENTRY_NEEDED: RequestState.COMMITTED,
            RequestInput.ENTRY_NEEDED: RequestState.NEW,
        },
        RequestState.COMMITTED: {RequestInput.ENTRY_NEEDED: RequestState.NEW},
    }
)


class JobState(Enum):
    """Whether the start job of a gate still exists, as far as this agent knows."""

    UNSEEN = auto()
    QUEUED = auto()
    RECHECKING = auto()
    CANCELED = auto()
    CANCEL_DEFERRED = auto()


class JobInput(Enum):
    """The causes of a change of ``JobState``."""

    JOB_SEEN = auto()
    JOB_GONE = auto()
    STILL_GONE = auto()
    UNIT_BUSY = auto()
    NOTHING_TO_REVERT = auto()
    LOG_NOT_READY = auto()
    LOG_READY = auto()


JOB_TRANSITIONS: Final = Transitions[JobState, JobInput](
    {
        JobState.UNSEEN: {JobInput.JOB_SEEN: JobState.QUEUED},
        JobState.QUEUED: {
            JobInput.JOB_GONE: JobState.RECHECKING,
            JobInput.NOTHING_TO_REVERT: JobState.UNSEEN,
        },
        JobState.RECHECKING: {
            JobInput.STILL_GONE: JobState.CANCELED,
            JobInput.UNIT_BUSY: JobState.QUEUED,
            JobInput.NOTHING_TO_REVERT: JobState.UNSEEN,
        },
        JobState.CANCELED: {
            JobInput.LOG_NOT_READY: JobState.CANCEL_DEFERRED,
            JobInput.UNIT_BUSY: JobState.QUEUED,
            JobInput.NOTHING_TO_REVERT: JobState.UNSEEN,
        },
        JobState.CANCEL_DEFERRED: {
            JobInput.LOG_READY: JobState.CANCELED,
            JobInput.UNIT_BUSY: JobState.QUEUED,
            JobInput.NOTHING_TO_REVERT: JobState.UNSEEN,
        },
    }
)


class PendingRequest:
    """The fields that gates, awaits and synodctl commands have in common."""

    def __init__(
        self, client: int, unit: UnitName, received_at: Usec, deadline: Usec, grace_until: Usec
    ) -> None:
        self.client: Final = client
        self.unit: Final = unit
        self.received_at: Final = received_at
        self.deadline = deadline
        self.grace_until = grace_until
        """Until this time, reports of other nodes about the unit may still be missing from the log."""
        self.state = RequestState.NEW
        self.propose_at = NEVER
        """The end of the delay in state DEFERRED; NEVER in all other states."""
        self.proposed_units: Final[dict[UnitName, None]] = {}
        """Units whose start was proposed. They are not checked again: two requests may undo each other."""
        self.revision = 0
        """The log index of the request's own entry for its unit; 0 if it has none."""
        self.overruled = 0
        """For the start of a single instance, which needs no entry: the unit's revision at that time.

        The start check ignores a stop request with this revision, because the start is newer.
        """
        self.status = ""
        """The current status text."""
        self.sent_status = ""
        """The last status text that the client has received."""
        self.next_status_at = Usec(received_at + STATUS_USEC)
        """The earliest time for the next status text."""
        self.is_checked = False
        """Whether the start check has run once. Later checks are rate-limited."""
        self.is_parked = False
        """Whether only a change of the unit or the next periodic start check can end the wait."""
        self._trigger: SavedTrigger | None = None
        self._ended_at = NEVER
        self._stalled_at = NEVER

    def advance(self, cause: RequestInput) -> None:
        """Change the state. Raises AssertionError if the table has no such transition."""
        self.state = REQUEST_TRANSITIONS.next(self.state, cause)
        self.propose_at = NEVER

    def defer(self, until: Usec) -> None:
        """Delay the proposal until the given time at the latest."""
        self.advance(RequestInput.DEFER)
        self.propose_at = until

    def begin_again(self, grace_until: Usec) -> None:
        """Return to NEW, because the entry has come after the removal of the unit's row."""
        self.advance(RequestInput.ENTRY_NEEDED)
        self.grace_until = grace_until

    def note_proposed(self, units: Iterable[UnitName]) -> None:
        """Record that the start of these units is proposed for this request."""
        self.proposed_units.update(dict.fromkeys(units))

    def note_revision(self, revision: int) -> None:
        """Record the unit's revision after the request's own entry was applied."""
        self.revision = revision

    def note_trigger(self, trigger: SavedTrigger) -> None:
        """Record the timer that may have made this request, if there is one."""
        self._trigger = trigger if trigger.timer else None

    def take_trigger(self) -> SavedTrigger | None:
        """Return what note_trigger() has recorded, once: it applies only to the first entry."""
        trigger, self._trigger = self._trigger, None
        return trigger

    def overrule(self, revision: int) -> None:
        """Record that this start is newer than the unit's desired state of the given revision."""
        self.overruled = revision

    def update_status(self, text: str, now: Usec) -> bool:
        """Store the status text, and return whether the caller must send it to the client now."""
        self.status = text
        if self.sent_status == text or now < self.next_status_at:
            return False
        self.sent_status, self.next_status_at = text, Usec(now + STATUS_USEC)
        return True

    def note_checked(self) -> None:
        """Record that the start check has run."""
        self.is_checked = True

    def park(self) -> None:
        """Skip this request until its unit changes or the next periodic start check runs."""
        self.is_parked = True

    def unpark(self) -> None:
        """Stop skipping this request."""
        self.is_parked = False

    def track_ended_usec(self, now: Usec, *, have_ended: bool) -> int:
        """Record whether all missing instances have ended; return for how many microseconds, else 0."""
        self._ended_at = (self._ended_at or now) if have_ended else NEVER
        return now - self._ended_at if have_ended else 0

    def track_stalled_usec(self, now: Usec, *, is_stalled: bool) -> int:
        """Record whether a provider has ended on all nodes; return for how many microseconds, else 0."""
        self._stalled_at = (self._stalled_at or now) if is_stalled else NEVER
        return now - self._stalled_at if is_stalled else 0


class PendingGate(PendingRequest):
    """A request of synod-gate@: a start job of the unit waits on this node."""

    job_state: JobState = JobState.UNSEEN
    has_joined: bool = False
    """Whether an earlier start had passed the gate already. This job ends when that start ends."""
    has_other_cause: bool = False
    """Whether something other than a user's stop ends the job. A new agent could not determine this."""

    def advance_job(self, cause: JobInput) -> None:
        """Change the job's state. Raises AssertionError if the table has no such transition."""
        self.job_state = JOB_TRANSITIONS.next(self.job_state, cause)

    def resume(self, revision: int, deadline: Usec) -> None:
        """Continue the request that this gate made to the previous agent, which is in the log already."""
        self.advance(RequestInput.NO_ENTRY_NEEDED)
        if self.job_state is JobState.UNSEEN:
            self.advance_job(JobInput.JOB_SEEN)
        self.revision, self.deadline = revision, deadline

    def note_joined(self) -> None:
        """Record that the unit is activating while this gate still waits."""
        self.has_joined = True

    def note_cause(self, *, has_job: bool, has_other_cause: bool) -> None:
        """Record whether something other than a user's stop ends the job.

        Once the job is gone, a recorded cause is kept.
        """
        self.has_other_cause = has_other_cause or (self.has_other_cause and not has_job)


class PendingAwait(PendingRequest):
    """A request of synod-await@: a unit on this node waits for the provider ``unit``."""

    is_optional: bool = False
    """Whether a start by the cluster pulled in this await, and does not need the provider (Wants=)."""

    def make_optional(self) -> None:
        """Let the await fail as soon as its provider is not being started."""
        self.is_optional = True


class PendingCommand(PendingRequest):
    """A request of ``synodctl start`` or ``stop``.

    Without --wait (``is_waiting``), the client gets its reply as soon as the request is COMMITTED.
    """

    def __init__(
        self,
        client: int,
        unit: UnitName,
        received_at: Usec,
        deadline: Usec,
        grace_until: Usec,
        *,
        desired: Desired,
        is_waiting: bool,
        user: str = "",
    ) -> None:
        super().__init__(client, unit, received_at, deadline, grace_until)
        self.desired: Final = desired
        self.is_waiting: Final = is_waiting
        self.user: Final = user
