# SPDX-License-Identifier: LGPL-2.1-or-later
"""A group daemon as a state machine, from its registration to its removal: virtual synchrony.

Invariant 1: within a view, a daemon delivers only batches that all daemons of the view have acknowledged.
Invariant 2: a daemon acknowledges nothing in a view after it has begun to report.
Invariant 3: before it enters the next view, a daemon delivers the batches up to the lowest reported number.
    It submits its remaining items again.

By 1 and 2, the lowest reported number covers every batch that any daemon has delivered. So a daemon that is
removed has delivered a prefix of what the survivors deliver. No view ends without the report of each
survivor, so a survivor sees every view, however rarely it reads the state. None of this depends on a clock.
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from synod.base.ids import NodeName
from synod.base.transitions import Transitions
from synod.base.usec import USEC_PER_SEC, Usec
from synod.groups.core.detector import HEARTBEAT_USEC, MARGIN_USEC, Detector
from synod.groups.core.messages import Data, Item, Message, Status
from synod.groups.core.order import Order
from synod.groups.core.table import Delivery, MemberTable
from synod.model.groups import (
    AddGroupDaemon,
    EndGroupView,
    GroupCommand,
    GroupDaemon,
    GroupView,
    ReportGroupView,
)

REPORT_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a daemon waits for the other reports: longer than an election or the restart of an agent."""
WINDOW_ITEMS: Final = 32
WINDOW_BYTES: Final = 512 << 10
"""Senders wait while their daemon has this many items or bytes undelivered. That bounds the memory of all
daemons, and the queues that the agents' packets can meet in the network."""


@dataclass(frozen=True, slots=True)
class Observed:
    """Event: the view in the agent's state, which never goes back; None without an agent or a quorum."""

    view: GroupView | None


@dataclass(frozen=True, slots=True)
class Connected:
    """Event: there is a new stream to a peer. Nothing more arrives from the previous stream."""

    peer: int


@dataclass(frozen=True, slots=True)
class Received:
    """Event: data from a peer. It may be only a part of a message."""

    peer: int
    messages: tuple[Message, ...]


@dataclass(frozen=True, slots=True)
class Congested:
    """Event: the groups whose senders must wait for a local reader have changed."""

    groups: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Tick:
    """Event: HEARTBEAT_USEC have passed."""


@dataclass(frozen=True, slots=True)
class Send:
    """Effect: send a message to those of the peers that have a stream."""

    peers: tuple[int, ...]
    message: Message


Event = Observed | Connected | Received | Congested | Tick | Item
Effect = Send | Delivery


class Phase(Enum):
    """The life cycle of a daemon."""

    REGISTERING = auto()
    CANDIDATE = auto()
    """It connects to the daemons of the view first, so that a closed port does not stall them."""
    ACTIVE = auto()
    REPORTING = auto()
    REMOVED = auto()
    """All its memberships have ended. Further joins need a new machine with a new certificate."""


class Cause(Enum):
    """The reasons for a change of the phase."""

    REGISTRATION = auto()
    NEW_VIEW = auto()
    VIEW_CHANGE = auto()
    REMOVAL = auto()


PHASES: Final = Transitions(
    {
        Phase.REGISTERING: {Cause.REGISTRATION: Phase.CANDIDATE},
        Phase.CANDIDATE: {Cause.NEW_VIEW: Phase.ACTIVE, Cause.REMOVAL: Phase.REMOVED},
        Phase.ACTIVE: {Cause.VIEW_CHANGE: Phase.REPORTING, Cause.REMOVAL: Phase.REMOVED},
        Phase.REPORTING: {Cause.NEW_VIEW: Phase.ACTIVE, Cause.REMOVAL: Phase.REMOVED},
        Phase.REMOVED: {},
    }
)


