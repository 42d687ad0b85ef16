# SPDX-License-Identifier: LGPL-2.1-or-later
"""The parent's end of the relay: it sends the committed log, and proposes and reads for its children.

Only committed entries are sent. They are the same on all nodes, so a child can continue with any parent
from its own commit index. Each child has a window of unacknowledged messages. A slow child therefore costs
its parent a bounded amount of memory, and delays no other child.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.batching import BatchTimer
from synod.base.ids import Index, NodeName
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.log.protocol.effects import ChildStalled, Effect, ProposalRejected, ReadFailed, ReadReady, Send
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Propose, ReadIndexRequest, Several
from synod.log.protocol.interface import Backend
from synod.log.protocol.messages import (
    CommittedEntries,
    Follow,
    Forward,
    ForwardBatch,
    ForwardRefused,
    LogStatus,
    Message,
    ReadReply,
    ReadRequest,
    RelayAck,
    SnapshotChunk,
)
from synod.log.protocol.snapshot import Snapshot, encode_snapshot
from synod.log.protocol.timing import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, CHUNK_BYTES, CHUNKS_MAX
from synod.log.relay.stall import WriteStall

STALL_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a child may acknowledge nothing; long enough to write and decode a large snapshot."""
FIRST_TOKEN: Final = 1 << 61
"""The read barriers of children have tokens above this, which the node's own counters never reach."""


@dataclass(slots=True, kw_only=True)
class _Progress:
    """What was sent to a child on its current stream."""

    index: Index
    """The last entry that the child has, or that is in the sent messages or in ``snapshot``."""
    progress_at: Usec
    """When the child last acknowledged a message, or got one while none was unacknowledged."""
    unacknowledged: int = 0
    snapshot: bytes = b""
    offset: int = 0
    """The number of bytes of ``snapshot`` that were sent."""


