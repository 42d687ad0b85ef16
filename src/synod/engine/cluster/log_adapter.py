# SPDX-License-Identifier: LGPL-2.1-or-later
"""The side of the node that faces its log: what goes in waits its turn, what comes out is passed on.

Compaction: when the log may forget entries, and the state that it gets in exchange.

A snapshot is due when the entries since the last one take more room than the state itself: so what it costs,
spread over these entries, does not grow with the state, nor does the log beyond twice the state. Every node
does so for itself. The rows that changed are encoded some at a time, between other things, so that a big
state does not keep heartbeats waiting.
"""

from collections.abc import Callable
from typing import Final, Protocol

from synod.base.ids import Index, NodeName
from synod.base.messages import PRIORITY_NOTICE, PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Send
from synod.log.protocol import effects, events
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Compact
from synod.log.protocol.interface import LogCore
from synod.log.protocol.membership import Operation
from synod.log.protocol.messages import AppendEntries
from synod.log.protocol.timing import ENTRY_BYTES
from synod.model.commands import Command, NodeState, RequestedRole
from synod.model.snapshot import SnapshotEncoder
from synod.model.state import Change

GIVE_WAY_USEC: Final = Usec(1 * USEC_PER_SEC)
"""Between two attempts of a witness to give way."""
GROWTH_BYTES_MIN: Final = 1 << 20
"""Entries after which a small state is worth a snapshot: some thousands, which a start applies anew."""
ROWS_MAX: Final = 500
"""Rows that are encoded in one step, which takes 10 ms at the most."""


class Consumer(Protocol):
    """Who consumes the log."""

    def applied(self, entry: effects.Committed) -> None:
        """Apply one entry."""

    def installed(self, snapshot: effects.Install) -> None:
        """Replace all state."""

    def log_failed(self, text: str) -> None:
        """Note that this node cannot take part in the log any more."""

    def leader_changed(self, leader: NodeName | None, *, is_leading: bool, confirmed_at: Usec) -> None:
        """Note who leads; no earlier leader was confirmed by a majority after ``confirmed_at``."""

    def confirmed(self, token: int, *, is_leading: bool) -> None:
        """Note that a confirmation of leadership was had, or cannot be had."""