class Machine:
    """The caller executes the effects of step(), and commits proposal() for as long as there is one."""

    def __init__(self, node: NodeName, certificate: bytes, now: Usec) -> None:
        self.phase = Phase.REGISTERING
        self.me = GroupDaemon(id=0, node=node, certificate=certificate)
        self.view = GroupView()
        self._is_quorate = False
        self._order: Order | None = None
        self._table = MemberTable(0)
        self._nodes: dict[int, NodeName] = {}
        """The nodes of the daemons with which the view of ``_order`` began."""
        self._waiting: list[Item] = []
        """Items for the next view."""
        self._detector = Detector()
        self._statuses: dict[int, Status] = {}
        """The last Status of each registered daemon."""
        self._congested: tuple[str, ...] = ()
        self._now = now
        self._reported_at: Usec | None = None
        """Since when this daemon has seen its own report, with a quorum and without a stall."""
        self._effects: list[Effect] = []

    def step(self, event: Event, now: Usec) -> list[Effect]:
        """Handle an event at the monotonic time ``now``. An item is accepted even if may_send() is false."""
        if self.phase is Phase.REMOVED:
            return []
        if now - self._now > HEARTBEAT_USEC + MARGIN_USEC or not self._is_quorate:
            self._detector.extend(now)
            self._reported_at = None
        self._now = now
        self._handle(event)
        if self._reported_at is None and self.view.has_report_of(self.me.id):
            self._reported_at = now
        if self._order is not None and self.phase is Phase.ACTIVE and self._is_quorate:
            self._send_status(self._order.acknowledge())
            self._deliver(self._order, self._order.stable)
        effects, self._effects = self._effects, []
        return effects

    def proposal(self) -> GroupCommand | None:
        """Return the command that this daemon needs in the log. It may be committed late, or repeatedly."""
        me, view = self.me, self.view
        if not self._is_quorate or self.phase in (Phase.ACTIVE, Phase.REMOVED):
            return None
        if self.phase is Phase.REGISTERING:
            return AddGroupDaemon(node=me.node, certificate=me.certificate)
        if self._reported_at is not None:
            is_due = self._now >= self._reported_at + REPORT_USEC
            return EndGroupView(node=me.node, daemon=me.id, view=view.number) if is_due else None
        suspects = self.suspects()
        is_connecting = any(one not in self._statuses and one not in suspects for one in view.members)
        if self.phase is Phase.CANDIDATE and is_connecting:
            return None
        last = self._order.received if self._order is not None else 0
        return ReportGroupView(
            node=me.node, daemon=me.id, view=view.number, received=last, suspects=suspects
        )

    def suspects(self) -> tuple[int, ...]:
        """List the daemons of the view whose timeout has passed, or may have passed on another daemon."""
        return self._detector.suspects(self._now + MARGIN_USEC)

    def may_send(self, group: str) -> bool:
        """Whether flow control admits more messages to a group."""
        if self._order is None or self.phase is not Phase.ACTIVE or len(self._order.pending) >= WINDOW_ITEMS:
            return False
        statuses = (self._statuses[one] for one in self.view.members if one in self._statuses)
        if group in self._congested or any(group in status.congested for status in statuses):
            return False
        items = (submit.item for submit in self._order.pending)
        return sum(len(item.block) for item in items if isinstance(item, Data)) < WINDOW_BYTES

    def _handle(self, event: Event) -> None:
        match event:
            case Received():
                self._detector.heard(event.peer, self._now)
                for message in event.messages:
                    self._receive(event.peer, message)
            case Observed():
                self._is_quorate = event.view is not None
                if event.view is not None:
                    self._observe(event.view)
            case Connected():
                if self._order is not None:
                    self._order.reconnected(event.peer)
                self._send_status((event.peer,))
            case Congested():
                self._congested = event.groups
                self._send_status(self._peers())
            case Tick():
                self._tick()
            case _:
                self._submit(event)

    def _tick(self) -> None:
        self._send_status(self._peers())
        if self.phase is Phase.ACTIVE and self._detector.suspects(self._now):
            self.phase = PHASES.next(self.phase, Cause.VIEW_CHANGE)

    def _submit(self, item: Item) -> None:
        if self._order is not None and self.phase is Phase.ACTIVE:
            self._order.submit(item)
        else:
            self._waiting.append(item)

    def _receive(self, peer: int, message: Message) -> None:
        order, is_current = self._order, message.view == self.view.number and peer in self.view.members
        if isinstance(message, Status):
            self._statuses[peer] = message
            self._detector.heard(peer, self._now, is_working=is_current and message.is_quorate)
        if order is not None and is_current and self.phase is Phase.ACTIVE:
            if not order.is_ready(peer):
                self._send_status((peer,))  # the peer ignored the last one if it did not have this view yet
            order.receive(peer, message)

    def _observe(self, view: GroupView) -> None:
        own = view.daemon_on(self.me.node)
        if self.phase is Phase.REGISTERING:
            if own is None or own.certificate != self.me.certificate:
                return
            self.me, self._table = own, MemberTable(own.id)
            self.phase = PHASES.next(self.phase, Cause.REGISTRATION)
        if own != self.me:
            self.phase = PHASES.next(self.phase, Cause.REMOVAL)
            return
        is_new, self.view = view.number != self.view.number, view
        self._statuses = {peer: self._statuses[peer] for peer in self._peers() if peer in self._statuses}
        self._detector.watch((one for one in view.members if one != self.me.id), self._now)
        if is_new and self.me.id in view.members:
            self._enter(view)
        if view.is_changing and self.phase is Phase.ACTIVE:
            self.phase = PHASES.next(self.phase, Cause.VIEW_CHANGE)

    def _enter(self, view: GroupView) -> None:
        items, self._waiting = self._waiting, []
        if self._order is not None:
            self._deliver(self._order, view.previous_end)
            items = [submit.item for submit in self._order.pending] + items
        self._effects += self._table.keep_only(view.members)
        self.phase, self._reported_at = PHASES.next(self.phase, Cause.NEW_VIEW), None
        self._nodes = {one.id: one.node for one in view.daemons}
        # The sequencer is the oldest daemon. If it has never received a table, then no daemon has members.
        self._order = Order(view, self.me.id, self._table.snapshot(), self._send)
        self._send_status(self._peers())
        for item in items:
            self._order.submit(item)

    def _deliver(self, order: Order, last: int) -> None:
        for batch in order.take(last):
            self._effects += self._table.apply(batch, self._nodes[batch.origin])

    def _peers(self) -> tuple[int, ...]:
        return tuple(one.id for one in self.view.daemons if one.id != self.me.id)

    def _send_status(self, peers: tuple[int, ...]) -> None:
        order = self._order
        position = (order.view, order.acknowledged, order.stable) if order is not None else (0, 0, 0)
        self._send(peers, Status(*position, self._is_quorate, self._congested))

    def _send(self, peers: tuple[int, ...], message: Message) -> None:
        if peers:
            self._effects.append(Send(peers, message))
