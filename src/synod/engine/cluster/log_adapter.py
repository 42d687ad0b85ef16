# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects the node to its log: queues events for it, dispatches its effects, and takes snapshots.

The log is a state machine of its own (LogCore). It is either the built-in Raft, or a client of an *external*
log in etcd, in which case no node is a voter.

Each node takes a snapshot when the entries since the last snapshot are larger than the state. So the cost
per entry does not grow with the state, and the log stays below twice the size of the state. Changed rows are
encoded in batches over several steps, so that a large state does not delay heartbeats.

A node *lags* if it takes long to store entries that the cluster has committed (docs/safety.md, 2.10).
Each node measures that itself, so the same rule serves a leader, a follower and a child. A voter that every
commit needs cannot lag; log/relay/stall.py covers its disk. A lagging node still applies the entries that it
receives, and starts units. It *misses entries* when the leader has ceased to send them, for lack of
acknowledgements. It then cannot apply its own report, so it acts on its measurement, and repeats the report.
"""

from collections.abc import Callable
from itertools import groupby
from typing import Final, Protocol

from synod.base.ids import Index, NodeName
from synod.base.messages import PRIORITY_ERROR, PRIORITY_NOTICE, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Send
from synod.log.protocol import effects, events
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Compact
from synod.log.protocol.membership import Operation
from synod.log.protocol.messages import AppendEntries
from synod.log.protocol.timing import ENTRY_BYTES
from synod.log.relay.machine import RelayedLog
from synod.log.relay.stall import STEP_USEC_MAX, WRITE_USEC
from synod.model.commands import Command, NodeState, NoOp, ReportLag, RequestedRole
from synod.model.encoding import decode_command
from synod.model.rows import LAG_LEVEL
from synod.model.snapshot import SnapshotEncoder, decode_state, encode_state
from synod.model.state import Change, ClusterState

TRANSFER_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The interval between a witness's attempts to transfer the leadership."""
GROWTH_BYTES_MIN: Final = 1 << 20
"""The minimum growth of the log between snapshots: a few thousand entries, which a new agent replays."""
ROWS_MAX: Final = 500
"""The number of rows that are encoded in one step, which then takes at most 10 ms."""
REPLAY_USEC: Final = Usec(60 * USEC_PER_SEC)
"""Replaces WRITE_USEC until the agent has registered: enough to receive and write the largest snapshot."""
PROBE_USEC: Final = Usec(WRITE_USEC // 2)
"""The interval between the entries with which a lagging node tests its disk, and the time for each."""
RECOVERY_USEC: Final = Usec(3 * PROBE_USEC)
"""For how long a lagging node must store every entry in that time. A slow disk then stays reported."""
_JOINED: Final = events.Propose | events.Receive | events.Persisted | events.Answered
"""The frequent events. The log takes one step for a run of them, and joins its writes and messages."""


class Consumer(Protocol):
    """The receiver of the log's effects."""

    def applied(self, entry: effects.Committed) -> None:
        """Apply one entry."""

    def installed(self, snapshot: effects.Install) -> None:
        """Replace the replicated state with a snapshot."""

    def denied(self, req: ReqId, reason: str) -> None:
        """Handle the leader's final refusal of a proposal."""

    def child_stalled(self, child: NodeName) -> None:
        """Handle a child to which the log is no longer relayed, because it has acknowledged nothing."""

    def log_failed(self, text: str) -> None:
        """Handle a permanent failure of the log on this node; ``text`` is the message for the journal."""

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Record the leader. No earlier leader was confirmed by a majority after ``confirmed_at``."""

    def confirmed(self, token: int, *, is_ready: bool, is_leaderless: bool) -> None:
        """Handle the success or failure of a read barrier (LogAdapter.confirm())."""


class LogAdapter:
    """Queues events for the log, and dispatches its effects."""

    def __init__(self, view: NodeView, log_core: RelayedLog) -> None:
        self._view = view
        self._log_core = log_core
        self._inbox: list[events.Event] = []
        self._transferred_at = Usec(-TRANSFER_USEC)

    @property
    def core(self) -> RelayedLog:
        """The log, for reading its properties."""
        return self._log_core

    @property
    def is_idle(self) -> bool:
        """Whether no event is queued."""
        return not self._inbox

    def post(self, event: events.Event) -> None:
        """Queue an event for the next round."""
        self._inbox.append(event)

    def propose(self, req: ReqId, payload: bytes) -> None:
        """Propose a command, unless there is no stream to the leader. The proposer retries.

        An external log would accept the command without that stream. But a node that the leader cannot reach
        would then register as online, and the leader would declare it lost, again and again.
        """
        if self._log_core.reaches_leader:
            self.post(events.Propose(req=req, payload=payload))

    def change_members(self, operation: Operation, node: NodeName) -> None:
        """Add, promote, demote or remove one member of the log."""
        self.post(events.ChangeMembership(operation=operation, node=node))

    def level_changed(self) -> None:
        """Tell an external log the feature level of the cluster."""
        if self._log_core.is_external:
            self.post(events.SetLevel(level=self._view.state.level))

    def peer_off(self, peer: NodeName) -> None:
        """Report to the log that a peer is proved to be off."""
        self.post(events.PeerOff(peer=peer))

    def same_boot(self) -> None:
        """Report to the log that an earlier agent has registered since this machine booted."""
        self.post(events.SameBoot())

    @property
    def is_needed(self) -> bool:
        """Whether this node is one of two voters, and the other is online and has no majority alone."""
        electors = self._log_core.electors
        others = [name for name in electors if name != self._view.me]
        return self._view.me in electors and len(others) == 1 and self._may_lead(others[0])

    def confirm(self, token: int) -> None:
        """Start a read barrier, in which a majority confirms the leader; see Consumer.confirmed()."""
        self.post(events.ReadIndexRequest(token=token))

    def lag(self, peer: NodeName) -> int:
        """Return how many entries a peer is behind."""
        return self._log_core.last_index - (self._log_core.match_index(peer) or 0)

    def hand_over(self) -> None:
        """If this node is the leader, transfer the leadership to a connected node before departing."""
        successors = [name for name in self._candidates if name in self._view.connected]
        if self._log_core.role is effects.Role.LEADER and successors:
            successor = max(successors, key=self._fitness)
            self.post(events.TransferLeadership(to=successor))

    def hand_over_from_witness(self) -> None:
        """Transfer a witness's leadership to a node that runs units, if possible (docs/safety.md, 7.4)."""
        if (
            self._log_core.role is not effects.Role.LEADER
            or self._transferred_at + TRANSFER_USEC > self._view.now
        ):
            return
        fit = [name for name in self._candidates if self._may_lead(name) and self.lag(name) == 0]
        if fit:
            self._transferred_at = self._view.now
            self.post(events.TransferLeadership(to=max(fit, key=self._fitness)))

    def _may_lead(self, name: NodeName) -> bool:
        row = self._view.state.nodes.get(name)
        is_online = name in self._view.connected and row is not None and row.state is NodeState.ONLINE
        return is_online and row is not None and row.role is not RequestedRole.WITNESS

    def _fitness(self, name: NodeName) -> tuple[bool, int, NodeName]:
        return self._may_lead(name), self._log_core.match_index(name) or 0, name

    def hand_over_to(self, peer: NodeName) -> bool:
        """Transfer the leadership to a peer; return False if that peer may not be the leader."""
        may_lead = peer in self._candidates
        if may_lead:
            self.post(events.TransferLeadership(to=peer))
        return may_lead

    def offer_to(self, peer: NodeName) -> bool:
        """Offer the leadership to a disconnected peer; return False if the log cannot make an offer.

        Only an external log can make an offer. The peer receives the offer from that log, and becomes the
        leader only if it is alive. There is no leader while an offer is open, so children, which may be
        many, get offers only from a leader that reaches no node.
        """
        view = self._view
        is_satellite = view.state.nodes[peer].role is RequestedRole.SATELLITE
        is_skipped = view.state.is_child(peer) and (is_satellite or view.connected or view.relayed)
        if not self._log_core.is_external or is_skipped:
            return False
        self.post(events.TransferLeadership(to=peer))
        return True

    @property
    def _candidates(self) -> tuple[NodeName, ...]:
        """The nodes that may be the leader: the voters, or the mesh or all nodes if the log is external."""
        return self._log_core.voters or self._view.state.mesh or tuple(self._view.state.nodes)

    def drive(self, consumer: Consumer) -> bool:
        """Pass the queued events to the log, and dispatch its effects.

        Returns whether any effect was not a Send, so that the node may have further work.
        """
        inbox, self._inbox = self._inbox, []
        has_update = False
        for is_joined, run in groupby(inbox, lambda event: isinstance(event, _JOINED)):
            for event in self._join(tuple(run)) if is_joined else run:
                for effect in self._log_core.step(event, self._view.now):
                    self._dispatch(effect, consumer)
                    has_update = has_update or not isinstance(effect, effects.Send)
        return has_update

    def _join(self, run: tuple[events.Event, ...]) -> tuple[events.Event, ...]:
        if not self._log_core.reaches_leader:
            # The log would wait for a reply that cannot come; the proposer retries.
            run = tuple(event for event in run if not isinstance(event, events.Propose))
        return (events.Several(events=run),) if len(run) > 1 else run

    def _dispatch(self, effect: effects.Effect, consumer: Consumer) -> None:
        match effect:
            case effects.Send(peer=peer, message=AppendEntries() as message):
                self._view.outbox.replicate(peer, message, is_notice=effect.can_wait)
            case effects.Send(peer=peer, message=message):
                self._view.outbox.put(Send(peer=peer, message=message))
            case effects.Persist() | effects.Ask() | effects.CancelRequests():
                self._view.outbox.put(effect)
            case effects.Committed():
                consumer.applied(effect)
            case effects.Install():
                consumer.installed(effect)
            case effects.RoleChanged(role=role, leader=leader, confirmed_at=confirmed_at):
                is_leading = role is effects.Role.LEADER
                consumer.leader_changed(leader, is_leading=is_leading, confirmed_at=confirmed_at)
            case effects.ReadReady(token=token) | effects.ReadFailed(token=token):
                is_ready = isinstance(effect, effects.ReadReady)
                is_leaderless = isinstance(effect, effects.ReadReady) and effect.is_leaderless
                consumer.confirmed(token, is_ready=is_ready, is_leaderless=is_leaderless)
            case effects.ProposalRejected(req=req, reason=reason, is_final=True):
                consumer.denied(req, reason)
            case effects.StorageFailed(reason=reason) if reason:
                consumer.log_failed(f"This node can no longer use the log: {reason}")
            case _:
                self._report(effect, consumer)

    def _report(self, effect: effects.Effect, consumer: Consumer) -> None:
        match effect:
            case effects.QuorumLost():
                text = "This node has lost the quorum: it cannot reach a majority of the voters."
                self._view.outbox.report(MessageId.QUORUM_LOST, PRIORITY_WARNING, text)
            case effects.WritesStalled():
                text = "This node has lost the quorum: the log takes no write. See: synodctl status"
                self._view.outbox.report(MessageId.QUORUM_LOST, PRIORITY_ERROR, text)
            case effects.ServiceRefused(reason=reason):
                text = f"A request to the log was refused: {reason}"
                self._view.outbox.report(MessageId.ETCD_REFUSED, PRIORITY_ERROR, text)
            case effects.QuorumRegained():
                text = "This node has a quorum: it can reach a majority of the voters."
                self._view.outbox.report(MessageId.QUORUM_REGAINED, PRIORITY_NOTICE, text)
            case effects.ChildStalled(peer=peer):
                consumer.child_stalled(peer)
            case _:
                pass  # proposals and membership changes are retried, whatever the result of an attempt


class Compaction:
    """Measures the growth of the log, and passes snapshots to it so that it can drop old entries."""

    def __init__(self, view: NodeView, post: Callable[[Compact], None], growth_bytes_min: int) -> None:
        self._view = view
        self._post = post
        self._growth_bytes_min = growth_bytes_min
        self._encoder = SnapshotEncoder()
        self._growth = 0
        self._size = 0
        self._base = b""
        self._entries: list[Committed] = []
        """The entries that lead from the encoded state ``_base``, or from an empty one, to the present."""

    def committed(self, entry: Committed) -> None:
        """Count the size of a committed entry."""
        self._growth += ENTRY_BYTES + len(entry.payload)

    def applied(self, entry: Committed, command: Command, change: Change) -> None:
        """Mark the rows that an entry changed for encoding."""
        self._entries.append(entry)
        self._encoder.applied(command, change)

    def rebuild(self) -> ClusterState:
        """Return the state as of the last applied() as a new object, by replaying the entries."""
        state = decode_state(self._base, self._view.state.specs) if self._base else ClusterState()
        if self._entries:
            for entry in self._entries:
                state.apply(decode_command(entry.payload), entry.index)
            self._base, self._entries = encode_state(state), []
        return state

    def hasten(self) -> None:
        """Take a snapshot without waiting for the log to grow."""
        self._growth = max(self._size, self._growth_bytes_min)

    def installed(self, snapshot: Install) -> None:
        """Start counting again from an installed snapshot."""
        self._encoder = SnapshotEncoder()
        self._growth, self._size = 0, len(snapshot.state)
        self._base, self._entries = snapshot.state, []

    def reconcile(self, committed: Index) -> None:
        """Take a snapshot if the log has grown enough. ``committed`` is the last entry in the state."""
        has_grown = self._growth >= max(self._size, self._growth_bytes_min)
        # All nodes must begin the next log at the closing entry, so no snapshot may end later.
        is_open = not self._view.state.successor
        if not (has_grown and is_open):
            return
        with self._view.defects.tolerate("skip a snapshot, so that its log keeps growing"):
            if not self._encoder.prepare(self._view.state, ROWS_MAX):
                return
            state = self._encoder.encode(self._view.state)
            self._size, self._base, self._entries = len(state), state, []
            self._post(Compact(index=committed, state=state))
        self._growth = 0


class Lag:
    """Reports this node's lag to the log. Owns the view's ``is_lagging`` and ``usable_until``."""

    def __init__(self, view: NodeView, proposals: Proposals, log: RelayedLog) -> None:
        self._view = view
        self._proposals = proposals
        self._log = log
        self._awaited: Index | None = None
        """The committed entry whose storing is being timed."""
        self._waited_usec = 0
        self._sound_usec = 0
        """For how long a lagging node has had no wait of PROBE_USEC."""
        self._applied = 0
        self._missed_usec = 0
        """For how long this node has known of committed entries after ``_applied``, and applied none."""

    def reconcile(self) -> None:
        """Time the next entry that is not stored, and bring the log up to date."""
        view = self._view
        self._follow()
        if self._awaited is None and not view.is_lagging:
            view.timers.set(self, None)
        else:
            view.timers.at_latest(self, Usec(view.now + STEP_USEC_MAX), self._count)
        row = view.state.nodes.get(view.me)
        if row is None or view.state.level < LAG_LEVEL or self._proposals.is_pending(self):
            return
        is_news = row.is_lagging != view.is_lagging or row.misses_entries or view.usable_until is not None
        applied = view.state.applied
        if self._misses_entries:
            if view.usable_until is None:
                self._set(is_lagging=True, usable_until=applied)
            applied = applied if view.is_current else 0  # the previous agent may have used later grants
            self._proposals.ensure(
                self, ReportLag(node=view.me, is_lagging=True, misses_entries=True, applied=applied)
            )
        elif is_news and (view.is_lagging or view.is_current):
            report = ReportLag(
                node=view.me, is_lagging=view.is_lagging, misses_entries=False, applied=applied
            )
            self._proposals.ensure(self, report, self._receives_again)

    @property
    def _misses_entries(self) -> bool:
        """Whether this node misses entries. Only an applied entry ends that."""
        return self._view.is_lagging and self._missed_usec >= PROBE_USEC

    def _follow(self) -> None:
        stored, committed = self._log.backend.backlog
        if self._awaited is None or self._awaited <= stored or not self._log.quorate:
            self._awaited = committed if stored < committed and self._log.quorate else None
            self._waited_usec = 0
        if self._applied != self._view.state.applied:
            self._applied, self._missed_usec = self._view.state.applied, 0

    def _count(self) -> None:
        """Count one interval. Unlike the clock, that leaves out a pause of this node."""
        view = self._view
        self._follow()
        self._waited_usec += STEP_USEC_MAX
        was_missing = self._misses_entries
        if self._log.quorate and self._log.commit_index < self._log.backend.backlog[1]:
            self._missed_usec += STEP_USEC_MAX
        is_sound = self._log.quorate and max(self._waited_usec, self._missed_usec) < PROBE_USEC
        self._sound_usec = self._sound_usec + STEP_USEC_MAX if view.is_lagging and is_sound else 0
        if not view.is_lagging and self._waited_usec >= (WRITE_USEC if view.is_registered else REPLAY_USEC):
            self._set(is_lagging=True, usable_until=view.usable_until)
        elif self._sound_usec >= RECOVERY_USEC:
            self._set(is_lagging=False, usable_until=view.usable_until)
        elif self._sound_usec % PROBE_USEC == STEP_USEC_MAX:
            self._proposals.ensure((self, "probe"), NoOp())
        if self._misses_entries and not was_missing:
            self._proposals.withdraw_keyed(self)  # this node would not see the outcome

    def _receives_again(self, change: Change | None) -> None:
        """Use all grants again: after this entry, no earlier report ends one."""
        if change is not None and not change.refusal:
            self._set(is_lagging=self._view.is_lagging, usable_until=None)

    def _set(self, *, is_lagging: bool, usable_until: int | None) -> None:
        self._view.set_lag(is_lagging=is_lagging, usable_until=usable_until)
        self._view.outbox.enqueue(self._view.specs)
