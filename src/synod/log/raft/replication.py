# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's knowledge of each peer's log, and what to send it next.

A peer is probed, one batch at a time, until its log is found to agree; from then on batches are pipelined,
up to INFLIGHT_MAX ahead of the acknowledgements. A reset stream or a refusal leads back to probing. A peer
that needs entries which are gone gets a snapshot, and meanwhile empty heartbeats; it holds what they ask for
when the snapshot is installed. Ongaro's dissertation, sections 3.5, 5.1 and 10.2.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import Index, NodeName
from synod.base.usec import Usec
from synod.log.protocol.entries import Entry
from synod.log.protocol.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRefused,
    InstallSnapshot,
    SnapshotReceived,
)
from synod.log.protocol.timing import INFLIGHT_MAX
from synod.log.raft.snapshot_transfer import Outgoing
from synod.log.raft.state import State

_NOTHING: Final = Index(0)


@dataclass(slots=True, kw_only=True)
class Progress:
    """One peer. Invariant: match < next."""

    next: Index
    """First entry not yet sent."""

    match: Index = _NOTHING
    """Durable on the peer and equal to ours up to here."""

    round: int = 0
    """Youngest heartbeat that was answered."""

    is_probing: bool = True
    """Whether it is unknown that the peer holds the entry before ``next``."""

    is_waiting: bool = False
    """Whether a probe is under way; a heartbeat is one as well."""

    probe_end: Index = _NOTHING
    """Last entry that the probe under way carries; 0: it carries none."""

    commit_sent: Index = _NOTHING
    inflight: deque[Index] = field(default_factory=deque)
    """Last index of each batch sent and not acknowledged."""

    snapshot: Outgoing | None = None
    """Under way to the peer, whose log ends too early; then ``next`` follows it, and no entries are sent."""

    def sent_up_to(self, index: Index) -> None:
        """Note a batch under way that ends at ``index``."""
        self.next = Index(index + 1)
        self.inflight.append(index)

    def probe_from(self, index: Index) -> None:
        """Forget what is under way and find out anew what the peer holds."""
        self.next = max(Index(self.match + 1), index)
        self.is_probing, self.is_waiting = True, False
        self.probe_end = _NOTHING
        self.inflight.clear()


