# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's duties: heartbeats, commits, membership changes, transfers and read barriers.

A leader steps down if no majority has responded for an election timeout (check-quorum; dissertation, section
6.2). Its clients then notice the failure, and its followers are free to elect another leader. Membership
changes follow chapter 4, and leadership transfer follows section 3.10.
"""

from synod.base.ids import Index, NodeName
from synod.base.usec import Usec
from synod.log.protocol.effects import Effect, TransferRejected
from synod.log.protocol.entries import Entry, ReqId
from synod.log.protocol.membership import Configuration, Operation
from synod.log.protocol.messages import AppendAccepted, AppendRefused, SnapshotReceived, TimeoutNow
from synod.log.protocol.read_index import Barrier, Barriers
from synod.log.protocol.timing import UNCOMMITTED_BYTES_MAX, UNCOMMITTED_ENTRIES_MAX
from synod.log.raft.replication import Replication
from synod.log.raft.state import State


class Leadership:
    """The leader's state for one term; discarded when the term ends."""

    def __init__(self, state: State) -> None:
        """Become the leader: a majority has just voted for this node."""
        self._state = state
        self.replication = Replication(state)
        self._barriers = Barriers()
        self._round_sent: dict[int, Usec] = {}
        self._heartbeat_due = state.now
        self._excused_until = state.now
        self._transfer: tuple[NodeName, Usec] | None = None  # (target, deadline)
        self._is_transfer_sent = False
        self._departure: int | None = None  # first round that announces this node's committed demotion
        self._open_bytes = sum(
            len(entry.payload) for entry in state.log.between(Index(state.commit + 1), state.log.last_index)
        )
        state.leader = state.name
        state.contact = state.now
        self._first_index = Index(state.log.last_index + 1)
        self._append(configuration=self._first_view)  # commits the entries of older terms (section 3.6.2)
        self.heartbeat()

    @property
    def _first_view(self) -> Configuration:
        """The configuration for the term's first entry.

        It is unchanged, unless the partner is known to be off. This node then becomes the only voter.
        """
        state = self._state
        view = state.views.current
        if state.absent is None or state.absent != state.partner:
            return view
        others = [member for member in view.members if member != state.name]
        return Configuration.of(voters=[state.name], learners=others)

    # Time

    @property
    def deadline(self) -> Usec:
        """The time at which tick() must be called."""
        deadline = min(self._heartbeat_due, self._quorum_due)
        return min(deadline, self._transfer[1]) if self._transfer is not None else deadline

    @property
    def _quorum_due(self) -> Usec:
        state = self._state
        assert state.contact is not None
        return max(Usec(state.contact + state.timing.election_min), self._excused_until)

    def excuse(self) -> None:
        """Postpone check-quorum by a heartbeat interval after a stall or an outage, to read replies."""
        self._excused_until = Usec(self._state.now + self._state.timing.heartbeat)

    @property
    def has_lost_quorum(self) -> bool:
        """Whether no majority has acknowledged a round that was sent within ``election_min``."""
        return self._state.now >= self._quorum_due

    def tick(self) -> list[Effect]:
        """Send a heartbeat if it is due, and abort a transfer that has timed out."""
        if self._state.now >= self._heartbeat_due:
            self.heartbeat()
        if self._transfer is not None and self._state.now >= self._transfer[1]:
            to, self._transfer = self._transfer[0], None
            return [TransferRejected(to=to, reason=f"'{to}' did not take over in time")]
        return []

    def heartbeat(self) -> None:
        """Begin a heartbeat round."""
        state = self._state
        self._heartbeat_due = Usec(state.now + state.timing.heartbeat)
        self.replication.heartbeat()
        self._round_sent[self.replication.round] = state.now

    # Replies

    def accepted(self, peer: NodeName, message: AppendAccepted) -> None:
        """Handle a peer's acknowledgement."""
        if self.replication.progress(peer) is None:
            return
        self.replication.accepted(peer, message)
        self._offer_transfer()

    def refused(self, peer: NodeName, message: AppendRefused) -> None:
        """Handle a peer's refusal of an AppendEntries."""
        if self.replication.progress(peer) is not None:
            self.replication.refused(peer, message)

    def snapshot_received(self, peer: NodeName, message: SnapshotReceived) -> None:
        """Handle a peer's acknowledgement of snapshot chunks."""
        if self.replication.progress(peer) is not None:
            self.replication.snapshot_received(peer, message)

    def advance(self) -> list[Barrier]:
        """Commit the entries that a majority has stored, and return the read barriers that have passed."""
        state = self._state
        index = self.replication.committable()
        if index > state.commit:
            newly = state.log.between(Index(state.commit + 1), index)
            self._open_bytes -= sum(len(entry.payload) for entry in newly)
            state.commit_to(index)
        answered = self.replication.answered_round()
        sent = self._round_sent.get(answered)
        if sent is not None:
            state.contact = max(state.contact or sent, sent)
        for number in [number for number in self._round_sent if number < answered]:
            del self._round_sent[number]
        return self._barriers.passed(answered) if state.commit >= self._first_index else []

    def is_removal_known(self) -> bool:
        """Return whether this node's removal or demotion is committed, and a majority knows that.

        A node that does not know may still need this node's vote, which may no longer be available.
        """
        state = self._state
        if state.is_voter or state.views.changed_at > state.commit:
            return False
        if self._departure is None:
            self.heartbeat()
            self._departure = self.replication.round
        return self.replication.answered_round() >= self._departure

    def retire(self) -> None:
        """Ask the most up-to-date voter to campaign immediately, after this node's removal or demotion."""
        state = self._state
        state.send(max(state.voters, key=self.replication.match), TimeoutNow(term=state.term))

    # Proposals

    def refusal(self, size: int) -> str | None:
        """Return why a payload of ``size`` bytes cannot be accepted now, or None."""
        state = self._state
        if self._transfer is not None:
            return f"leadership is being transferred to '{self._transfer[0]}'; try again"
        if (
            state.log.last_index - state.commit >= UNCOMMITTED_ENTRIES_MAX
            or self._open_bytes + size > UNCOMMITTED_BYTES_MAX
        ):
            return "too many proposals are waiting for a majority; try again later"
        return None

    def propose(self, req: ReqId, payload: bytes) -> None:
        """Append a payload for which refusal() is None."""
        self._open_bytes += len(payload)
        self._append(payload=payload, req=req)

    def _append(
        self, *, payload: bytes = b"", req: ReqId | None = None, configuration: Configuration | None = None
    ) -> None:
        state = self._state
        state.append(
            Entry(
                index=Index(state.log.last_index + 1),
                term=state.term,
                payload=payload,
                req=req,
                configuration=configuration,
            )
        )

    # Members

    def change(self, operation: Operation, node: NodeName) -> str | None:
        """Append the changed configuration and return None, or return why the change is refused."""
        state = self._state
        if state.commit < self._first_index:
            return "the leader is new and has not committed anything yet; try again"
        if state.views.changed_at > state.commit:
            return "another membership change is in progress; try again"
        if self._transfer is not None:
            return f"leadership is being transferred to '{self._transfer[0]}'; try again"
        reason = state.views.current.refusal(operation, node)
        if reason is None:
            self._append(configuration=state.views.current.changed(operation, node))
            self.replication.include_members()
        return reason

    def forget_removed(self) -> None:
        """Stop replicating to a removed node once the commit of its removal has been sent to it."""
        if self._state.views.changed_at <= self._state.commit:
            self.replication.forget_others()

    # Transfer

    def transfer(self, to: NodeName) -> str | None:
        """Begin a leadership transfer and return None, or return why it is refused."""
        state = self._state
        if self._transfer is not None:
            return f"leadership is being transferred to '{self._transfer[0]}'"
        if to == state.name:
            return f"'{to}' is the leader"
        if to not in state.voters:
            return f"'{to}' is not a voter"
        self._transfer = (to, Usec(state.now + state.timing.election_min))
        self._is_transfer_sent = False
        self._offer_transfer()
        return None

    def _offer_transfer(self) -> None:
        if self._transfer is None or self._is_transfer_sent:
            return
        progress = self.replication.progress(self._transfer[0])
        if progress is not None and progress.match == self._state.log.last_index:
            self._is_transfer_sent = True
            self._state.send(self._transfer[0], TimeoutNow(term=self._state.term))

    # Reads

    def read(self, asker: NodeName | None, nonce: int, token: int) -> bool:
        """Begin a read barrier. Return False if too many are pending."""
        if self._barriers.is_full:
            return False
        self._barriers.add(
            Barrier(
                asker=asker,
                nonce=nonce,
                token=token,
                round=self.replication.round + 1,
                index=max(self._state.commit, self._first_index),
            )
        )
        self.heartbeat()
        return True

    def abandon_reads(self) -> None:
        """Refuse the pending reads of other nodes, because this node no longer leads."""
        for barrier in self._barriers.abandon():
            if barrier.asker is not None:
                self._state.send(barrier.asker, barrier.reply(None))
