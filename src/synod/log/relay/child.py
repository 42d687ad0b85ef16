# SPDX-License-Identifier: LGPL-2.1-or-later
"""The child's end of the relay: it stores what its parent has committed, and sends it proposals and reads.

A proposal is sent once to each parent, unless that parent refuses it. The caller retries with the same
request id, so a change of the parent neither loses nor repeats a command (Raft dissertation, section 6.3).
"""

from collections import deque
from typing import Final

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.log.protocol.effects import Committed, Effect, Install, ProposalRejected, ReadFailed, Send
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Learn, Propose, ReadIndexRequest
from synod.log.protocol.interface import Backend
from synod.log.protocol.messages import (
    CommittedEntries,
    Follow,
    Forward,
    ForwardRefused,
    LogStatus,
    Message,
    ReadReply,
    ReadRequest,
    RelayAck,
    SnapshotChunk,
)
from synod.log.protocol.read_index import Readers
from synod.log.protocol.snapshot import decode_snapshot
from synod.log.protocol.timing import CHUNKS_MAX, SNAPSHOT_BYTES_MAX

FAILOVER_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long the status from a lost parent stays valid, so that a failover is no loss of the quorum."""


class Child:
    """This node's use of a parent's log."""

    def __init__(self, backend: Backend, nonce: int) -> None:
        self._backend = backend
        self._nonce = nonce
        self.parent: NodeName | None = None
        self.status: LogStatus | None = None
        """The leader and the quorum according to a parent; None if the backend's own values apply."""
        self._status_until: Usec | None = None
        self._chunks = bytearray()
        self._unstored: deque[Learn] = deque(maxlen=CHUNKS_MAX)
        """What the backend has not taken yet, because it is writing a snapshot."""
        self._pending: dict[ReqId, Usec] = {}
        """When each proposal without a result was sent, oldest first."""
        self._readers = Readers()

    @property
    def deadline(self) -> Usec | None:
        """When a read times out, or the status from a lost parent ends."""
        return sooner(self._status_until, self._readers.deadline)

    @property
    def waiting_since(self) -> Usec | None:
        """When the oldest proposal without a result was sent to the parent; None if there is none."""
        return next(iter(self._pending.values()), None)

    @property
    def has_unstored(self) -> bool:
        """Whether the parent has sent entries that this node has not stored, because of its own disk."""
        return bool(self._unstored)

    def set_parent(self, parent: NodeName | None, now: Usec) -> list[Effect]:
        """Continue with another parent, or without one."""
        self.parent, self._chunks = parent, bytearray()
        self._unstored.clear()
        if self.status is None and parent is not None and self._backend.is_external:
            # The backend now disconnects from the service, which is no loss of the quorum.
            self.status = LogStatus(leader=self._backend.leader, is_quorate=self._backend.quorate)
        if self.status is not None:
            self._status_until = sooner(self._status_until, Usec(now + FAILOVER_USEC))
        effects = self._abandon("the parent changed before the outcome was known") + self._readers.abandon()
        if parent is not None:
            effects.append(Send(peer=parent, message=Follow(index=self._backend.commit_index)))
        return effects

    def ask(self, parent: NodeName, event: Propose | ReadIndexRequest, now: Usec) -> list[Effect]:
        """Send a request of a local caller to the parent."""
        term = self._backend.term
        if isinstance(event, ReadIndexRequest):
            if self._readers.is_full:
                return [ReadFailed(token=event.token)]
            self._readers.ask(event.token, Usec(now + self._backend.timing.election_max))
            return [Send(peer=parent, message=ReadRequest(term=term, nonce=self._nonce, token=event.token))]
        if event.req in self._pending:
            return []
        self._pending[event.req] = now
        return [Send(peer=parent, message=Forward(term=term, req=event.req, payload=event.payload))]

    def receive(self, parent: NodeName, message: Message) -> list[Effect] | None:
        """Handle the parent's message and return the effects; None if the message is for the backend."""
        match message:
            case LogStatus():
                self.status, self._status_until = message, None
            case CommittedEntries(term=term, commit=commit, entries=entries):
                self._unstored.append(Learn(term=term, commit=commit, content=entries))
            case SnapshotChunk():
                return self._receive_chunk(parent, message)
            case ForwardRefused(req=req, reason=reason, is_final=is_final):
                # The parent also reports an unknown outcome in this way.
                if self._pending.pop(req, None) is not None:
                    return [ProposalRejected(req=req, reason=reason, definite=is_final, is_final=is_final)]
            case ReadReply() if message.nonce == self._nonce:
                return self._readers.answered(message.token, message.index)
            case _:
                return None
        return []

    def _receive_chunk(self, parent: NodeName, chunk: SnapshotChunk) -> list[Effect]:
        """Collect a snapshot. An invalid snapshot is not acknowledged, so the parent ends the stream."""
        if len(self._chunks) <= SNAPSHOT_BYTES_MAX:
            self._chunks += chunk.data
        if not chunk.is_last:
            return [Send(peer=parent, message=RelayAck())]
        data, self._chunks = bytes(self._chunks), bytearray()
        try:
            snapshot = decode_snapshot(data)
        except MalformedError:
            return []
        if len(data) <= SNAPSHOT_BYTES_MAX and snapshot.term <= chunk.term:
            self._unstored.append(Learn(term=chunk.term, commit=chunk.commit, content=snapshot))
        return []

    def settle(self, effects: list[Effect], now: Usec) -> list[Effect]:
        """Return a step's effects with those of storing the relayed log, and of the finished requests."""
        effects = list(effects)
        while self._unstored and self.parent is not None:
            effects += self._backend.step(self._unstored[0], now)
            if self._backend.commit_index < self._unstored[0].last_index:
                break
            self._unstored.popleft()
            effects.append(Send(peer=self.parent, message=RelayAck()))
        for effect in tuple(effects):
            if isinstance(effect, Committed):
                self._pending.pop(effect.req, None)
            elif isinstance(effect, Install):
                effects += self._abandon("a snapshot was installed, which may include the proposal")
        if self._status_until is not None and (self._status_until <= now or self._backend.quorate):
            self.status = self._status_until = None
        return effects + self._readers.expire(now) + self._readers.ready(self._backend.commit_index)

    def _abandon(self, reason: str) -> list[Effect]:
        pending, self._pending = self._pending, {}
        return [ProposalRejected(req=req, reason=reason, definite=False) for req in pending]
