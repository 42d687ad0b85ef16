# SPDX-License-Identifier: LGPL-2.1-or-later
"""The ordered log of one node when an etcd orders it: a state machine without I/O, as Raft's.

Laws

1. The order is that of etcd's revisions. A node delivers what it has read, and reads without a gap.
2. An entry takes effect once, by the replicated table of requests, however often it was written.
3. Nobody leads by its own opinion. What hangs on leading is asked of etcd each time, by a linearizable read.
4. What etcd did not answer may have been done. It is reported so, or asked in a way that may be repeated.

What the engine relies on, and why it is true here

- *Until when nobody takes over* (engine/fencing/lease.py). A node's lease counts from when it sent a request
  that the leader answered after a poll of etcd. The poll was sent after the request had come, and found the
  leader's key in place. etcd's operations are atomic and in one order that agrees with real time (etcd.io,
  "etcd API guarantees": strict serializability). So any successor's key was created after every request that
  the leader has answered for; RoleChanged.confirmed_at says how much later, see election.py.
- *A leader knows what was committed before.* It becomes leader when it reads its own key in the log order,
  after everything that was written before it.
- *Terms grow.* A term is the revision that created the leader's key.

No node votes. etcd's members do, wherever they run; a node that reaches a majority of them by any endpoint
may write and lead.
"""

from synod.base.ids import Index, NodeName, Term
from synod.base.machine import Entropy
from synod.base.usec import Usec
from synod.log.etcd.cache import DiskCache
from synod.log.etcd.compaction import Compaction
from synod.log.etcd.election import Election
from synod.log.etcd.keys import Keys
from synod.log.etcd.read_index import ReadIndex
from synod.log.etcd.reader import Reader
from synod.log.etcd.state import State
from synod.log.etcd.timing import VACANCY_USEC
from synod.log.etcd.writer import Writer
from synod.log.protocol.effects import (
    ChangeRejected,
    Effect,
    ProposalRejected,
    QuorumLost,
    QuorumRegained,
    ReadFailed,
    Role,
    RoleChanged,
    TransferRejected,
)
from synod.log.protocol.entries import Durable
from synod.log.protocol.events import (
    Answered,
    ChangeMembership,
    Compact,
    Event,
    PersistFailed,
    Propose,
    ReadIndexRequest,
    Several,
    SnapshotPersisted,
    Tick,
    TransferLeadership,
)
from synod.log.protocol.timing import Timing


