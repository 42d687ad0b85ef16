# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ordered log as its callers see it, whichever engine orders it.

Every engine gives these guarantees; tests/log/runtime holds it to them.

G1   One order: what the members deliver are prefixes of one sequence.
G2   No gap and no repetition: positions grow, and a stream resumed after a position goes on with the next.
G3   What ``append`` has returned for is on the disks of a majority.
G4   FIFO: of two appends of one caller that succeed at once, the one called first comes first.
G5   Exactly once: a payload takes effect once, however often it is appended under the same ReqId.
G6   A change of members has its place in the stream, the same on every member. Where a service keeps the log
     no member votes, and a change is refused.
G7   Without a quorum nothing new is delivered, and no append or barrier succeeds. QuorumLost in the stream
     tells it, within the time after which others may take over.
G8   Epochs never decrease: a later leader's entries have a higher one, so it may serve as fencing token.
G9   Nothing queues without limit: what cannot be taken is refused at once. The log itself grows until its
     user takes a snapshot.
G10  A barrier's position is at or after that of every append that had returned, anywhere, when it was asked.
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
"""How long a caller waits who does not say: a leader is lost and another elected in a fraction of it."""


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """A place in the one order; compares as such."""

    index: Index
    slot: int
    """Counts the payloads that were appended together, from 0."""
    epoch: Term


BEGINNING: Final = Position(Index(0), 0, Term(0))
"""Before everything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """The next payload of the one order."""

    position: Position
    req: ReqId
    payload: bytes


Event = Entry | ViewChange | Install | QuorumLost | QuorumRegained
"""What a stream yields. Install replaces all that was delivered: go on after its index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """One member's view of the log at this moment."""

    role: Role
    epoch: Term
    leader: NodeName | None
    is_quorate: bool
    committed: Index
    """Everything up to here was delivered here."""
    last: Index
    """Newest entry that this member holds, committed or not."""


class TooLargeError(RefusedError):
    """Definite: no entry may be that large."""


class BusyError(RefusedError):
    """Definite: too much is under way, or leadership is changing hands; try again a little later."""


class OutcomeUnknownError(IndefiniteError):
    """The payload may be in the log or come into it; appending it again with the same ``req`` is safe.

    That has to be before this member's next 1,024 appends: later nobody can tell any more, which is this
    error again.
    """

    exit_status: ClassVar[ExitStatus] = ExitStatus.OUTCOME_UNKNOWN

    def __init__(self, text: str, req: ReqId) -> None:
        super().__init__(text)
        self.req: Final = req


class OrderedLog(Protocol):
    """One member's end of the log.

    Whatever waits does so for ``timeout_usec`` at the most. Errors besides those named, both definite:
    NotQuorateError when no leader with a majority is known, StorageError once this member's disk has failed.
    """

    async def append(
        self, payload: bytes, *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Put a payload into the log; return its place once it is committed.

        A retry names the ``req`` of the error; it may return a place behind that at which the payload took
        effect. Raises TooLargeError, BusyError, OutcomeUnknownError.
        """

    async def append_batch(
        self, payloads: Sequence[bytes], *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Put payloads into the log, all or none, with nothing between them; return the last one's place.

        Together they may be as large as one; errors as for append().
        """

    def stream(self, after: Position = BEGINNING) -> AsyncIterator[Event]:
        """Yield everything after a position, as it comes, for ever.

        Begins with whether there is a quorum now. Install comes before that where the log was compacted
        beyond ``after``, and later when the reader has fallen behind that far. Ends when this member stops.
        """

    async def barrier(self, *, timeout_usec: Usec = TIMEOUT_USEC) -> Position:
        """Wait until everything that was acknowledged anywhere before this call is delivered here."""

    def snapshot(self, at: Position, state: bytes) -> None:
        """Replace everything up to and with ``at`` by the state that results from it."""

    @property
    def members(self) -> Configuration:
        """Who votes and who listens, as in effect here."""

    async def change(
        self, operation: Operation, node: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Configuration:
        """Change the members by one, on the leader; return who they are then. Raises RefusedError.

        IndefiniteError: the change may still come.
        """

    async def transfer_leadership(self, to: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC) -> None:
        """Let a certain voter lead, on the leader; raise RefusedError when leadership stays here."""

    @property
    def status(self) -> Status:
        """How things are."""
