# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a node knows about a lock's descriptor that it has given to a program (synod-lock(7))."""

from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from typing import Final

from synod.base.transitions import Transitions
from synod.model.locks import LockRequest


class LockState(StrEnum):
    """The state of a descriptor. In each state, the node forgets the descriptor when it is closed."""

    WAITING = "waiting"
    HELD = "held"
    REVOKED = "revoked"
    """The holder of an enforced lock was told to close the descriptor. It still excludes all others."""
    OVERDUE = "overdue"
    """The processes that have the descriptor, or are in the lock's control group, are being killed."""
    ENDED = "ended"
    """The descriptor stands for nothing. The host tells the program, and then reports it as closed."""


class LockInput(Enum):
    """A decision that changes the LockState."""

    GRANTED = auto()
    REFUSED = auto()
    ENFORCED_LOCK_LOST = auto()
    ADVISORY_LOCK_LOST = auto()
    KILL_TIME_REACHED = auto()


LOCK_TRANSITIONS: Final = Transitions({
    LockState.WAITING: {LockInput.GRANTED: LockState.HELD, LockInput.REFUSED: LockState.ENDED},
    LockState.HELD: {
        LockInput.ENFORCED_LOCK_LOST: LockState.REVOKED,
        LockInput.ADVISORY_LOCK_LOST: LockState.ENDED,
    },
    LockState.REVOKED: {LockInput.KILL_TIME_REACHED: LockState.OVERDUE},
    LockState.OVERDUE: {},
    LockState.ENDED: {},
})  # fmt: skip


class LockRefusal(StrEnum):
    """The first word of the notice for a request that will never get its lock."""

    BUSY = "busy"
    NO_QUORUM = "no-quorum"
    LIMIT = "limit"
    OTHER = "refused"


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalLock:
    """A descriptor that some process has open. The host saves this record for the next agent."""

    request: LockRequest
    state: LockState = LockState.WAITING
    token: int = 0
    kill_at: int = 0
    """When a REVOKED lock becomes OVERDUE at the latest, in microseconds on CLOCK_BOOTTIME."""
    notice: str = ""
    """The line that tells the program of this state; empty if there is none."""
    inode: int = 0
    """For a bound lock: the inode that its path had at the request. A later object there is another one."""

    @property
    def is_enforced(self) -> bool:
        """Whether a process may rely on this lock, so that it counts like a running exclusive unit."""
        return not self.request.is_advisory and self.state not in (LockState.WAITING, LockState.ENDED)

    @property
    def is_bound(self) -> bool:
        """Whether the kernel holds the lock, so that neither a notice nor a kill can end it."""
        return bool(self.request.path) and self.is_enforced

    def granted(self, token: int) -> "LocalLock":
        """Return a WAITING lock as held."""
        return replace(self._after(LockInput.GRANTED, f"granted {token}"), token=token)

    def refused(self, kind: LockRefusal, reason: str) -> "LocalLock":
        """Return a WAITING lock as refused."""
        return self._after(LockInput.REFUSED, f"{kind.value} {reason}")

    def lost(self, reason: str, kill_at: int) -> "LocalLock":
        """Return a HELD lock as lost."""
        cause = LockInput.ENFORCED_LOCK_LOST if self.is_enforced else LockInput.ADVISORY_LOCK_LOST
        return replace(self._after(cause, f"lost {reason}"), kill_at=kill_at)

    def overdue(self) -> "LocalLock":
        """Return a REVOKED lock as overdue."""
        return self._after(LockInput.KILL_TIME_REACHED, "")

    def _after(self, cause: LockInput, notice: str) -> "LocalLock":
        return replace(self, state=LOCK_TRANSITIONS.next(self.state, cause), notice=notice)
