# SPDX-License-Identifier: LGPL-2.1-or-later
"""Presents any log backend as an OrderedLog: turns calls into events, and effects into their results.

The driver does no I/O itself, and passes the backend's I/O effects to an executor. Each caller waits for its
result for a limited time.

A retry is recognised only among a member's latest WINDOW request numbers (log.protocol.dedup); an older
number is assumed to have taken effect. The number of a refused append is therefore reused. Otherwise callers
that keep retrying without a quorum would push requests with an unknown outcome out of the window.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from itertools import count
from typing import Generic, Protocol, TypeVar

from logdriver.batch import pack, unpack
from logdriver.history import History
from logdriver.ordered import (
    BEGINNING,
    TIMEOUT_USEC,
    BusyError,
    OutcomeUnknownError,
    Position,
    Status,
    TooLargeError,
)
from logdriver.ordered import Event as StreamEvent
from synod.base.batching import EventBatch
from synod.base.errors import (
    IndefiniteError,
    NotQuorateError,
    RefusedError,
    StorageError,
    SynodError,
    UsageError,
)
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.protocol.dedup import WINDOW
from synod.log.protocol.effects import (
    ChangeRejected,
    Committed,
    Effect,
    Install,
    ProposalRejected,
    QuorumLost,
    QuorumRegained,
    ReadFailed,
    ReadReady,
    RoleChanged,
    StorageFailed,
    TransferRejected,
    ViewChange,
)
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import (
    ChangeMembership,
    Compact,
    Event,
    Propose,
    ReadIndexRequest,
    Several,
    Tick,
    TransferLeadership,
)
from synod.log.protocol.interface import LogCore
from synod.log.protocol.membership import Configuration, Operation
from synod.log.protocol.timing import PAYLOAD_BYTES_MAX
from synod.loop.host import Host

KeyT = TypeVar("KeyT")
AnswerT = TypeVar("AnswerT")
Change = tuple[Operation, NodeName]


class PendingRequests(Generic[KeyT, AnswerT]):
    """Pending requests of one kind, by the key that their response will carry."""

    def __init__(self, late: Callable[[KeyT], SynodError]) -> None:
        """``late`` returns the error for a request that has timed out."""
        self._late = late
        self._open: dict[KeyT, asyncio.Future[AnswerT]] = {}
        self._due: dict[KeyT, float] = {}
        self._alarm: asyncio.TimerHandle | None = None  # fires at or before the earliest deadline

    async def ask(self, key: KeyT, put: Callable[[], None], timeout_usec: Usec) -> AnswerT:
        """Send a request by calling ``put``, and wait for its result."""
        if key in self._open:
            raise UsageError(f"a request for {key} is already pending")
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[AnswerT] = loop.create_future()
        self._open[key], self._due[key] = answer, loop.time() + timeout_usec / USEC_PER_SEC
        if self._alarm is None or self._due[key] < self._alarm.when():
            self._arm(loop, self._due[key])
        try:
            put()
            return await answer
        finally:
            del self._open[key], self._due[key]

    def answer(self, key: KeyT, value: AnswerT) -> None:
        """Complete the request, if it is still pending."""
        waiting = self._open.get(key)
        if waiting is not None and not waiting.done():
            waiting.set_result(value)

    def refuse(self, key: KeyT, error: SynodError) -> None:
        """Fail the request, if it is still pending."""
        waiting = self._open.get(key)
        if waiting is not None and not waiting.done():
            waiting.set_exception(error)

    @property
    def keys(self) -> tuple[KeyT, ...]:
        """The keys of the pending requests."""
        return tuple(self._open)

    def abandon(self) -> None:
        """Fail all pending requests as timed out."""
        for key in self.keys:
            self.refuse(key, self._late(key))
        if self._alarm is not None:
            self._alarm.cancel()

    def _arm(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        """Set the shared timer. Most requests complete long before it, so a timer for each is wasteful."""
        if self._alarm is not None:
            self._alarm.cancel()
        self._alarm = loop.call_at(due, self._ring, loop)

    def _ring(self, loop: asyncio.AbstractEventLoop) -> None:
        self._alarm, now = None, loop.time()
        for key in self.keys:
            if self._due[key] <= now:
                self.refuse(key, self._late(key))
        waiting = [self._due[key] for key, answer in self._open.items() if not answer.done()]
        if waiting:
            self._arm(loop, min(waiting))


class RequestNumbers:
    """Allocates the request numbers of one member's appends, from 1."""

    def __init__(self) -> None:
        self._last = 0
        self._unused: list[int] = []

    def take(self) -> int:
        """Return a number that no entry of the log has."""
        if self._unused:
            return self._unused.pop()
        self._last += 1
        return self._last

    def give_back(self, number: int) -> None:
        """Allow the reuse of a number whose append was definitely refused."""
        self._unused.append(number)

    def is_forgotten(self, number: int) -> bool:
        """Whether the number may have left the deduplication window, so that a retry is not recognised."""
        return number + WINDOW <= self._last


