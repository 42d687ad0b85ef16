# SPDX-License-Identifier: LGPL-2.1-or-later
"""Leader election: timeouts, pre-votes and votes (dissertation, sections 3.4, 3.6.1, 4.2.3 and 9.6).

When its election timer expires, a voter first requests pre-votes, and begins a new term only if it could
win. So a node that cannot win never disrupts a working leader. A node that has a live leader grants neither
a pre-vote nor a vote, except for a leadership transfer.
"""

from typing import Final

from synod.base.ids import NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.effects import Role
from synod.log.protocol.messages import PreVoteReply, PreVoteRequest, VoteReply, VoteRequest
from synod.log.raft.state import State

_HASTY_TRIES: Final = 10
"""The number of fast pre-votes after a stream reset: about 1 s in all, for peers that notice it later."""


class Election:
    """The election timer of a node that does not lead, and the votes of its current campaign."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._votes: dict[NodeName, bool] = {}
        self._confirmed_at = Usec(0)
        self._heard: Usec | None = None  # time of the leader's last message; None after a stream loss
        self._hasty_tries = 0
        self.deadline = Usec(0)

    @property
    def has_live_leader(self) -> bool:
        """Whether this node leads, or had a message from its leader within ``election_min``."""
        state = self._state
        if state.posture is Role.LEADER:
            return True
        return (
            state.leader is not None
            and self._heard is not None
            and state.now - self._heard < state.timing.election_min
        )

    @property
    def is_won(self) -> bool:
        """Whether the current campaign is won. This node's own vote counts once it is durable."""
        state = self._state
        votes = dict(self._votes)
        if state.posture is Role.PRE_CANDIDATE or state.is_vote_durable:
            votes[state.name] = True
        return state.is_elected(votes)

    @property
    def confirmed_at(self) -> Usec:
        """The latest time at which any node that voted for this node can have confirmed another leader.

        No majority confirmed an earlier leader after that time: every majority shares a member with this
        node's voters, and a node that has voted no longer confirms leaders of earlier terms.
        """
        return max(self._confirmed_at, self._state.confirmed_at)

    # Timer

    def arm(self) -> None:
        """Set the timer to a randomised election timeout."""
        timing = self._state.timing
        self._arm_between(timing.election_min, timing.election_max)

    def arm_hasty(self) -> None:
        """Set the timer to the short randomised delay that follows a stream reset."""
        timing = self._state.timing
        self._arm_between(timing.stream_loss_min, timing.stream_loss_max)

    def _arm_between(self, low: Usec, high: Usec) -> None:
        if self._state.avoids_leading:
            low, high = high, Usec(2 * high - low)
        self.deadline = Usec(self._state.now + low + self._state.entropy.below(high - low))

    def heard_leader(self) -> None:
        """Record a message from the leader of this term, and reset the timer."""
        self._heard = self._state.now
        self._hasty_tries = 0
        self.arm()

    def lost_stream(self) -> None:
        """Treat the leader as lost until its next message: its stream was reset, or has stalled.

        A campaign follows soon. If the leader is alive, the other voters refuse their pre-votes.
        """
        self._heard = None
        self._hasty_tries = _HASTY_TRIES
        self.arm_hasty()

    def timed_out(self) -> None:
        """Request pre-votes, or campaign immediately if this node is the only voter."""
        state = self._state
        if self._hasty_tries > 0:
            self._hasty_tries -= 1
            self.arm_hasty()
        else:
            self.arm()
        if not state.may_campaign or state.lacks_committed_entries:
            state.become_follower(state.term, None)
        elif state.electors == (state.name,):
            self.campaign()
        else:
            self._ask_first()

    # Candidate

    def _ask_first(self) -> None:
        state = self._state
        state.posture, state.leader = Role.PRE_CANDIDATE, None
        self._votes.clear()
        for peer in state.electors:
            if peer != state.name:
                state.send(
                    peer,
                    PreVoteRequest(
                        term=Term(state.term + 1),
                        last_index=state.log.last_index,
                        last_term=state.log.last_term,
                    ),
                )

    def campaign(self, *, transfer: bool = False) -> None:
        """Begin a new term, vote for this node, and request the votes of the others."""
        state = self._state
        state.term, state.vote = Term(state.term + 1), state.name
        state.posture, state.leader = Role.CANDIDATE, None
        self._votes.clear()
        self._confirmed_at = Usec(0)
        self.arm()
        for peer in state.electors:
            if peer != state.name:
                state.send(
                    peer,
                    VoteRequest(
                        term=state.term,
                        last_index=state.log.last_index,
                        last_term=state.log.last_term,
                        transfer=transfer,
                    ),
                )

    def go_on_alone(self, absent: NodeName) -> None:
        """Begin a term whose first entry makes the partner a learner; see protocol/two_node.py."""
        state = self._state
        state.absent = absent
        if state.posture is Role.LEADER:
            state.become_follower(state.term, None)
        self.campaign()

    def count_pre_vote(self, peer: NodeName, reply: PreVoteReply) -> None:
        """Count a reply to the current pre-vote. Replies about other terms are ignored."""
        state = self._state
        asked = Term(state.term + 1)
        if state.posture is Role.PRE_CANDIDATE and reply.term == (asked if reply.granted else state.term):
            self._votes[peer] = reply.granted

    def count_vote(self, peer: NodeName, reply: VoteReply) -> None:
        """Count a vote of this term. A repeated reply counts only once."""
        if self._state.posture is Role.CANDIDATE and reply.term == self._state.term:
            self._votes[peer] = reply.granted
            if reply.granted:
                self._confirmed_at = max(self._confirmed_at, Usec(self._state.now - reply.quiet))
            elif self._hasty_tries > 0:
                # Split vote: retry soon, because the leader is lost and leases are expiring.
                self.arm_hasty()

    # Voter

    def answer_pre_vote(self, peer: NodeName, request: PreVoteRequest) -> None:
        """Reply whether this node would vote for ``peer``. The reply is not binding."""
        state = self._state
        granted = (
            request.term > state.term
            and not self.has_live_leader
            and state.may_elect(request.last_term, request.last_index)
        )
        state.send(peer, PreVoteReply(term=request.term if granted else state.term, granted=granted))

    def answer_vote(self, peer: NodeName, request: VoteRequest) -> None:
        """Vote at most once per term, and only for a candidate whose log is at least as up to date."""
        state = self._state
        if request.term >= state.term and self.has_live_leader and not request.transfer:
            return  # do not even adopt the newer term: the sender may have been removed
        if request.term > state.term:
            state.become_follower(request.term, None)
        granted = (
            request.term == state.term
            and state.vote in (None, peer)
            and state.may_elect(request.last_term, request.last_index)
        )
        if granted:
            state.vote = peer
            state.become_follower(state.term, state.leader)
            self.arm()
        state.send(
            peer, VoteReply(term=state.term, granted=granted, quiet=Usec(state.now - state.confirmed_at))
        )