class LogAdapter:
    """Feeds the ledger and passes on what it says."""

    def __init__(self, view: NodeView, log_core: LogCore) -> None:
        self._view = view
        self._log_core = log_core
        self._inbox: list[events.Event] = []
        self._gave_way_at = Usec(-GIVE_WAY_USEC)

    @property
    def is_idle(self) -> bool:
        """Whether there is nothing to feed."""
        return not self._inbox

    def post(self, event: events.Event) -> None:
        """Feed an event in the next round."""
        self._inbox.append(event)

    def propose(self, req: ReqId, payload: bytes) -> None:
        """Propose a command, unless it would be lost: there is no stream to the leader.

        Whoever proposes repeats it. Where others keep the log it would not be lost; but a node whose leader
        does not hear it would say that it is there, and the leader that it is not, again and again.
        """
        if not self._is_leader_out_of_reach:
            self.post(events.Propose(req=req, payload=payload))

    def change_members(self, operation: Operation, node: NodeName) -> None:
        """Change the log's members by one."""
        self.post(events.ChangeMembership(operation=operation, node=node))

    def peer_off(self, peer: NodeName) -> None:
        """Tell the ledger that a peer is off, for certain."""
        self.post(events.PeerOff(peer=peer))

    @property
    def is_needed(self) -> bool:
        """Whether the other one of two voters is there, and has no majority without this node."""
        electors = self._log_core.electors
        others = [name for name in electors if name != self._view.me]
        return self._view.me in electors and len(others) == 1 and self._may_lead(others[0])

    def confirm(self, token: int) -> None:
        """Ask whether this node leads still; confirmed() follows."""
        self.post(events.ReadIndexRequest(token=token))

    def lag(self, peer: NodeName) -> int:
        """Return how many entries a peer is behind."""
        return self._log_core.last_index - (self._log_core.match_index(peer) or 0)

    def hand_over(self) -> None:
        """Give leadership to a node that can be reached, before this one goes."""
        successors = [name for name in self._candidates if name in self._view.connected]
        if self._log_core.role is effects.Role.LEADER and successors:
            successor = max(successors, key=self._fitness)
            self.post(events.TransferLeadership(to=successor))

    def give_way(self) -> None:
        """Let a node lead that runs units, if one can: a witness only fills in (safety rule 7.4)."""
        if (
            self._log_core.role is not effects.Role.LEADER
            or self._gave_way_at + GIVE_WAY_USEC > self._view.now
        ):
            return
        fit = [name for name in self._candidates if self._may_lead(name) and self.lag(name) == 0]
        if fit:
            self._gave_way_at = self._view.now
            self.post(events.TransferLeadership(to=max(fit, key=self._fitness)))

    def _may_lead(self, name: NodeName) -> bool:
        row = self._view.state.nodes.get(name)
        is_near = name in self._view.connected and row is not None and row.state is NodeState.ONLINE
        return is_near and row is not None and row.role is not RequestedRole.WITNESS

    def _fitness(self, name: NodeName) -> tuple[bool, int, NodeName]:
        return self._may_lead(name), self._log_core.match_index(name) or 0, name

    def hand_over_to(self, peer: NodeName) -> bool:
        """Let a certain node lead; return False when it may not."""
        may_lead = peer in self._candidates
        if may_lead:
            self.post(events.TransferLeadership(to=peer))
        return may_lead

    def offer_to(self, peer: NodeName) -> bool:
        """Let a node lead that this one does not hear; return False where it would have to.

        Others who keep the log can tell that node, and it takes the office only if it lives.
        """
        if self._log_core.voters:
            return False
        self.post(events.TransferLeadership(to=peer))
        return True

    @property
    def _candidates(self) -> tuple[NodeName, ...]:
        """Who may lead: a voter, or every node where none votes."""
        return self._log_core.voters or tuple(self._view.state.nodes)

    def drive(self, consumer: Consumer) -> bool:
        """Feed what waits, and pass on what comes of it; return whether that was more than messages."""
        inbox, self._inbox = self._inbox, []
        is_news = False
        for event in inbox:
            if isinstance(event, events.Propose) and self._is_leader_out_of_reach:
                continue  # the ledger would wait for an answer to what was sent nowhere; it is repeated
            for effect in self._log_core.step(event, self._view.now):
                self._pass_on(effect, consumer)
                is_news = is_news or not isinstance(effect, effects.Send)
        return is_news

    @property
    def _is_leader_out_of_reach(self) -> bool:
        leader = self._log_core.leader
        return leader is not None and leader != self._view.me and leader not in self._view.connected

    def _pass_on(self, effect: effects.Effect, consumer: Consumer) -> None:
        match effect:
            case effects.Send(peer=peer, message=AppendEntries() as message):
                self._view.outbox.replicate(peer, message, is_notice=effect.can_wait)
            case effects.Send(peer=peer, message=message):
                self._view.outbox.put(Send(peer=peer, message=message))
            case effects.Persist() | effects.Ask():
                self._view.outbox.put(effect)
            case effects.Committed():
                consumer.applied(effect)
            case effects.Install():
                consumer.installed(effect)
            case effects.RoleChanged(role=role, leader=leader, confirmed_at=confirmed_at):
                is_leading = role is effects.Role.LEADER
                consumer.leader_changed(leader, is_leading=is_leading, confirmed_at=confirmed_at)
            case effects.ReadReady(token=token):
                consumer.confirmed(token, is_leading=self._view.is_leading)
            case effects.ReadFailed(token=token):
                consumer.confirmed(token, is_leading=False)
            case effects.StorageFailed(reason=reason) if reason:
                consumer.log_failed(f"The log cannot be used any more: {reason}")
            case _:
                self._report(effect)

    def _report(self, effect: effects.Effect) -> None:
        match effect:
            case effects.QuorumLost():
                text = "This node is cut off from any majority of voters."
                self._view.outbox.report(MessageId.QUORUM_LOST, PRIORITY_WARNING, text)
            case effects.QuorumRegained():
                text = "A majority of voters answers."
                self._view.outbox.report(MessageId.QUORUM_REGAINED, PRIORITY_NOTICE, text)
            case _:
                pass  # proposals are repeated whatever became of one attempt; so are changes of members


class Compaction:
    """Watches how the log grows."""

    def __init__(self, view: NodeView, post: Callable[[Compact], None], growth_bytes_min: int) -> None:
        self._view = view
        self._post = post
        self._growth_bytes_min = growth_bytes_min
        self._imager = SnapshotEncoder()
        self._growth = 0
        self._size = 0

    def committed(self, entry: Committed) -> None:
        """Note that the log has grown."""
        self._growth += ENTRY_BYTES + len(entry.payload)

    def applied(self, command: Command, change: Change) -> None:
        """Note what was applied to the state."""
        self._imager.applied(command, change)

    def installed(self, snapshot: Install) -> None:
        """Note that the state is that of a snapshot, after which the log begins."""
        self._imager = SnapshotEncoder()
        self._growth, self._size = 0, len(snapshot.state)

    def reconcile(self, committed: Index) -> None:
        """Hand the state over when it is time; ``committed`` is the last entry that it knows."""
        is_due = self._growth >= max(self._size, self._growth_bytes_min)
        if is_due and self._imager.prepare(self._view.state, ROWS_MAX):
            state = self._imager.encode(self._view.state)
            self._growth, self._size = 0, len(state)
            self._post(Compact(index=committed, state=state))
