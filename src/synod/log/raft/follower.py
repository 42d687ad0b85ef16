# SPDX-License-Identifier: LGPL-2.1-or-later
"""The receiving side of replication. Ongaro's dissertation, section 3.5 and chapter 5.

What was verified against the leader of a term and what is durable are two numbers; an acknowledgement never
exceeds either. A heartbeat is answered at once even while the disk is busy, so a slow disk costs throughput,
not leaders. While a snapshot is being written the log stays as it is, so that the disk and this node come to
the same conclusion about what the snapshot leaves of it.
"""

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import Role
from synod.log.protocol.entries import Entry
from synod.log.protocol.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRefused,
    InstallSnapshot,
    SnapshotReceived,
    StaleTerm,
)
from synod.log.raft.compaction import Compaction
from synod.log.raft.election import Election
from synod.log.raft.snapshot_transfer import Incoming
from synod.log.raft.state import State


class Follower:
    """How far this node's log agrees with the leader's."""

    def __init__(self, state: State, election: Election, archive: Compaction) -> None:
        self._state = state
        self._election = election
        self._archive = archive
        self._incoming = Incoming()
        self._term = Term(0)  # the term that the rest belongs to
        self._round = 0
        self._verified = Index(0)  # the log agrees with the leader's up to here
        self._acknowledged = Index(0)
        self._answered = 0  # the youngest round that an acknowledgement has named

    def receive(self, peer: NodeName, message: AppendEntries) -> None:
        """Digest a leader's message."""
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
        """Digest a piece of a leader's snapshot."""
        state = self._state
        if not self._accept_leader(peer, message.term):
            return
        state.horizon = max(state.horizon, message.index)
        if message.index <= state.commit or state.log.term_at(message.index) == message.last_term:
            # All of it is here: since the entry agrees, so does what comes before it.
            self._verified = max(self._verified, message.index)
            self._acknowledge(peer)
        elif not state.is_installing:
            arrived = self._incoming.add(peer, message)
            state.send(peer, SnapshotReceived(term=state.term, index=message.index, offset=arrived))
            snapshot = self._incoming.finish(message)
            if snapshot is not None:
                self._archive.take(snapshot)

    def lost_stream(self) -> None:
        """The leader may not have got what was acknowledged."""
        self._answered = 0

    @property
    def _has_news(self) -> bool:
        """Whether an acknowledgement would tell the leader anything."""
        return self._round > self._answered or self._acknowledgeable > self._acknowledged

    def persisted(self) -> None:
        """Acknowledge what has become durable."""
        state = self._state
        if (state.posture is Role.FOLLOWER and state.leader is not None and state.term == self._term
                and self._acknowledgeable > self._acknowledged):
            self._acknowledge(state.leader)

    @property
    def _acknowledgeable(self) -> Index:
        """How far the log agrees durably; where it begins late, it begins with what every leader holds."""
        log = self._state.log
        return min(max(self._verified, log.base_index), log.stable)

    def _accept_leader(self, peer: NodeName, term: Term) -> bool:
        state = self._state
        if term < state.term:
            state.send(peer, StaleTerm(term=state.term))
            return False
        if state.posture is Role.LEADER and term == state.term:
            return False  # two leaders in a term: the peer broke the protocol
        if term == state.term and state.leader not in (None, peer):
            return False
        state.become_follower(term, peer)
        self._election.heard_leader()
        if term != self._term:
            self._term, self._round, self._answered = term, 0, 0
            self._verified = self._acknowledged = Index(0)
        return True

    def merge(self, entries: tuple[Entry, ...]) -> bool:
        """Make the log agree with the leader's entries; return False if they contradict what is committed.

        Only a real disagreement truncates: a late message that repeats a part of the log must not take back
        what was acknowledged after it.
        """
        state = self._state
        conflict = state.log.first_conflict(entries)
        if conflict is not None:
            if conflict <= state.commit:
                return False  # what is committed never changes: the peer broke the protocol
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
        state.send(peer, AppendRefused(term=state.term, round=self._round, prev_index=message.prev_index,
                                       hint_index=limit, hint_term=state.log.term_at(limit) or Term(0)))
