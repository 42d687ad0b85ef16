# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants of the etcd log, which are checked after every step of every node.

The checker knows nothing about faults or etcd. Its properties are those of tests/log/raft that are not
specific to Raft, and they have the same names.
"""

from collections.abc import Sequence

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
)
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Event, Propose, ReadIndexRequest
from synod.log.protocol.interface import LogCore


class ViolationError(AssertionError):
    """A property does not hold; the text begins with its name."""


class SafetyChecker:
    """Watches all nodes of one world."""

    def __init__(self) -> None:
        self._applied: dict[NodeName, Index] = {}
        self._terms: dict[NodeName, Term] = {}
        self._stream: dict[Index, Committed] = {}
        self._states: dict[Index, bytes] = {}
        self._effective: dict[ReqId, Index] = {}
        self._open: set[ReqId] = set()
        self._never: set[ReqId] = set()
        self._floors: dict[tuple[NodeName, int], tuple[Index, Usec]] = {}
        self._leaders: dict[Term, NodeName] = {}
        self._confirmations: dict[Term, Usec] = {}
        """When the youngest request was made that the leader of a term has confirmed."""
        self._quiet: dict[Term, Usec] = {}
        """After when, by the word of the leader of a term, no earlier one was confirmed."""
        self._elected: dict[Term, Usec] = {}
        self._ended: dict[Term, Usec] = {}
        """By when a term had ended, by the word of a node that has found the log leaderless."""
        self.reads = 0
        self.installs = 0

    @property
    def committed(self) -> Index:
        """Newest entry that anybody has delivered."""
        return max(self._stream, default=Index(0))

    def forget(self, name: NodeName) -> None:
        """A node begins another life."""
        self._applied.pop(name, None)
        self._terms.pop(name, None)

    def state(self, index: Index, state: bytes) -> None:
        """Compare what a node has come to with the others."""
        if self._states.setdefault(index, state) != state:
            raise ViolationError(f"state machine safety: two states after {index}")

    def hear(self, name: NodeName, event: Event, now: Usec) -> None:
        """Note an event just before the node gets it."""
        match event:
            case ReadIndexRequest(token=token):
                self._floors[name, token] = self.committed, now
            case Propose(req=req):
                self._never.discard(req)
            case _:
                pass

    def see(self, name: NodeName, log: LogCore, effects: Sequence[Effect], now: Usec) -> None:
        """Check everything that the step may have broken."""
        if log.term < self._terms.get(name, 0):
            raise ViolationError(f"monotone term: {name} went from {self._terms[name]} to {log.term}")
        self._terms[name] = log.term
        for effect in effects:
            self._see_effect(name, log, effect, now)
        self._see_quiet()

    def _see_effect(self, name: NodeName, log: LogCore, effect: Effect, now: Usec) -> None:
        match effect:
            case Committed():
                self._see_entry(name, effect)
            case Install(index=index):
                self.installs += 1
                if index <= self._applied.get(name, 0):
                    raise ViolationError(f"order: {name} went back to {index}")
                self._applied[name] = index
            case RoleChanged(role=Role.LEADER, term=term, confirmed_at=confirmed_at):
                if self._leaders.setdefault(term, name) != name:
                    raise ViolationError(f"election safety: {self._leaders[term]} and {name} in {term}")
                assert confirmed_at <= now
                self._quiet[term], self._elected[term] = confirmed_at, now
            case ReadReady():
                self._see_read(name, log, effect, now)
            case ProposalRejected(req=req, definite=definite):
                if not definite:
                    self._open.add(req)
                elif req not in self._open:
                    self._never.add(req)
            case _:
                pass

    def _see_entry(self, name: NodeName, effect: Committed) -> None:
        before = self._applied.get(name, Index(0))
        if effect.index != before + 1:
            raise ViolationError(f"order: {name} delivered {effect.index} after {before}")
        self._applied[name] = effect.index
        if self._stream.setdefault(effect.index, effect) != effect:
            raise ViolationError(
                f"one order: {name} delivered {effect}, another {self._stream[effect.index]}"
            )
        if effect.duplicate:
            return
        if self._effective.setdefault(effect.req, effect.index) != effect.index:
            raise ViolationError(f"exactly once: {effect.req}")
        if effect.req in self._never:
            raise ViolationError(f"definite: {effect.req} was said not to be committed, then was")

    def _see_read(self, name: NodeName, log: LogCore, ready: ReadReady, now: Usec) -> None:
        token, index, term = ready.token, ready.index, log.term
        self.reads += 1
        floor, asked_at = self._floors.pop((name, token))
        if index < floor or log.commit_index < index:
            raise ViolationError(f"linearizable read: {name} got {index}, {floor} was committed")
        if ready.is_leaderless:  # its watch may have missed the last term
            term = max([term, *(one for one, at in self._elected.items() if at < asked_at)])
            if log.leader is None:
                self._ended.setdefault(term, now)
        elif log.role is not Role.LEADER:
            return
        elif self._ended.get(term, asked_at) < asked_at:
            raise ViolationError(f"quiet: term {term} was confirmed after the log was leaderless")
        self._confirmations[term] = max(asked_at, self._confirmations.get(term, asked_at))

    def _see_quiet(self) -> None:
        for term, asked_at in self._confirmations.items():
            late = [other for other, since in self._quiet.items() if other > term and since < asked_at]
            if late:
                raise ViolationError(
                    f"quiet: term {term} was confirmed for {asked_at}, "
                    f"term {late[0]} counts from {self._quiet[late[0]]}"
                )