class EtcdLog:
    """One node's log. Give it every event in order; carry out the effects in order."""

    voters: tuple[NodeName, ...] = ()
    learners: tuple[NodeName, ...] = ()
    electors: tuple[NodeName, ...] = ()
    partner: NodeName | None = None
    is_founded = True

    def __init__(
        self,
        *,
        name: NodeName,
        prefix: str,
        entropy: Entropy,
        timing: Timing | None = None,
        is_new: bool = False,
        durable: Durable | None = None,
    ) -> None:
        """Begin as ``name``; all keys of the log begin with ``prefix``.

        There must be some, unless this node founds the log now (``is_new``): an etcd without them is another
        one, or has lost its data. ``durable`` is what an earlier life of this node has read, empty if there
        was none; without it nothing is kept.
        """
        self._state = State(
            name=name, keys=Keys(prefix), entropy=entropy, timing=timing if timing is not None else Timing()
        )
        self._election = Election(self._state)
        self._cache = DiskCache(durable)
        self._reader = Reader(self._state, self._election, self._cache, may_be_empty=is_new)
        self._looks = ReadIndex(self._state, self._reader, self._election)
        self._writer = Writer(self._state, self._reader, self._election)
        self._archive = Compaction(self._state, self._reader, self._election, self._cache)
        self._is_started = False
        self._was_quorate = False
        self._seen = self._outward

    @property
    def timing(self) -> Timing:
        """How long this node waits for what."""
        return self._state.timing

    @property
    def is_reluctant(self) -> bool:
        """Whether this node lets the others campaign first."""
        return self._election.is_reluctant

    @is_reluctant.setter
    def is_reluctant(self, value: bool) -> None:
        self._election.is_reluctant = value

    @property
    def role(self) -> Role:
        """Role now: leader or follower."""
        return Role.LEADER if self._election.is_leading else Role.FOLLOWER

    @property
    def term(self) -> Term:
        """Of the newest leader."""
        return self._election.term

    @property
    def leader(self) -> NodeName | None:
        """Who leads, as far as read here."""
        return self._election.leader

    @property
    def vacancy(self) -> Usec:
        """How long etcd may take to notice that a leader is lost."""
        return VACANCY_USEC

    @property
    def commit_index(self) -> Index:
        """Everything up to here was emitted."""
        return self._cache.index

    @property
    def last_index(self) -> Index:
        """The same: a node holds nothing that is not committed."""
        return self._cache.index

    @property
    def quorate(self) -> bool:
        """Whether etcd has answered within ``election_max``, which it does only with a majority."""
        return self._looks.is_quorate and not self._state.damage

    def match_index(self, peer: NodeName) -> Index | None:
        """Return the end of the log: etcd has it at hand for all, and nobody leads who has not read it."""
        return self._cache.index

    @property
    def deadline(self) -> Usec | None:
        """Earliest time at which step() wants a Tick, or None for never."""
        if not self._is_started:
            return Usec(0)
        if self._state.damage:
            return None
        parts = (self._election, self._reader, self._looks, self._archive)
        return min((part.deadline for part in parts if part.deadline is not None), default=None)

    # Events

    def step(self, event: Event, now: Usec) -> tuple[Effect, ...]:
        """Digest one event at time ``now``, which never decreases."""
        state = self._state
        state.now = max(state.now, now)
        if not self._is_started:
            self._is_started = True
            self._reader.begin()
        was_damaged = bool(state.damage)
        for one in event.events if isinstance(event, Several) else (event,):
            if state.damage:
                self._refuse(one)
            else:
                self._digest(one)
        if not was_damaged:
            self._settle()
        unsaved = self._cache.take_unsaved()
        if unsaved is not None:
            state.effects.append(unsaved)
        effects, state.effects = tuple(state.effects), []
        return effects

    def _digest(self, event: Event) -> None:
        match event:
            case Tick():
                for part in (self._election, self._reader, self._looks, self._archive):
                    part.tick()
            case Answered():
                self._state.answered(event)
            case Propose():
                self._writer.propose(event, quorate=self.quorate)
            case ReadIndexRequest(token=token):
                self._looks.ask(token)
            case Compact():
                self._archive.compact(event)
            case TransferLeadership(to=to):
                self._election.transfer(to)
            case ChangeMembership():
                self._refuse(event)
            case SnapshotPersisted() | PersistFailed():
                self._cache.hear(event)
            case _:
                pass  # what nodes say to each other when they keep the log themselves

    def _refuse(self, event: Event) -> None:
        """Answer whoever waits for an answer."""
        effects, reason = (
            self._state.effects,
            self._state.damage or "the log is kept in etcd, so the nodes do not vote",
        )
        match event:
            case Propose(req=req):
                effects.append(ProposalRejected(req=req, reason=reason, definite=True))
            case ReadIndexRequest(token=token):
                effects.append(ReadFailed(token=token))
            case ChangeMembership(operation=operation, node=node):
                effects.append(ChangeRejected(operation=operation, node=node, reason=reason))
            case TransferLeadership(to=to):
                effects.append(TransferRejected(to=to, reason=reason))
            case _:
                pass

    # Conclusions

    @property
    def _outward(self) -> tuple[Role, Term, NodeName | None]:
        return self.role, self.term, self.leader

    def _settle(self) -> None:
        """Tell what changed as seen from outside, and answer those whose time has come."""
        state = self._state
        if state.damage:
            self._election.resign()
        self._writer.settle()
        if self._outward != self._seen:
            self._seen = self._outward
            state.effects.append(
                RoleChanged(
                    role=self.role,
                    term=self.term,
                    leader=self.leader,
                    confirmed_at=self._election.confirmed_at,
                )
            )
        self._looks.settle()
        if self.quorate is not self._was_quorate:
            self._was_quorate = self.quorate
            state.effects.append(QuorumRegained() if self.quorate else QuorumLost())