class Executor(Protocol):
    """Executes the I/O effects of a backend, and reports the results as events."""

    def start(self, feed: Callable[[Event], None]) -> None:
        """Start, and pass all events to ``feed`` from now on."""

    def perform(self, effect: Effect) -> None:
        """Execute or begin an I/O effect."""

    async def stop(self) -> None:
        """Finish the work in progress, and stop."""


class Driver:
    """A member's OrderedLog, usable between start() and stop()."""

    def __init__(self, core: LogCore, executor: Executor, *, name: NodeName, boot: str) -> None:
        """Prepare the driver. ``boot`` must differ at every start, because it is part of request ids."""
        self._core = core
        self._executor = executor
        self._name = name
        self._boot = boot
        self._tokens = count(1)
        self._numbers = RequestNumbers()
        batch = EventBatch[Event](lambda event: not isinstance(event, Tick), lambda run: Several(events=run))
        self._host = Host[Event, Effect](core, self._perform, Tick(), batch)
        self._history = History()
        self._last = BEGINNING
        self._has_failed = False
        self._appends = PendingRequests[ReqId, Position](_late_append)
        self._barriers = PendingRequests[int, Position](_late_barrier)
        self._changes = PendingRequests[Change, Configuration](_late_change)
        self._transfers = PendingRequests[NodeName, None](_late_transfer)

    def start(self) -> None:
        """Start the executor and the backend."""
        self._executor.start(self._feed)
        self._host.feed(Tick())

    async def stop(self) -> None:
        """Stop the log. Pending requests fail as if they had timed out."""
        self._host.close()
        for questions in (self._appends, self._barriers, self._changes, self._transfers):
            questions.abandon()
        self._history.close()
        await self._executor.stop()

    # Callers

    async def append(
        self, payload: bytes, *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Append a payload; see OrderedLog."""
        return await self.append_batch((payload,), req=req, timeout_usec=timeout_usec)

    async def append_batch(
        self, payloads: Sequence[bytes], *, req: ReqId | None = None, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Position:
        """Append payloads atomically; see OrderedLog."""
        self._check_storage()
        payload = pack(payloads)
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise TooLargeError(f"the entry has {len(payload)} bytes, the limit is {PAYLOAD_BYTES_MAX}")
        if req is not None:
            if req.boot == self._boot and self._numbers.is_forgotten(req.seq):
                raise OutcomeUnknownError("it is no longer known whether the payload was committed", req)
            return await self._append(req, payload, timeout_usec)
        req = ReqId(client=self._name, boot=self._boot, seq=self._numbers.take())
        try:
            return await self._append(req, payload, timeout_usec)
        except (NotQuorateError, BusyError):
            self._numbers.give_back(req.seq)
            raise

    async def _append(self, req: ReqId, payload: bytes, timeout_usec: Usec) -> Position:
        proposal = Propose(req=req, payload=payload)
        return await self._appends.ask(req, lambda: self._feed(proposal), timeout_usec)

    def stream(self, after: Position = BEGINNING) -> AsyncIterator[StreamEvent]:
        """Yield the events after a position; see OrderedLog."""
        return self._history.read(after)

    async def barrier(self, *, timeout_usec: Usec = TIMEOUT_USEC) -> Position:
        """Wait until all entries acknowledged before this call are delivered here; see OrderedLog."""
        self._check_storage()
        event = ReadIndexRequest(token=next(self._tokens))
        return await self._barriers.ask(event.token, lambda: self._feed(event), timeout_usec)

    def snapshot(self, at: Position, state: bytes) -> None:
        """Replace the entries up to and including ``at`` with the state that results from them."""
        if not 0 < at.index <= self._core.commit_index:
            raise UsageError(f"cannot take a snapshot at entry {at.index}: it has not been delivered")
        self._history.begin_with(Install(index=at.index, term=at.epoch, state=state))
        self._feed(Compact(index=at.index, state=state))

    async def change(
        self, operation: Operation, node: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC
    ) -> Configuration:
        """Make a single-server membership change, on the leader; see OrderedLog."""
        event = ChangeMembership(operation=operation, node=node)
        return await self._changes.ask((operation, node), lambda: self._feed(event), timeout_usec)

    async def transfer_leadership(self, to: NodeName, *, timeout_usec: Usec = TIMEOUT_USEC) -> None:
        """Transfer leadership to a voter, on the leader; see OrderedLog."""
        await self._transfers.ask(to, lambda: self._feed(TransferLeadership(to=to)), timeout_usec)

    @property
    def members(self) -> Configuration:
        """The voters and learners in effect on this member."""
        return Configuration(voters=self._core.voters, learners=self._core.learners)

    @property
    def status(self) -> Status:
        """This member's current view of the log."""
        core = self._core
        return Status(
            role=core.role,
            epoch=core.term,
            leader=core.leader,
            is_quorate=core.quorate,
            committed=core.commit_index,
            last=core.last_index,
        )

    def _check_storage(self) -> None:
        if self._has_failed:
            raise StorageError(f"the log of '{self._name}' can no longer be written; see its journal")

    def _feed(self, event: Event) -> None:
        """Queue an event, to be handled together with the others of this iteration of the event loop."""
        self._host.feed(event)

    # Effects of the backend

    def _perform(self, effect: Effect) -> None:
        match effect:
            case Committed():
                self._committed(effect)
            case ReadReady(token=token, index=index):
                self._barriers.answer(token, max(self._last, Position(index, 0, self._core.term)))
            case ReadFailed(token=token):
                self._barriers.refuse(token, NotQuorateError("no leader has confirmed its leadership"))
            case ProposalRejected(req=req, reason=reason, definite=definite):
                error = self._refusal(reason) if definite else OutcomeUnknownError(reason, req)
                self._appends.refuse(req, error)
            case QuorumLost() | QuorumRegained():
                self._history.add(effect)
            case _:
                self._perform_rare(effect)

    def _perform_rare(self, effect: Effect) -> None:
        match effect:
            case ViewChange(index=index, term=term, voters=voters, learners=learners):
                self._last = Position(index, 0, term)
                self._history.add(effect)
                self._changed(Configuration(voters=voters, learners=learners))
            case Install(index=index, term=term):
                self._last = Position(index, 0, term)
                self._history.begin_with(effect)
            case RoleChanged(leader=leader):
                if leader is not None:
                    self._transfers.answer(leader, None)
            case ChangeRejected(operation=operation, node=node, reason=reason):
                self._changes.refuse((operation, node), RefusedError(reason))
            case TransferRejected(to=to, reason=reason):
                self._transfers.refuse(to, RefusedError(reason))
            case StorageFailed():
                self._has_failed = True
            case _:
                self._executor.perform(effect)

    def _committed(self, effect: Committed) -> None:
        self._last = Position(effect.index, len(unpack(effect.payload)) - 1, effect.term)
        if not effect.duplicate:
            self._history.add(effect)
        self._appends.answer(effect.req, self._last)

    def _refusal(self, reason: str) -> SynodError:
        if self._core.leader is None or not self._core.quorate:
            return NotQuorateError(reason)
        return BusyError(reason)

    def _changed(self, members: Configuration) -> None:
        """Complete the pending changes that are now in effect, whichever request caused them."""
        for operation, node in self._changes.keys:
            if _is_in_effect(operation, node, members):
                self._changes.answer((operation, node), members)


def _is_in_effect(operation: Operation, node: NodeName, members: Configuration) -> bool:
    match operation:
        case Operation.PROMOTE:
            return node in members.voters
        case Operation.REMOVE:
            return node not in members.members
        case _:
            return node in members.learners


def _late_append(req: ReqId) -> SynodError:
    return OutcomeUnknownError("timed out; the payload may or may not have been committed", req)


def _late_barrier(_: int) -> SynodError:
    return NotQuorateError("no majority has answered in time")


def _late_change(change: Change) -> SynodError:
    return IndefiniteError(f"timed out; '{change[0].value} {change[1]}' may or may not be committed")


def _late_transfer(to: NodeName) -> SynodError:
    return IndefiniteError(f"'{to}' did not confirm its leadership in time")
