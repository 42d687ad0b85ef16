# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutations with known mistakes in implementing Raft. Most of them were found in released software.

Each mutation replaces one decision of the core, and lists properties. The checker must report a violation of
one of these properties.
"""

from collections.abc import Callable
from dataclasses import replace

import pytest

from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.delivery import Delivery
from synod.log.protocol.effects import Committed, ProposalRejected, Role
from synod.log.protocol.entries import Entry, Log
from synod.log.protocol.messages import AppendAccepted, AppendEntries, PreVoteReply, Reply, VoteReply
from synod.log.protocol.quorum import reached
from synod.log.protocol.read_index import Barrier, Readers
from synod.log.protocol.two_node import partner
from synod.log.raft.clients import Clients
from synod.log.raft.election import Election
from synod.log.raft.follower import Follower
from synod.log.raft.leader import Leadership
from synod.log.raft.machine import Raft
from synod.log.raft.replication import Replication
from synod.log.raft.state import State

Mutate = Callable[[pytest.MonkeyPatch], None]
MUTATIONS: dict[str, tuple[Mutate, tuple[str, ...]]] = {}
TWO_TRUTHS = ("log matching", "election safety", "leader completeness", "state machine safety", "durability")


def caught_by(*properties: str) -> Callable[[Mutate], Mutate]:
    """Register a mutation with the properties of which one must be seen broken."""

    def register(mutate: Mutate) -> Mutate:
        MUTATIONS[mutate.__name__] = mutate, properties
        return mutate

    return register


@caught_by("election by a majority")
def repeated_vote_counts_twice(patch: pytest.MonkeyPatch) -> None:
    count = Election.count_vote

    def careless(self: Election, peer: NodeName, reply: VoteReply) -> None:
        if reply.granted and self._votes.get(peer):
            others = [name for name in self._state.voters if name != self._state.name]
            peer = next((name for name in others if name not in self._votes), peer)
        count(self, peer, reply)

    patch.setattr(Election, "count_vote", careless)


@caught_by("quiet")
def vote_forgets_whom_it_confirmed(patch: pytest.MonkeyPatch) -> None:
    acknowledge = Follower._acknowledge

    def careless(self: Follower, peer: NodeName) -> None:
        before = self._state.confirmed_at
        acknowledge(self, peer)
        self._state.confirmed_at = before

    patch.setattr(Follower, "_acknowledge", careless)


@caught_by("leader completeness", "state machine safety")
def vote_for_a_shorter_log(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Log, "is_up_to_date", lambda self, last_term, last_index: True)


@caught_by("pre-vote")
def late_pre_vote_counts(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Election, peer: NodeName, reply: PreVoteReply) -> None:
        if self._state.posture is Role.PRE_CANDIDATE:
            self._votes[peer] = reply.granted

    patch.setattr(Election, "count_pre_vote", careless)


@caught_by("leader completeness", "state machine safety")
def entry_of_an_older_term_is_committed_by_counting(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Replication) -> Index:
        matches: dict[NodeName, int] = {peer: progress.match for peer, progress in self._peers.items()}
        matches[self._state.name] = self._state.log.stable
        return Index(reached(self._state.voters, matches))

    patch.setattr(Replication, "committable", careless)


@caught_by("durability")
def leader_counts_its_own_copy_before_it_is_durable(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Replication) -> Index:
        matches: dict[NodeName, int] = {peer: progress.match for peer, progress in self._peers.items()}
        matches[self._state.name] = self._state.log.last_index
        index = Index(reached(self._state.voters, matches))
        return index if self._state.log.term_at(index) == self._state.term else Index(0)

    patch.setattr(Replication, "committable", careless)


@caught_by("acknowledged before durable", "durability", "leader completeness", "state machine safety")
def overlapping_entries_truncate_without_a_conflict(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Follower, entries: tuple[Entry, ...]) -> bool:
        state = self._state
        if entries and entries[0].index <= state.log.last_index:
            state.log.truncate(entries[0].index)
            state.views.truncate(entries[0].index)
        for entry in entries:
            state.append(entry)
        return True

    patch.setattr(Follower, "merge", careless)


@caught_by("acknowledged before durable")
def entries_are_acknowledged_before_persisted(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Follower, peer: NodeName) -> None:
        term = self._state.term
        self._state.send(peer, AppendAccepted(term=term, round=self._round, match=self._verified))

    patch.setattr(Follower, "_acknowledge", careless)


@caught_by("voted before durable", "one vote per term")
def vote_leaves_before_it_is_durable(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.raft.state.State.is_vote_durable", True)


@caught_by("durability", "state machine safety", "leader completeness")
def acknowledgement_of_an_older_term_counts(patch: pytest.MonkeyPatch) -> None:
    receive = Raft._receive_reply

    def careless(self: Raft, peer: NodeName, message: Reply) -> None:
        if isinstance(message, AppendAccepted) and self._leading is not None:
            message = replace(message, term=self._state.term)
        receive(self, peer, message)

    patch.setattr(Raft, "_receive_reply", careless)


@caught_by("exactly once")
def repeated_request_takes_effect_again(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(EffectiveRequests, "take", lambda self, req: True)


@caught_by("exactly once", "one order")
def requests_are_forgotten_at_a_new_term(patch: pytest.MonkeyPatch) -> None:
    deliver = Delivery.deliver

    def careless(self: Delivery, entry: Entry) -> object:
        if entry.configuration is not None:
            self._requests = EffectiveRequests()
        return deliver(self, entry)

    patch.setattr(Delivery, "deliver", careless)


@caught_by("quiet", "linearizable read")
def leader_answers_reads_without_asking_a_majority(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Replication, "answered_round", lambda self: self.round)


@caught_by("linearizable read")
def new_leader_answers_reads_before_its_first_commit(patch: pytest.MonkeyPatch) -> None:
    begin = Leadership.__init__

    def careless(self: Leadership, state: object) -> None:
        begin(self, state)  # type: ignore[arg-type]
        self._first_index = Index(0)

    patch.setattr(Leadership, "__init__", careless)


@caught_by(*TWO_TRUTHS)
def pair_is_left_without_the_word_of_both(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.raft.state.voter_sets", lambda views: (views[-1].voters,))


@caught_by(*TWO_TRUTHS)
def node_that_has_just_booted_goes_on_alone(patch: pytest.MonkeyPatch) -> None:
    def careless(self: State) -> NodeName | None:
        return partner(self.name, self.views.open_after(self.commit))

    patch.setattr(State, "partner", property(careless))


@caught_by(*TWO_TRUTHS)
def pair_that_may_not_be_one_is_trusted(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.raft.state.partner", lambda name, views: partner(name, views[-1:]))


@caught_by(*TWO_TRUTHS)
def proof_outlives_the_next_word_of_who_was_off(patch: pytest.MonkeyPatch) -> None:
    receive, settle = Raft._take, State.commit_to

    def careless(self: Raft, event: object) -> None:
        absent = self._state.absent
        receive(self, event)  # type: ignore[arg-type]
        self._state.absent = self._state.absent or absent

    patch.setattr(Raft, "_take", careless)

    def forgetful(self: State, index: Index) -> None:
        absent = self.absent
        settle(self, index)
        self.absent = absent

    patch.setattr(State, "commit_to", forgetful)


@caught_by("pre-vote", *TWO_TRUTHS)
def proof_is_used_for_a_cluster_of_three(patch: pytest.MonkeyPatch) -> None:
    def careless(self: State) -> NodeName | None:
        others = [voter for voter in self.electors if voter != self.name]
        return others[0] if self._is_current and others else None

    patch.setattr(State, "partner", property(careless))


@caught_by("leader completeness", "state machine safety")
def node_without_a_vote_votes_for_anyone(patch: pytest.MonkeyPatch) -> None:
    elect = State.may_elect

    def careless(self: State, last_term: Term, last_index: Index) -> bool:
        return self.name not in self.electors or elect(self, last_term, last_index)

    patch.setattr(State, "may_elect", careless)


@caught_by("election by a majority")
def votes_of_an_older_term_count(patch: pytest.MonkeyPatch) -> None:
    count = Election.count_vote

    def careless(self: Election, peer: NodeName, reply: VoteReply) -> None:
        count(self, peer, replace(reply, term=self._state.term))

    patch.setattr(Election, "count_vote", careless)


@caught_by("election by a majority", *TWO_TRUTHS)
def half_of_the_voters_are_a_majority(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("synod.log.protocol.quorum.majority", lambda count: max(1, count // 2))


@caught_by(*TWO_TRUTHS)
def follower_commits_what_the_leader_has_not_verified(patch: pytest.MonkeyPatch) -> None:
    receive = Follower.receive

    def careless(self: Follower, peer: NodeName, message: AppendEntries) -> None:
        receive(self, peer, message)
        if message.term == self._state.term:
            self._state.commit_to(min(message.commit, self._state.log.last_index))

    patch.setattr(Follower, "receive", careless)


@caught_by(*TWO_TRUTHS)
def whole_log_is_acknowledged_not_what_was_verified(patch: pytest.MonkeyPatch) -> None:
    def careless(self: Follower, peer: NodeName) -> None:
        state = self._state
        state.confirmed_at = state.now
        state.send(peer, AppendAccepted(term=state.term, round=self._round, match=state.log.stable))

    patch.setattr(Follower, "_acknowledge", careless)


@caught_by("election by a majority", *TWO_TRUTHS)
def learner_counts_as_a_voter(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(State, "voter_sets", property(lambda self: (self.views.current.members,)))


@caught_by(*TWO_TRUTHS)
def members_change_while_another_change_is_open(patch: pytest.MonkeyPatch) -> None:
    change = Leadership.change

    def careless(self: Leadership, operation: object, node: NodeName) -> str | None:
        commit, self._state.commit = self._state.commit, self._state.log.last_index
        try:
            return change(self, operation, node)  # type: ignore[arg-type]
        finally:
            self._state.commit = commit

    patch.setattr(Leadership, "change", careless)


@caught_by("linearizable read")
def follower_answers_a_read_before_it_has_applied_enough(patch: pytest.MonkeyPatch) -> None:
    ready = Readers.ready
    patch.setattr(Readers, "ready", lambda self, commit: ready(self, Index(1 << 60)))


@caught_by("linearizable read", "quiet")
def heartbeat_from_before_the_question_confirms_a_read(patch: pytest.MonkeyPatch) -> None:
    begin = Barrier.__init__

    def careless(self: Barrier, **fields: object) -> None:
        begin(self, **{**fields, "round": int(str(fields["round"])) - 1})  # type: ignore[arg-type]

    patch.setattr(Barrier, "__init__", careless)


@caught_by("definite", "linearizability")
def proposal_lost_with_its_leader_is_said_to_have_failed(patch: pytest.MonkeyPatch) -> None:
    reject = Clients._reject
    patch.setattr(
        Clients, "_reject", lambda self, req, reason, *, definite: reject(self, req, reason, definite=True)
    )


@caught_by("one answer")
def proposal_is_rejected_after_it_was_committed(patch: pytest.MonkeyPatch) -> None:
    settle = Clients.settle

    def careless(self: Clients) -> None:
        settle(self)
        self._state.effects += [
            ProposalRejected(req=effect.req, reason="", definite=False)
            for effect in self._state.effects
            if isinstance(effect, Committed)
        ]

    patch.setattr(Clients, "settle", careless)


@caught_by("one state", "linearizability")
def node_that_starts_forgets_what_was_committed_before(patch: pytest.MonkeyPatch) -> None:
    start = Raft._start

    def careless(self: Raft) -> None:
        start(self)
        self._state.effects = [effect for effect in self._state.effects if not isinstance(effect, Committed)]

    patch.setattr(Raft, "_start", careless)
