# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's side of log replication: each peer's progress, and the messages to send next.

The leader probes a peer, one batch at a time, until it finds where their logs match. It then pipelines up to
INFLIGHT_MAX unacknowledged batches. A stream reset or a refusal returns the peer to probing. A peer that
needs compacted entries gets a snapshot, and meanwhile empty heartbeats, which match its log once the
snapshot is installed. See the dissertation, sections 3.5, 5.1 and 10.2.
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
    """The replication state of a peer. Invariant: match < next."""

    next: Index
    """First entry not yet sent."""

    match: Index = _NOTHING
    """The peer's log is durable and matches the leader's log up to this index."""

    round: int = 0
    """The latest heartbeat round that the peer has replied to."""

    is_probing: bool = True
    """Whether it is still unknown if the peer has the entry before ``next``."""

    is_waiting: bool = False
    """Whether a probe is in flight. A heartbeat also counts as a probe."""

    probe_end: Index = _NOTHING
    """The last entry of the probe in flight, or 0 if the probe is empty."""

    commit_sent: Index = _NOTHING
    inflight: deque[Index] = field(default_factory=deque)
    """Last index of each batch sent and not acknowledged."""

    snapshot: Outgoing | None = None
    """The snapshot being sent to the peer. Meanwhile no entries are sent, and ``next`` points after it."""

    def sent_up_to(self, index: Index) -> None:
        """Record a batch in flight that ends at ``index``."""
        self.next = Index(index + 1)
        self.inflight.append(index)

    def probe_from(self, index: Index) -> None:
        """Forget the batches in flight, and probe again from ``index``."""
        self.next = max(Index(self.match + 1), index)
        self.is_probing, self.is_waiting = True, False
        self.probe_end = _NOTHING
        self.inflight.clear()


class Replication:
    """The progress of all peers of a leader."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._peers: dict[NodeName, Progress] = {}
        self.round = 0
        """The latest heartbeat round that was sent."""

        self.include_members()

    @property
    def peers(self) -> tuple[NodeName, ...]:
        """The nodes that get entries: the other members, and a removed node until that is committed."""
        return tuple(self._peers)

    def progress(self, peer: NodeName) -> Progress | None:
        """Return the progress of a peer, or None if the leader does not replicate to it."""
        return self._peers.get(peer)

    def match(self, peer: NodeName) -> Index:
        """Return the match index of a peer, or 0 for an unknown peer."""
        return self._peers[peer].match if peer in self._peers else _NOTHING

    def include_members(self) -> None:
        """Begin to replicate to new members, and to any other node whose vote still counts."""
        for peer in dict.fromkeys(self._state.views.current.members + self._state.electors):
            if peer != self._state.name and peer not in self._peers:
                self._peers[peer] = Progress(next=Index(self._state.log.last_index + 1))

    def forget_others(self) -> None:
        """Stop replicating to nodes that are no longer members."""
        members = self._state.views.current.members
        self._peers = {peer: progress for peer, progress in self._peers.items() if peer in members}

    # Sending

    def heartbeat(self) -> None:
        """Begin a new round, and send a message to every peer."""
        self.round += 1
        for peer, progress in self._peers.items():
            if progress.snapshot is not None:
                self._send_pieces(peer, progress.snapshot.remind())
            self._send(peer)

    def broadcast(self) -> None:
        """Send each peer the entries and the commit index that it lacks, as far as its window allows."""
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
        state.send(
            peer,
            AppendEntries(
                term=state.term,
                round=self.round,
                prev_index=prev_index,
                prev_term=prev_term,
                commit=state.commit,
                quorum_age=Usec(age),
                entries=entries,
            ),
            can_wait=can_wait,
        )
        progress.commit_sent = state.commit
        if progress.is_probing:
            progress.is_waiting = True
            progress.probe_end = entries[-1].index if entries else _NOTHING
        elif entries:
            progress.sent_up_to(entries[-1].index)

    def _begin_snapshot(self, peer: NodeName, progress: Progress) -> None:
        """Send the newest snapshot to a peer that needs compacted entries."""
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
        """Return the next batch; empty for a full window, a repeated probe or a snapshot transfer."""
        if len(progress.inflight) >= INFLIGHT_MAX or (progress.is_probing and progress.is_waiting):
            return ()
        if progress.snapshot is not None:
            return ()
        return self._state.log.batch(progress.next)

    # Replies

    def accepted(self, peer: NodeName, message: AppendAccepted) -> None:
        """Record an acknowledgement. Delayed and repeated acknowledgements change nothing."""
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
        """Move ``next`` back to where the logs may match, unless the refusal is for an older message."""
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
        """Continue a snapshot transfer. A reply about another snapshot changes nothing."""
        snapshot = self._peers[peer].snapshot
        if snapshot is not None and snapshot.index == message.index:
            snapshot.answered(message.offset)
            self._send_pieces(peer, snapshot.next())

    def new_stream(self, peer: NodeName) -> None:
        """Send a heartbeat to the peer alone. It cannot renew its lease until it knows the leader."""
        if peer in self._peers:
            self._send(peer)

    def lost_stream(self, peer: NodeName) -> None:
        """Return the peer to probing, because the messages in flight may be lost."""
        progress, log = self._peers.get(peer), self._state.log
        if progress is not None and progress.snapshot is None:
            # If the match index is before the base, probe from the end. Otherwise a peer whose progress is
            # merely unknown would get a snapshot.
            is_known = progress.match >= log.base_index
            progress.probe_from(_NOTHING if is_known else Index(log.last_index + 1))

    # Majorities

    def committable(self) -> Index:
        """Return the highest index that is durable on a majority if it is of the current term, else 0.

        An entry of an older term is committed only through a later entry of the current term. Counting its
        replicas is not safe (section 3.6.2, Figure 3.7).
        """
        state = self._state
        matches: dict[NodeName, int] = {peer: progress.match for peer, progress in self._peers.items()}
        matches[state.name] = state.log.stable
        index = Index(state.agreed(matches))
        return index if state.log.term_at(index) == state.term else _NOTHING

    def answered_round(self) -> int:
        """Return the latest round that a majority, including this node, has acknowledged."""
        rounds = {peer: progress.round for peer, progress in self._peers.items()}
        rounds[self._state.name] = self.round
        return self._state.agreed(rounds)