class Replication:
    """Progress of every peer of one leader, in the order of their names."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._peers: dict[NodeName, Progress] = {}
        self.round = 0
        """The youngest heartbeat sent."""

        self.include_members()

    @property
    def peers(self) -> tuple[NodeName, ...]:
        """Who is sent entries: the other members, and a removed one until its removal is committed."""
        return tuple(self._peers)

    def progress(self, peer: NodeName) -> Progress | None:
        """Return what is known of a peer, None when it is not replicated to."""
        return self._peers.get(peer)

    def match(self, peer: NodeName) -> Index:
        """Return how far a peer is known to agree durably."""
        return self._peers[peer].match if peer in self._peers else _NOTHING

    def include_members(self) -> None:
        """Begin to replicate to new members, and to whoever has a say besides them."""
        for peer in dict.fromkeys(self._state.views.current.members + self._state.electors):
            if peer != self._state.name and peer not in self._peers:
                self._peers[peer] = Progress(next=Index(self._state.log.last_index + 1))

    def forget_others(self) -> None:
        """Stop replicating to nodes that are no members any more."""
        members = self._state.views.current.members
        self._peers = {peer: progress for peer, progress in self._peers.items() if peer in members}

    # Sending

    def heartbeat(self) -> None:
        """Begin a new round: everyone is sent something."""
        self.round += 1
        for peer, progress in self._peers.items():
            if progress.snapshot is not None:
                self._send_pieces(peer, progress.snapshot.remind())
            self._send(peer)

    def broadcast(self) -> None:
        """Send everyone what it lacks, as far as its window allows."""
        last = self._state.log.last_index
        for peer, progress in self._peers.items():
            while self._has_news(progress):
                self._send(peer, can_wait=not progress.is_probing and progress.next > last)

    def _has_news(self, progress: Progress) -> bool:
        if progress.is_probing:
            return not progress.is_waiting and progress.snapshot is None
        has_entries = progress.next <= self._state.log.last_index and len(progress.inflight) < INFLIGHT_MAX
        return has_entries or progress.commit_sent < self._state.commit

    def _send(self, peer: NodeName, *, can_wait: bool = False) -> None:
        state, progress = self._state, self._peers[peer]
        if progress.next <= state.log.base_index:
            self._begin_snapshot(peer, progress)
        prev_index = Index(progress.next - 1)
        prev_term = state.log.term_at(prev_index)
        assert prev_term is not None
        entries = self._entries_for(progress)
        age = state.now - state.contact if state.contact is not None else 0
        state.send(peer, AppendEntries(term=state.term, round=self.round, prev_index=prev_index,
                                       prev_term=prev_term, commit=state.commit, quorum_age=Usec(age),
                                       entries=entries), can_wait=can_wait)
        progress.commit_sent = state.commit
        if progress.is_probing:
            progress.is_waiting = True
            progress.probe_end = entries[-1].index if entries else _NOTHING
        elif entries:
            progress.sent_up_to(entries[-1].index)

    def _begin_snapshot(self, peer: NodeName, progress: Progress) -> None:
        """Send the newest snapshot to a peer that needs what is no longer in the log."""
        newest = self._state.snapshot
        assert newest is not None
        progress.probe_from(Index(newest.index + 1))
        others = (one.snapshot for one in self._peers.values() if one.snapshot is not None)
        data = next((other.data for other in others if other.index == newest.index), None)
        progress.snapshot = Outgoing(newest, self._state.term, data)
        self._send_pieces(peer, progress.snapshot.next())

    def _send_pieces(self, peer: NodeName, pieces: list[InstallSnapshot]) -> None:
        for piece in pieces:
            self._state.send(peer, piece)

    def _entries_for(self, progress: Progress) -> tuple[Entry, ...]:
        """Return the next batch; nothing for a full window, nor for a probe that is repeated."""
        if len(progress.inflight) >= INFLIGHT_MAX or (progress.is_probing and progress.is_waiting):
            return ()
        if progress.snapshot is not None:
            return ()
        return self._state.log.batch(progress.next)

    # Answers

    def accepted(self, peer: NodeName, message: AppendAccepted) -> None:
        """Note an acknowledgement; late and repeated ones change nothing."""
        progress = self._peers[peer]
        if message.match > self._state.log.last_index:
            return
        progress.round = max(progress.round, min(message.round, self.round))
        progress.match = max(progress.match, message.match)
        if progress.snapshot is not None and progress.match < progress.snapshot.index:
            return
        progress.snapshot = None
        progress.next = max(progress.next, Index(progress.match + 1))
        if progress.is_probing:
            progress.is_probing = progress.is_waiting = False
            if progress.probe_end >= progress.next:
                progress.sent_up_to(progress.probe_end)
        while progress.inflight and progress.inflight[0] <= progress.match:
            progress.inflight.popleft()

    def refused(self, peer: NodeName, message: AppendRefused) -> None:
        """Go back to where the logs may agree; a refusal of an older message changes nothing."""
        progress, log = self._peers[peer], self._state.log
        progress.round = max(progress.round, min(message.round, self.round))
        if message.prev_index <= progress.match or message.prev_index >= progress.next:
            return
        if progress.snapshot is not None:
            return
        if progress.is_probing and message.prev_index != progress.next - 1:
            return
        limit = log.agreement_limit(message.hint_index, message.hint_term)
        progress.probe_from(Index(min(message.prev_index, limit + 1)))

    def snapshot_received(self, peer: NodeName, message: SnapshotReceived) -> None:
        """Go on with a snapshot; an answer about another one changes nothing."""
        snapshot = self._peers[peer].snapshot
        if snapshot is not None and snapshot.index == message.index:
            snapshot.answered(message.offset)
            self._send_pieces(peer, snapshot.next())

    def lost_stream(self, peer: NodeName) -> None:
        """What was under way to the peer may be gone."""
        progress, log = self._peers.get(peer), self._state.log
        if progress is not None and progress.snapshot is None:
            # Of whom nothing is known it is not to be assumed that it holds nothing: that costs a snapshot.
            is_known = progress.match >= log.base_index
            progress.probe_from(_NOTHING if is_known else Index(log.last_index + 1))

    # What a majority has

    def committable(self) -> Index:
        """Return the highest index that is durable on a majority and of the present term (section 3.6.2).

        An entry of an older term commits only through a later one of ours: counting its copies proves
        nothing, as Figure 3.7 shows.
        """
        state = self._state
        matches: dict[NodeName, int] = {peer: progress.match for peer, progress in self._peers.items()}
        matches[state.name] = state.log.stable
        index = Index(state.agreed(matches))
        return index if state.log.term_at(index) == state.term else _NOTHING

    def answered_round(self) -> int:
        """Return the youngest round that a majority has answered; oneself answers at once."""
        rounds = {peer: progress.round for peer, progress in self._peers.items()}
        rounds[self._state.name] = self.round
        return self._state.agreed(rounds)