class Parent:
    """The children that follow this node's log."""

    def __init__(self, backend: Backend, stall: WriteStall, reaches_leader: Callable[[], bool]) -> None:
        self._backend = backend
        self._stall = stall
        self._reaches_leader = reaches_leader
        self.children: Final[dict[NodeName, _Progress]] = {}
        self._status: LogStatus | None = None
        self._sent_commit = Index(0)
        self._encoded = Index(0), b""
        """The index and the bytes of the last snapshot that a child needed."""
        self._proposals: list[Propose] = []
        self._reads: dict[int, tuple[NodeName, ReadRequest]] = {}
        self._token = FIRST_TOKEN
        self._send_timer, self._propose_timer = BatchTimer(), BatchTimer()
        self._check_at: Usec | None = None

    @property
    def deadline(self) -> Usec | None:
        """When a batch or the check for stalled children is due."""
        return sooner(self._check_at, sooner(self._send_timer.deadline, self._propose_timer.deadline))

    @property
    def is_unused(self) -> bool:
        """Whether there is no child, and no work is left from a former child."""
        return not self.children and not self._reads and self.deadline is None

    def lost(self, peer: NodeName) -> None:
        """Forget a child whose stream has ended."""
        self.children.pop(peer, None)

    def receive(self, peer: NodeName, message: Message, now: Usec) -> list[Effect] | None:
        """Handle a child's message and return the effects; None if the message is for the backend."""
        if isinstance(message, Follow):
            self.children[peer] = _Progress(index=message.index, progress_at=now)
            self._status = self._present_status
            return [Send(peer=peer, message=self._status), *self._fill_window(peer, now)]
        progress = self.children.get(peer)
        if progress is None:
            return None
        match message:
            case RelayAck():
                progress.unacknowledged, progress.progress_at = max(progress.unacknowledged - 1, 0), now
                was_blocked = bool(progress.snapshot) or progress.index < self._sent_commit
                return self._fill_window(peer, now) if was_blocked else []
            case Forward():
                self._proposals.append(Propose(req=message.req, payload=message.payload))
                return []
            case ReadRequest():
                self._token += 1
                self._reads[self._token] = peer, message
                return list(self._backend.step(ReadIndexRequest(token=self._token), now))
            case _:
                return None

    def settle(self, effects: list[Effect], now: Usec) -> list[Effect]:
        """Return a step's effects with the due batches, and with the results for children as messages."""
        count = len(self.children)
        if self._propose_timer.take(now, count, has_work=bool(self._proposals)):
            effects = effects + self._propose(now)
        effects = [self._for_child(effect) for effect in effects]
        if self._status != (status := self._present_status):
            self._status = status
            effects += [Send(peer=child, message=status) for child in self.children]
        if self._send_timer.take(now, count, has_work=self._sent_commit < self._backend.commit_index):
            self._sent_commit = self._backend.commit_index
            for child in self.children:
                effects += self._fill_window(child, now)
        if self._check_at is not None and self._check_at <= now:
            effects += self._drop_stalled(now)
        return effects

    @property
    def _present_status(self) -> LogStatus:
        is_quorate = self._backend.quorate and not self._stall.is_stalled
        return LogStatus(leader=self._backend.leader, is_quorate=is_quorate, obstacle=self._stall.obstacle)

    # Entries and snapshots

    def _fill_window(self, child: NodeName, now: Usec) -> list[Effect]:
        progress = self.children[child]
        effects: list[Effect] = []
        while progress.unacknowledged < CHUNKS_MAX and (message := self._next_message(progress)) is not None:
            if not progress.unacknowledged:
                progress.progress_at = now
                self._check_at = sooner(self._check_at, Usec(now + STALL_USEC))
            progress.unacknowledged += 1
            effects.append(Send(peer=child, message=message))
        return effects

    def _next_message(self, progress: _Progress) -> CommittedEntries | SnapshotChunk | None:
        term, commit = self._backend.term, self._backend.commit_index
        if not progress.snapshot:
            if progress.index >= commit:
                return None
            found = self._backend.committed_after(progress.index)
            if not isinstance(found, Snapshot):
                progress.index = found[-1].index
                return CommittedEntries(term=term, commit=commit, entries=found)
            if self._encoded[0] != found.index:
                self._encoded = found.index, encode_snapshot(found)
            progress.index, progress.snapshot = self._encoded
        data = progress.snapshot[progress.offset : progress.offset + CHUNK_BYTES]
        progress.offset += len(data)
        if progress.offset == len(progress.snapshot):
            progress.snapshot, progress.offset = b"", 0
        return SnapshotChunk(term=term, commit=commit, data=data, is_last=not progress.snapshot)

    def _drop_stalled(self, now: Usec) -> list[Effect]:
        effects: list[Effect] = []
        self._check_at = None
        for child, progress in list(self.children.items()):
            if progress.unacknowledged and progress.progress_at + STALL_USEC <= now:
                del self.children[child]
                effects.append(ChildStalled(peer=child))
            elif progress.unacknowledged:
                self._check_at = sooner(self._check_at, Usec(progress.progress_at + STALL_USEC))
        return effects

    # Proposals and reads

    def _propose(self, now: Usec) -> list[Effect]:
        proposals, self._proposals = tuple(self._proposals), []
        if not self._reaches_leader():  # the backend would wait for a reply that cannot come
            return [self._refusal(one.req, "the parent does not reach the leader") for one in proposals]
        return _batched(self._backend.step(Several(events=proposals), now))

    def _refusal(self, req: ReqId, reason: str, *, is_final: bool = False) -> Send:
        refusal = ForwardRefused(term=self._backend.term, req=req, reason=reason, is_final=is_final)
        return Send(peer=req.client, message=refusal)

    def _for_child(self, effect: Effect) -> Effect:
        if isinstance(effect, ProposalRejected) and effect.req.client in self.children:
            return self._refusal(effect.req, effect.reason, is_final=effect.is_final)
        if isinstance(effect, ReadReady | ReadFailed) and effect.token in self._reads:
            child, request = self._reads.pop(effect.token)
            index = effect.index if isinstance(effect, ReadReady) else None
            return Send(peer=child, message=ReadReply(nonce=request.nonce, token=request.token, index=index))
        return effect


def _batched(effects: tuple[Effect, ...]) -> list[Effect]:
    """Join the proposals for the leader into few messages, each of which it writes to its disk at once."""
    others: list[Effect] = []
    batches: list[tuple[NodeName, list[Forward]]] = []
    size = 0
    for effect in effects:
        if not isinstance(effect, Send) or not isinstance(effect.message, Forward):
            others.append(effect)
            continue
        if not batches or size >= BATCH_BYTES_MAX or len(batches[-1][1]) >= BATCH_ENTRIES_MAX:
            batches.append((effect.peer, []))
            size = 0
        batches[-1][1].append(effect.message)
        size += len(effect.message.payload)
    others += [Send(peer=peer, message=ForwardBatch(proposals=tuple(batch))) for peer, batch in batches]
    return others
