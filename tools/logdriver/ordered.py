# SPDX-License-Identifier: LGPL-2.1-or-later
"""The asyncio API of the ordered log, which is the same for all backends.

Every backend gives these guarantees, and tests/tools/logdriver checks them:

- G1, total order: all members deliver prefixes of the same sequence.
- G2, no gaps or repetitions: positions increase, and a stream that resumes after a position continues with
  the next position.
- G3, durability: when ``append`` returns, the payload is on the disks of a majority.
- G4, FIFO: if two appends of a caller succeed without a retry, they are in the order of the calls.
- G5, exactly once: a payload takes effect once, however often it is appended with the same ReqId.
- G6, ordered membership: a change has the same position in the stream on every member. If an external
  service keeps the log, no member votes, and changes are refused.
- G7, quorum: without a quorum nothing new is delivered, and no append or barrier succeeds. The stream
  reports QuorumLost before other members may take over.
- G8, epochs never decrease: a later leader's entries have a higher epoch, which can serve as a fencing
  token.
- G9, bounded queues: a request that cannot be accepted is refused immediately. The log itself grows until
  the caller takes a snapshot.
- G10, barriers: a barrier's position is at or after that of every append that had returned, on any member,
  when the barrier was requested.
"""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Final, Protocol

from synod.base.errors import IndefiniteError, RefusedError
from synod.base.exits import ExitStatus
from synod.base.ids import Index, NodeName, Term
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.protocol.effects import Install, QuorumLost, QuorumRegained, Role, ViewChange
from synod.log.protocol.entries import ReqId
from synod.log.protocol.membership import Configuration, Operation

TIMEOUT_USEC: Final = Usec(10 * USEC_PER_SEC)
"""The default timeout of a request. Replacing a lost leader takes a fraction of this time."""


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """A position in the log. Positions compare in log order."""

    index: Index
    slot: int
    """The number of the payload within its batch, from 0."""
    epoch: Term


BEGINNING: Final = Position(Index(0), 0, Term(0))
"""The position before the first entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A committed payload with its position."""

    position: Position
    req: ReqId
    payload: bytes


Event = Entry | ViewChange | Install | QuorumLost | QuorumRegained
"""An event of a stream. Install replaces all earlier events, and the stream continues after its index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """A member's current view of the log."""

    role: Role
    epoch: Term
    leader: NodeName | None
    is_quorate: bool
    committed: Index
    """The index up to which this member has delivered entries."""
    last: Index
    """The index of this member's newest entry, committed or not."""


class TooLargeError(RefusedError):
    """The entry exceeds the size limit. The outcome is definite."""


class BusyError(RefusedError):
    """Too many requests are pending, or leadership is changing. The outcome is definite; retry later."""


class OutcomeUnknownError(IndefiniteError):
    """The payload may be committed, now or later. A retry with the same ``req`` is safe.

    The retry must come before this member's next 1,024 appends. After that, the log cannot recognise it, and
    the retry raises this error again.
    """

    exit_status: ClassVar[ExitStatus] = ExitStatus.OUTCOME_UNKNOWN

    def __init__(self, text: str, req: ReqId) -> None:
        super().__init__(text)
        self.req: Final = req


class OrderedLog(Protocol):
    """A member's interface to the log.

    Each call waits for at most ``timeout_usec``. Besides the errors listed with each method, there are two
    definite errors: NotQuorateError if no leader with a majority is known, and StorageError once this
    member's disk has failed.
    """

    async def append(
        self, payload: bytes, *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Append a payload, and return its position once it is committed.

        To retry, pass the ``req`` of the OutcomeUnknownError. A retry may return a later position than the
        position at which the payload took effect. Raises TooLargeError, BusyError or OutcomeUnknownError.
        """

    async def append_batch(
        self, payloads: Sequence[bytes], *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Append payloads atomically and consecutively, and return the position of the last.

        The size limit applies to all payloads together. Raises the same errors as append().
        """

    def stream(self, after: Position = BEGINNING) -> AsyncIterator[Event]:
        """Yield the events after a position as they arrive, until this member stops.

        The stream begins with the current state of the quorum. Install precedes that if the log was
        compacted beyond ``after``, and comes later if the reader falls behind a snapshot.
        """

    async def barrier(self, *, timeout_usec: Usec = TIMEOUT_USEC) -> Position:
        """Wait until this member has delivered all entries acknowledged anywhere before this call."""

    def snapshot(self, at: Position, state: bytes) -> None:
        """Replace the entries up to and including ``at`` with the state that results from them."""

    @property
    def members(self) -> Configuration:
        """The voters and learners in effect on this member."""

    async def change(
        self, operation: Operation, node: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Configuration:
        """Make a single-server membership change, on the leader, and return the new configuration.

        Raises RefusedError if nothing changed, and IndefiniteError if the change may still be committed.
        """

    async def transfer_leadership(self, to: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC) -> None:
        """Transfer leadership to a voter, on the leader. Raise RefusedError if that is rejected."""

    @property
    def status(self) -> Status:
        """This member's current view of the log."""
