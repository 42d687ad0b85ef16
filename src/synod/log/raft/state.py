# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state that all parts of Raft share: term, vote, role, entries, and outgoing messages.

``send`` is the only place that enforces "persist before sending" (dissertation, section 3.8): a message is
withheld until the term and vote under which it was created are durable. The code that builds an
acknowledgement limits it to durable entries, with ``log.stable``.
"""

from collections import deque
from collections.abc import Mapping
from typing import Final

from synod.base.ids import Index, NodeName, Term
from synod.base.machine import Entropy
from synod.base.usec import Usec
from synod.log.protocol.delivery import Delivery
from synod.log.protocol.effects import Effect, Install, Persist, Role, Send
from synod.log.protocol.entries import Durable, Entry, HardState, Log
from synod.log.protocol.membership import Configuration, Views
from synod.log.protocol.messages import Forward, Message
from synod.log.protocol.quorum import Outcome, reached, tally
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.timing import Timing
from synod.log.protocol.two_node import partner, voter_sets

_WITHHELD_MAX: Final = 1024
"""The most messages withheld for the disk: minutes of heartbeats. Beyond that, the oldest is dropped."""


class State:
    """The mutable state of a log. All parts read it, and change it through a method if there is one."""

    def __init__(
        self, *, name: NodeName, timing: Timing, entropy: Entropy, durable: Durable, initial: Configuration
    ) -> None:
        """Start from ``durable``. ``initial`` is the configuration before the first entry."""
        hard_state, snapshot = durable.hard_state, durable.snapshot
        self.name = name
        self.timing = timing
        self.entropy = entropy
        if snapshot is None:
            self.log, self.views = Log(durable.entries), Views(initial, Index(0))
        else:
            self.log = Log(durable.entries, base_index=snapshot.index, base_term=snapshot.term)
            self.views = Views(snapshot.configuration, snapshot.index)
        for entry in durable.entries:
            self._note_configuration(entry)
        self.term: Term = hard_state.term
        self.vote: NodeName | None = hard_state.vote
        self.commit: Index = self.log.base_index
        self.horizon: Index = hard_state.horizon
        self.posture = Role.FOLLOWER
        """The role, with FOLLOWER for a learner too. Being a learner follows from the configuration."""

        self.leader: NodeName | None = None
        self.avoids_leading = False
        """Whether this node lets the others campaign first, so that it leads only if no other node can."""

        self.contact: Usec | None = None
        """When a majority last responded to a leader, as far as known; None if too long ago, or never."""

        self.confirmed_at = Usec(0)
        """When this node last replied to a leader or was the leader; at least the time of its start."""

        self.absent: NodeName | None = None
        """The voter that was proved to be off and has sent nothing since; see protocol/two_node.py."""

        self.snapshot = snapshot
        """The newest durable snapshot, which covers all compacted entries."""

        self.is_installing = False
        """Whether a leader's snapshot is being written. The log does not change until it is durable."""

        self._is_current = False
        self._inherited = self.log.last_index
        """Entries up to this index may have been committed without this run of the node taking part."""
        self.now = Usec(0)
        self.effects: list[Effect] = []
        self._delivery = Delivery(snapshot)
        self._unsaved_snapshot: Snapshot | None = None
        self._written = hard_state
        self._seq = 0
        self._durable_seq = 0
        self._barrier = 0  # the Persist that carries the current term and vote
        self._withheld: deque[tuple[int, Send]] = deque()

    @property
    def role(self) -> Role:
        """The role as reported to the host."""
        if self.posture is Role.FOLLOWER and not self.may_campaign:
            return Role.LEARNER
        return self.posture

    @property
    def voters(self) -> tuple[NodeName, ...]:
        """Voters of the configuration in effect."""
        return self.views.current.voters

    @property
    def is_voter(self) -> bool:
        """Whether this node votes in the configuration in effect."""
        return self.name in self.voters

    @property
    def may_campaign(self) -> bool:
        """Whether this node is a voter, or was a voter and its removal is not known to be committed.

        In the second case it may be the only node whose log is complete enough to win (section 4.2.2). It
        then needs the votes of the others, and its own vote does not count. A voter of a previous pair may
        also campaign while that pair must still agree (protocol/two_node.py).
        """
        if self.views.changed_at <= self.commit:  # the usual case, and each step of a child asks for it
            return self.name in self.views.current.voters
        is_known = self.is_voter or self.name in self.views.at(self.commit).voters
        return is_known or self.name in self.electors

    @property
    def lacks_committed_entries(self) -> bool:
        """Whether the cluster is known to have committed more than this log holds."""
        return self.is_installing or self.horizon > self.log.last_index

    # Agreement

    @property
    def voter_sets(self) -> tuple[tuple[NodeName, ...], ...]:
        """The sets of voters that must each agree: a single set, except while a pair is being changed."""
        return voter_sets(self.views.open_after(self.commit))

    @property
    def electors(self) -> tuple[NodeName, ...]:
        """The nodes whose votes may count, sorted by name."""
        sets = self.voter_sets
        return sets[0] if len(sets) == 1 else tuple(sorted({voter for voters in sets for voter in voters}))

    @property
    def partner(self) -> NodeName | None:
        """The voter without which this node may continue once it is proved to be off, or None."""
        if not self._is_current or self.is_installing:
            return None
        return partner(self.name, self.views.open_after(self.commit))

    def agreed(self, values: Mapping[NodeName, int]) -> int:
        """Return the highest value that a majority of every voter set has reached."""
        if self.absent is not None and self.absent == self.partner:
            values = {**values, self.absent: values[self.name]}
        return min(reached(voters, values) for voters in self.voter_sets)

    def is_elected(self, votes: Mapping[NodeName, bool]) -> bool:
        """Whether these votes are a majority of every voter set."""
        if self.absent is not None and self.absent == self.partner:
            votes = {**votes, self.absent: votes.get(self.name, False)}
        return all(tally(voters, votes) is Outcome.WON for voters in self.voter_sets)

    def may_elect(self, last_term: Term, last_index: Index) -> bool:
        """Whether a candidate with this last term and index is up to date enough for this node's vote.

        An elector compares its whole log (section 3.6.1). A former elector is asked only by nodes that do
        not know of the change yet, and compares only its committed entries: it may have led after its own
        demotion, and have entries that no other node needs.

        So a node with an empty log votes for any candidate. Otherwise a leader and a newly promoted voter
        could not continue after a crash.
        """
        if self.name in self.electors:
            return self.log.is_up_to_date(last_term, last_index)
        return (last_term, last_index) >= (self.log.term_at(self.commit), self.commit)

    # Term and role

    def become_follower(self, term: Term, leader: NodeName | None) -> None:
        """Become a follower. A newer term resets the vote."""
        assert term >= self.term
        if self.posture is Role.LEADER:
            self.confirmed_at = self.now
        if term > self.term:
            self.term, self.vote = term, None
        self.posture, self.leader = Role.FOLLOWER, leader

    # Entries

    def append(self, entry: Entry) -> None:
        """Append an entry. A configuration takes effect immediately."""
        self.log.append(entry)
        self._note_configuration(entry)

    def truncate(self, index: Index) -> None:
        """Remove the uncommitted entries from ``index`` on, and revert their configurations."""
        assert index > self.commit
        self.log.truncate(index)
        self.views.truncate(index)

    def commit_to(self, index: Index) -> None:
        """Commit and deliver the entries up to ``index``, as far as this log has them."""
        for entry in self.log.between(Index(self.commit + 1), index):
            self.commit = entry.index
            effect = self._delivery.deliver(entry)
            if effect is not None:
                self.effects.append(effect)
        self.horizon = max(self.horizon, self.commit)
        is_of_this_term = self.leader is not None and self.log.term_at(self.commit) == self.term
        if is_of_this_term and self.commit > self._inherited:
            self._is_current = True
        if self.absent is not None and self.absent not in self.electors:
            self.absent = None  # the proof has been used; continuing alone again needs a newer proof

    def note_same_boot(self) -> None:
        """Record that an earlier process has met condition 2 of protocol/two_node.py in this boot."""
        self._is_current = True

    def commit_relayed(self, index: Index) -> None:
        """Commit a parent's entries up to ``index``. A parent may lag, so this node may not be current."""
        self._inherited = max(self._inherited, index)
        self.commit_to(index)

    def install(self, snapshot: Snapshot) -> None:
        """Replace the log and the host's state with a leader's snapshot, which is durable."""
        self.is_installing = False
        self.log.restart(snapshot.index, snapshot.term)
        self.views = Views(snapshot.configuration, snapshot.index)
        self._delivery = Delivery(snapshot)
        self.effects.append(Install(index=snapshot.index, term=snapshot.term, state=snapshot.state))
        self.commit = self._inherited = snapshot.index
        self.commit_to(snapshot.index)

    def forget(self, index: Index, tail_bytes: int) -> None:
        """Drop the entries that a durable snapshot covers, except for the last ``tail_bytes``."""
        self.log.forget(index, tail_bytes)
        self.views.forget(index)

    def _note_configuration(self, entry: Entry) -> None:
        if entry.configuration is not None:
            self.views.append(entry.index, entry.configuration)

    # Persisting before sending

    @property
    def is_vote_durable(self) -> bool:
        """Whether the current term and vote are durable."""
        return not self._is_vote_unsaved and self._durable_seq >= self._barrier

    @property
    def _is_vote_unsaved(self) -> bool:
        return (self.term, self.vote) != (self._written.term, self._written.vote)

    @property
    def _is_end_of_pair_unsaved(self) -> bool:
        """Whether a restart from the written commit index would need the votes of an outdated pair."""
        return voter_sets(self.views.open_after(self._written.commit)) != self.voter_sets

    @property
    def _is_commit_of_pair_unsaved(self) -> bool:
        """Whether the next process might not learn the commit index, because the partner may be gone."""
        return self._written.commit < self.commit and self.partner is not None

    def send(self, peer: NodeName, message: Message, *, can_wait: bool = False) -> None:
        """Send a message now, or as soon as the current term and vote are durable."""
        effect = Send(peer=peer, message=message, can_wait=can_wait)
        if self.is_vote_durable:
            self.effects.append(effect)
        else:
            if len(self._withheld) == _WITHHELD_MAX:  # keep the proposals, because they are sent only once
                kinds = enumerate(type(one.message) for _, one in self._withheld)
                del self._withheld[next((at for at, kind in kinds if kind is not Forward), 0)]
            self._withheld.append((self._seq + 1 if self._is_vote_unsaved else self._barrier, effect))

    def forward(self, leader: NodeName, message: Forward) -> None:
        """Send a proposal. It promises nothing, so a node whose disk has begun to hang can report that.

        A run that has yet to follow a leader waits for its disk, so that it does not register in vain.
        """
        if self._is_current:
            self.effects.append(Send(peer=leader, message=message))
        else:
            self.send(leader, message)

    def save(self, snapshot: Snapshot) -> None:
        """Schedule a snapshot to be written, replacing the previous snapshot."""
        self._unsaved_snapshot = snapshot

    def flush(self) -> None:
        """Emit a Persist for the unsaved changes, before the other effects so that the disk starts first.

        The commit index and the horizon are included, because the horizon must be durable no later than the
        entries that came with it. They cause a write of their own only when a change away from a pair is
        committed, and after each commit of a pair.
        """
        is_vote_unsaved = self._is_vote_unsaved
        if not (
            is_vote_unsaved
            or self.log.has_unsaved
            or self._unsaved_snapshot is not None
            or self._is_end_of_pair_unsaved
            or self._is_commit_of_pair_unsaved
        ):
            return
        self._seq += 1
        if is_vote_unsaved:
            self._barrier = self._seq
        hard_state = HardState(term=self.term, vote=self.vote, commit=self.commit, horizon=self.horizon)
        cut, entries = self.log.take_unsaved(self._seq)
        self.effects.insert(
            0,
            Persist(
                seq=self._seq,
                truncate_from=cut,
                entries=entries,
                hard_state=hard_state if hard_state != self._written else None,
                snapshot=self._unsaved_snapshot,
            ),
        )
        self._written, self._unsaved_snapshot = hard_state, None

    def persisted(self, seq: int) -> None:
        """Record that the writes up to ``seq`` are durable, and release the messages that waited."""
        assert seq <= self._seq
        self._durable_seq = max(self._durable_seq, seq)
        self.log.saved(seq)
        while self._withheld and self._withheld[0][0] <= self._durable_seq:
            self.effects.append(self._withheld.popleft()[1])

    def mute(self) -> None:
        """Drop the withheld messages, because their write will never be durable."""
        self._withheld.clear()
