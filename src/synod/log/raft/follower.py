# SPDX-License-Identifier: LGPL-2.1-or-later
"""The follower's side of log replication (dissertation, section 3.5 and chapter 5).

The follower tracks how far its log matches the current leader's log, and how far it is durable. It
acknowledges the lower of the two. It replies to a heartbeat immediately even while the disk is busy, so a
slow disk reduces throughput but causes no election. The log does not change while a leader's snapshot is
being written, so the disk and the memory keep the same entries afterwards.
"""

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import Role
from synod.log.protocol.entries import Entry
from synod.log.protocol.events import Learn
from synod.log.protocol.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRefused,
    InstallSnapshot,
    SnapshotReceived,
    StaleTerm,
)
from synod.log.protocol.snapshot import Snapshot
from synod.log.raft.compaction import Compaction
from synod.log.raft.election import Election
from synod.log.raft.snapshot_transfer import Incoming
from synod.log.raft.state import State


class Follower:
    """Tracks how far this node's log matches the leader's log."""

    def __init__(self, state: State, election: Election, archive: Compaction) -> None:
        self._state = state
        self._election = election
        self._archive = archive
        self._incoming = Incoming()
        self._term = Term(0)  # the term to which the following fields apply
        self._round = 0
        self._verified = Index(0)  # the log matches the leader's log up to this index
        self._acknowledged = Index(0)
        self._answered = 0  # the latest round that this node has acknowledged

    def receive(self, peer: NodeName, message: AppendEntries) -> None:
        """Handle an AppendEntries message."""
        state = self._state
        if not self._accept_leader(peer, message.term):
            return
        if message.quorum_age <= state.timing.election_max:
            state.contact = max(state.contact or Usec(0), Usec(state.now - message.quorum_age))
        state.horizon = max(state.horizon, message.commit)
        self._round = max(self._round, message.round)
        if not state.log.agrees(message.prev_index, message.prev_term):
            self._refuse(peer, message)
        elif state.is_installing:
            self._acknowledge(peer)
        elif self.merge(message.entries):
            self._verified = max(self._verified, Index(message.prev_index + len(message.entries)))
            state.commit_to(min(message.commit, self._verified))
            if self._has_news:
                self._acknowledge(peer)

    def receive_piece(self, peer: NodeName, message: InstallSnapshot) -> None:
        """Handle a chunk of a leader's snapshot."""
        state = self._state
        if not self._accept_leader(peer, message.term):
            return
        state.horizon = max(state.horizon, message.index)
        if message.index <= state.commit or state.log.term_at(message.index) == message.last_term:
            # The snapshot is not needed: its last entry matches, so all earlier entries match too.
            self._verified = max(self._verified, message.index)
            self._acknowledge(peer)
        elif not state.is_installing:
            arrived = self._incoming.add(peer, message)
            state.send(peer, SnapshotReceived(term=state.term, index=message.index, offset=arrived))
            snapshot = self._incoming.finish(message)
            if snapshot is not None:
                self._archive.take(snapshot)

    def learn(self, event: Learn) -> None:
        """Store and commit what a parent has committed.

        This is also safe on a voter. It first adopts the parent's term, and every leader of that term or a
        later term has these entries (section 3.6).
        """
        state, content = self._state, event.content
        if event.term > state.term:
            state.become_follower(event.term, None)
        if state.posture is Role.LEADER or state.is_installing or event.last_index <= state.commit:
            return
        state.horizon = max(state.horizon, event.commit)
        if not isinstance(content, Snapshot):
            new = tuple(entry for entry in content if entry.index > state.commit)
            last_term = state.log.term_at(state.commit) or 0
            if new[0].index == state.commit + 1 and new[0].term >= last_term and self.merge(new):
                state.commit_relayed(event.last_index)
        elif state.log.term_at(content.index) == content.term:
            state.commit_relayed(content.index)
        else:
            self._archive.take(content)

    def lost_stream(self) -> None:
        """Acknowledge the next message in any case, because the last acknowledgement may be lost."""
        self._answered = 0

    @property
    def _has_news(self) -> bool:
        """Whether an acknowledgement would report a new round or a higher index."""
        return self._round > self._answered or self._acknowledgeable > self._acknowledged

    def persisted(self) -> None:
        """Acknowledge the entries that have become durable."""
        state = self._state
        if (
            state.posture is Role.FOLLOWER
            and state.leader is not None
            and state.term == self._term
            and self._acknowledgeable > self._acknowledged
        ):
            self._acknowledge(state.leader)

    @property
    def _acknowledgeable(self) -> Index:
        """The index up to which the log matches and is durable. The base matches every leader's log."""
        log = self._state.log
        return min(max(self._verified, log.base_index), log.stable)

    def _accept_leader(self, peer: NodeName, term: Term) -> bool:
        state = self._state
        if term < state.term:
            state.send(peer, StaleTerm(term=state.term))
            return False
        if state.posture is Role.LEADER and term == state.term:
            return False  # two leaders in a term: the peer violates the protocol
        if term == state.term and state.leader not in (None, peer):
            return False
        state.become_follower(term, peer)
        self._election.heard_leader()
        if term != self._term:
            self._term, self._round, self._answered = term, 0, 0
            self._verified = self._acknowledged = Index(0)
        return True

    def merge(self, entries: tuple[Entry, ...]) -> bool:
        """Merge the leader's entries into the log. Return False if they conflict with a committed entry.

        Only a real conflict truncates the log. A delayed message that repeats earlier entries must not
        remove entries that were acknowledged since.
        """
        state = self._state
        conflict = state.log.first_conflict(entries)
        if conflict is not None:
            if conflict <= state.commit:
                return False  # committed entries never change: the peer violates the protocol
            state.truncate(conflict)
        for entry in entries:
            if entry.index > state.log.last_index:
                state.append(entry)
        return True

    def _acknowledge(self, peer: NodeName) -> None:
        state = self._state
        state.confirmed_at = state.now
        self._acknowledged, self._answered = self._acknowledgeable, self._round
        state.send(peer, AppendAccepted(term=state.term, round=self._round, match=self._acknowledged))

    def _refuse(self, peer: NodeName, message: AppendEntries) -> None:
        state = self._state
        state.confirmed_at = state.now
        limit = state.log.agreement_limit(message.prev_index, message.prev_term)
        state.send(
            peer,
            AppendRefused(
                term=state.term,
                round=self._round,
                prev_index=message.prev_index,
                hint_index=limit,
                hint_term=state.log.term_at(limit) or Term(0),
            ),
        )
