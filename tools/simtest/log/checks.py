# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants of the log, checked after every step of every node without knowledge of the faults.

Where an invariant appears in Figure 3 of the Raft paper, its violation uses the name given there.
"""

from collections.abc import Sequence
from typing import Final, Protocol

from simtest.core.violation import ViolationError
from simtest.log.disk import Disk
from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import (
    Committed,
    Effect,
    Install,
    ProposalRejected,
    ReadReady,
    Role,
    RoleChanged,
    Send,
    ViewChange,
)
from synod.log.protocol.entries import Entry, ReqId
from synod.log.protocol.events import Event, PeerOff, Propose, ReadIndexRequest, Receive
from synod.log.protocol.messages import AppendAccepted, PreVoteReply, VoteReply, VoteRequest
from synod.log.raft.machine import Raft

_DRIFT: Final = 100
"""The rates of two clocks differ by less than one part in this number."""


class CheckedNode(Protocol):
    """The view that the checker has of a node and its disk."""

    name: NodeName
    is_up: bool
    raft: Raft
    disk: Disk


class _Memory:
    """The checker's record of a node since that node's last start."""

    def __init__(self) -> None:
        self.log: list[Entry] = []
        self.commit = 0
        self.term = Term(0)
        self.pre_votes: set[tuple[NodeName, Term]] = set()
        self.emitted = 0
        self.off: NodeName | None = None
        """The peer that was proved to be off, unless it has sent a message since."""

        self.absent: dict[Term, NodeName] = {}
        """The value of ``off`` when each term began. With a slow disk, votes are requested much later."""

        self.electors: dict[Term, tuple[NodeName, ...]] = {}
        """The voters when each term began, kept for the same reason."""


class SafetyChecker:
    """Watches all nodes of one world."""

    def __init__(self, suspects: dict[NodeName, CheckedNode]) -> None:
        self._suspects = suspects
        self._memories: dict[NodeName, _Memory] = {}
        self._leaders: dict[Term, NodeName] = {}
        self._votes: dict[tuple[NodeName, Term], NodeName] = {}
        self._entries: dict[tuple[Index, Term], tuple[Entry, Term]] = {}
        self.committed: list[Entry] = []
        self._committed_in: list[Term] = []
        """The term in which each entry was committed, which may be later than the entry's own term."""

        self._digests: dict[Index, bytes] = {}
        self._stream: dict[Index, Committed | ViewChange] = {}
        self._effective: dict[ReqId, Index] = {}
        self._open: set[ReqId] = set()  # an attempt ended with its outcome unknown
        self._never: set[ReqId] = set()  # every attempt so far was definitely rejected
        self._floors: dict[tuple[NodeName, int], tuple[int, Usec]] = {}
        self._confirmations: dict[Term, Usec] = {}
        """Term -> the time of the latest read request that its leader has confirmed."""
        self._quiet: dict[Term, int] = {}
        """Term -> the time after which, according to its leader, no earlier leader was confirmed."""
        self._now = Usec(0)
        self._behind = 0
        """How far the clock of the node being checked is behind the world's clock."""

    def forget(self, name: NodeName) -> None:
        """Discard the record of a node that restarts."""
        self._memories.pop(name, None)

    def hear(self, suspect: CheckedNode, event: Event, now: Usec, local: Usec) -> None:
        """Record an event just before the node receives it; ``local`` is the time on the node's clock."""
        self._now, self._behind = now, now - local
        memory = self._memories.setdefault(suspect.name, _Memory())
        if isinstance(event, Receive) and event.peer == memory.off:
            memory.off = None
        match event:
            case PeerOff(peer=peer):
                # Two proofs may begin two terms in one step.
                memory.off = memory.absent[Term(max(suspect.raft.term, *memory.absent, 0) + 1)] = peer
            case Receive(peer=peer, message=PreVoteReply(granted=True, term=term)):
                memory.pre_votes.add((peer, term))
            case ReadIndexRequest(token=token):
                self._floors[suspect.name, token] = len(self.committed), now
            case Propose(req=req):
                self._never.discard(req)
            case _:
                pass

    def see(self, suspect: CheckedNode, effects: Sequence[Effect]) -> None:
        """Check everything that the step may have broken."""
        memory = self._memories.setdefault(suspect.name, _Memory())
        self._see_term(suspect, memory)
        self._see_log(suspect, memory)
        self._see_commit(suspect, memory)
        for effect in effects:
            self._see_effect(suspect, memory, effect)

    # The individual checks

    def _see_term(self, suspect: CheckedNode, memory: _Memory) -> None:
        term = suspect.raft.term
        if term < memory.term:
            raise ViolationError(f"monotone term: {suspect.name} went from {memory.term} to {term}")
        if term > memory.term:
            memory.electors[term] = suspect.raft.voters
            if memory.off is not None:
                memory.absent[term] = memory.off
        memory.absent = {one: peer for one, peer in memory.absent.items() if one <= term}
        memory.term = term

    def _see_log(self, suspect: CheckedNode, memory: _Memory) -> None:
        entries = self._log_of(suspect)
        same = min(len(entries), len(memory.log))
        while same and entries[same - 1] is not memory.log[same - 1]:
            same -= 1
        if same == len(entries) == len(memory.log):
            return
        for position in range(same, len(entries)):
            entry = entries[position]
            before = entries[position - 1].term if position else Term(0)
            known, known_before = self._entries.setdefault((entry.index, entry.term), (entry, before))
            if entry != known or before != known_before:
                raise ViolationError(
                    f"log matching: {suspect.name} holds {entry} after term {before}, "
                    f"another held {known} after term {known_before}"
                )
        if suspect.raft.role is Role.LEADER and same < len(memory.log):
            raise ViolationError(f"leader append-only: {suspect.name} removed entries from {same + 1}")
        memory.log = entries
        self._see_members(suspect, entries)

    def _log_of(self, suspect: CheckedNode) -> list[Entry]:
        """Return a node's whole log, with the compacted prefix restored from the committed entries."""
        log = suspect.raft._state.log
        if log.base_index > suspect.disk.base[0]:
            raise ViolationError(
                f"forgotten before durable: {suspect.name} up to {log.base_index}, "
                f"on disk a snapshot up to {suspect.disk.base[0]}"
            )
        gone = self.committed[: log.base_index]
        if len(gone) < log.base_index or (gone and gone[-1].term != log.base_term):
            raise ViolationError(
                f"state machine safety: the log of {suspect.name} begins after "
                f"{log.base_index} of term {log.base_term}, which was not committed"
            )
        return [*gone, *log.between(Index(1), log.last_index)]

    def _see_members(self, suspect: CheckedNode, entries: list[Entry]) -> None:
        """Compare the members in effect with the last entry that names them."""
        said = next((entry.configuration for entry in reversed(entries) if entry.configuration), None)
        if said is not None and said.members != suspect.raft.voters + suspect.raft.learners:
            raise ViolationError(
                f"members: {suspect.name} has voters {suspect.raft.voters} and learners "
                f"{suspect.raft.learners}, its log has {said}"
            )

    def compare(self, name: NodeName, index: Index, digest: bytes) -> None:
        """Check that all nodes have the same state digest after the entries up to ``index``."""
        if self._digests.setdefault(index, digest) != digest:
            raise ViolationError(f"one state: the state of {name} at {index} differs from other nodes")

    def _see_commit(self, suspect: CheckedNode, memory: _Memory) -> None:
        commit = suspect.raft.commit_index
        if commit < memory.commit:
            raise ViolationError(f"monotone commit: {suspect.name} went from {memory.commit} to {commit}")
        for position in range(memory.commit, commit):
            entry = memory.log[position]
            if position == len(self.committed):
                self._see_durable(suspect, entry)
                self.committed.append(entry)
                self._committed_in.append(suspect.raft.term)
            elif self.committed[position] != entry:
                raise ViolationError(
                    f"state machine safety: {suspect.name} committed {entry}, "
                    f"another {self.committed[position]}"
                )
        memory.commit = commit

    def _see_durable(self, suspect: CheckedNode, entry: Entry) -> None:
        voters = suspect.raft.voters
        holders = [
            name
            for name in voters
            if name in self._suspects and self._suspects[name].disk.holds(entry.index, entry.term)
        ]
        if len(holders) * 2 <= len(voters):
            raise ViolationError(
                f"durability: {suspect.name} committed {entry} of {voters}, on disk at {holders}"
            )

    def _see_effect(self, suspect: CheckedNode, memory: _Memory, effect: Effect) -> None:
        match effect:
            case RoleChanged(role=Role.LEADER, term=term, confirmed_at=confirmed_at):
                self._see_leader(suspect, memory, term)
                since = confirmed_at + self._behind
                self._quiet[term] = since + -(-(self._now - since) // _DRIFT)  # rounded up
                self._see_quiet()
            case Send(peer=peer, message=message):
                self._see_message(suspect, memory, peer, message)
            case Committed() | ViewChange() | Install():
                self._see_stream(suspect, memory, effect)
            case ReadReady(token=token, index=index):
                floor, asked_at = self._floors.pop((suspect.name, token))
                if suspect.raft.role is Role.LEADER:
                    self._see_confirmation(suspect.raft.term, asked_at)
                if index < floor or suspect.raft.commit_index < index:
                    raise ViolationError(
                        f"linearizable read: {suspect.name} got {index}, {floor} was committed"
                    )
            case ProposalRejected(req=req, definite=definite):
                if not definite:
                    self._open.add(req)
                elif req not in self._open and req not in self._effective:
                    self._never.add(req)
            case _:
                pass

    def _see_confirmation(self, term: Term, asked_at: Usec) -> None:
        self._confirmations[term] = max(asked_at, self._confirmations.get(term, asked_at))
        self._see_quiet()

    def _see_quiet(self) -> None:
        for term, asked_at in self._confirmations.items():
            late = [other for other, since in self._quiet.items() if other > term and since < asked_at]
            if late:
                raise ViolationError(
                    f"quiet: term {term} was confirmed for {asked_at}, "
                    f"term {late[0]} counts from {self._quiet[late[0]]}"
                )

    def _see_leader(self, suspect: CheckedNode, memory: _Memory, term: Term) -> None:
        if self._leaders.setdefault(term, suspect.name) != suspect.name:
            raise ViolationError(
                f"election safety: {self._leaders[term]} and {suspect.name} lead in term {term}"
            )
        voters = suspect.raft.voters
        elected_by = [
            name
            for name in voters
            if name in (suspect.name, memory.absent.get(term))
            or self._votes.get((name, term)) == suspect.name
        ]
        if len(elected_by) * 2 <= len(voters):
            raise ViolationError(
                f"election by a majority: {suspect.name} leads in term {term} by the votes of {elected_by}"
            )
        for entry, committed_in in zip(self.committed, self._committed_in, strict=True):
            if committed_in < term and memory.log[entry.index - 1 : entry.index] != [entry]:
                raise ViolationError(
                    f"leader completeness: {suspect.name} leads term {term} without {entry}"
                )

    def _see_message(self, suspect: CheckedNode, memory: _Memory, peer: NodeName, message: object) -> None:
        match message:
            case VoteReply(granted=True, term=term):
                self._see_vote(suspect, term, peer)
            case VoteRequest(term=term, transfer=transfer):
                self._see_vote(suspect, term, suspect.name)
                voters = memory.electors.get(term, suspect.raft.voters)  # the term began in this step
                willing = [
                    name
                    for name in voters
                    if name in (suspect.name, memory.absent.get(term)) or (name, term) in memory.pre_votes
                ]
                if not transfer and len(willing) * 2 <= len(voters):
                    raise ViolationError(
                        f"pre-vote: {suspect.name} began term {term}, with pre-votes only from {willing}"
                    )
            case AppendAccepted(match=match, term=term):
                if match > suspect.disk.last_index:
                    raise ViolationError(
                        f"acknowledged before durable: {suspect.name} up to {match}, "
                        f"on disk {suspect.disk.last_index}"
                    )
                if term > suspect.disk.hard_state.term:
                    raise ViolationError(f"answered in term {term} before it was durable: {suspect.name}")

    def _see_vote(self, suspect: CheckedNode, term: Term, candidate: NodeName) -> None:
        if self._votes.setdefault((suspect.name, term), candidate) != candidate:
            raise ViolationError(
                f"one vote per term: {suspect.name} in term {term} for "
                f"{self._votes[suspect.name, term]} and {candidate}"
            )
        hard = suspect.disk.hard_state
        if hard.term < term or (hard.term == term and hard.vote != candidate):
            raise ViolationError(f"voted before durable: {suspect.name} in term {term}, on disk {hard}")

    def _see_stream(
        self, suspect: CheckedNode, memory: _Memory, effect: Committed | ViewChange | Install
    ) -> None:
        if effect.index <= memory.emitted:
            raise ViolationError(f"order: {suspect.name} emitted {effect.index} after {memory.emitted}")
        memory.emitted = effect.index
        if isinstance(effect, Install):
            if effect.index > suspect.disk.base[0]:
                raise ViolationError(f"installed before durable: {suspect.name}, up to {effect.index}")
            return
        if self._stream.setdefault(effect.index, effect) != effect:
            raise ViolationError(
                f"one order: {suspect.name} emitted {effect}, another {self._stream[effect.index]}"
            )
        if isinstance(effect, ViewChange) or effect.duplicate:
            return
        if self._effective.setdefault(effect.req, effect.index) != effect.index:
            raise ViolationError(
                f"exactly once: {effect.req} at {self._effective[effect.req]} and {effect.index}"
            )
        if effect.req in self._never:
            raise ViolationError(f"definite: {effect.req} was committed after a definite rejection")
