# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes proposals to etcd, one transaction at a time, each with a batch of the waiting proposals.

This keeps a node's proposals in order, and makes many proposals as cheap as one. The writer does not retry a
transaction. If its outcome is unknown, so is the outcome of its proposals, and a caller retries with the
same ``req``.
"""

from collections import deque
from typing import Final

from synod.log.etcd.election import Election
from synod.log.etcd.keys import Batch, Proposal, encode_value
from synod.log.etcd.reader import Reader
from synod.log.etcd.requests import TXN, is_created_at, put, txn
from synod.log.etcd.responses import Response
from synod.log.etcd.state import RequestFailure, State
from synod.log.protocol.effects import Committed, Install, ProposalRejected
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Propose
from synod.log.protocol.timing import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    PAYLOAD_BYTES_MAX,
    PENDING_PROPOSALS_MAX,
)

_LIFE_LIMIT: Final = 1 << 62


class Writer:
    """The pending proposals of this node."""

    def __init__(self, state: State, reader: Reader, election: Election) -> None:
        self._state = state
        self._reader = reader
        self._election = election
        self._life = state.entropy.below(_LIFE_LIMIT)
        self._number = 0
        self._open: dict[ReqId, None] = {}
        self._waiting: deque[Propose] = deque()
        self._is_writing = False

    def propose(self, event: Propose, *, quorate: bool) -> None:
        """Handle a proposal of a local caller."""
        if event.req in self._open:
            return  # the result of the pending attempt also serves this retry
        reason = self._refusal(event, quorate=quorate)
        if reason:
            self._reject(event.req, reason, is_definite=True)
            return
        self._open[event.req] = None
        self._waiting.append(event)
        self._write()

    def _refusal(self, event: Propose, *, quorate: bool) -> str:
        if not event.req.is_valid:
            return f"the request id {event.req} is out of range"
        if len(event.payload) > PAYLOAD_BYTES_MAX:
            return f"the payload has {len(event.payload)} bytes, the limit is {PAYLOAD_BYTES_MAX}"
        if len(self._open) >= PENDING_PROPOSALS_MAX:
            return "this node has too many pending proposals; try again later"
        return "" if quorate else "etcd does not answer"

    def _write(self) -> None:
        if self._is_writing or not self._waiting:
            return
        state, batch = self._state, [self._waiting.popleft()]
        size = len(batch[0].payload)
        while self._waiting and len(batch) < BATCH_ENTRIES_MAX:
            size += len(self._waiting[0].payload)
            if size > BATCH_BYTES_MAX:
                break
            batch.append(self._waiting.popleft())
        self._is_writing = True
        self._number += 1
        name = state.keys.entry(self._reader.revision, state.name, self._life, self._number)
        entries = tuple(Proposal(req=one.req, payload=one.payload) for one in batch)
        value = encode_value(Batch(term=self._election.term, entries=entries))

        def answered(response: Response | RequestFailure) -> None:
            self._is_writing = False
            if isinstance(response, RequestFailure):
                self._give_up([entry.req for entry in entries], response)
            self._write()

        request = txn(put(name, value), put(state.keys.newest), when=(is_created_at(name, 0),))
        state.ask(TXN, request, answered)

    def _give_up(self, reqs: list[ReqId], refusal: RequestFailure) -> None:
        """Reject the sent proposals and those queued behind them, so that callers retry them in order."""
        behind = [event.req for event in self._waiting]
        self._waiting.clear()
        for req in (*reqs, *behind):
            if req in self._open:  # otherwise an earlier attempt has already completed
                del self._open[req]
                self._reject(req, refusal.reason, is_definite=refusal.is_definite or req in behind)

    def settle(self) -> None:
        """Complete the proposals that this step's effects decide."""
        for effect in tuple(self._state.effects):
            match effect:
                case Committed(req=req):
                    self._open.pop(req, None)
                case Install():
                    self.abandon("a snapshot was installed, which may or may not include the proposal")

    def abandon(self, reason: str) -> None:
        """Reject all pending proposals. The outcome of those that were sent is unknown."""
        waiting = [one.req for one in self._waiting]
        sent = [req for req in self._open if req not in waiting]
        self._give_up(sent, RequestFailure(reason=reason, is_definite=False))

    def _reject(self, req: ReqId, reason: str, *, is_definite: bool) -> None:
        self._state.effects.append(ProposalRejected(req=req, reason=reason, definite=is_definite))
