# SPDX-License-Identifier: LGPL-2.1-or-later
"""Collects the output of one step of the node: its effects, and the units that still need reconciling.

Any component may add to the outbox. Only ``Node`` empties it: it reconciles the queued units until the work
queue is empty, and then returns the effects to the agent or the simulator, which executes them in order.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.engine.protocol.effects import Effect, Report, Send
from synod.engine.protocol.messages import (
    Barrier,
    BarrierDone,
    Offers,
    PeerMessage,
    Relay,
    Relayable,
    RemoteJob,
    RemoteJobDone,
    Routable,
)
from synod.log.protocol.messages import AppendEntries


class Outbox:
    """The effects and the work queue of the current step."""

    def __init__(self, me: NodeName) -> None:
        self._me: Final = me
        self._connected: Mapping[NodeName, None] = {}
        self._router: Callable[[NodeName, Routable], bool] | None = None
        self._effects: list[Effect] = []
        self._notices: dict[NodeName, int] = {}
        """For each peer, the position in ``_effects`` of a message that only announces a commit."""
        self._work_queue: dict[UnitName, None] = {}

    def share_connected(self, connected: Mapping[NodeName, None]) -> None:
        """Keep a read-only reference to the table of connected peers, which send() consults."""
        self._connected = connected

    def share_router(self, router: Callable[[NodeName, Routable], bool]) -> None:
        """Keep the function that sends a message through the tiers, and returns whether it has a route."""
        self._router = router

    # Effects

    def put(self, effect: Effect) -> None:
        """Append an effect."""
        self._effects.append(effect)

    def take(self) -> tuple[Effect, ...]:
        """Remove and return all effects, in the order in which they must be executed."""
        effects, self._effects, self._notices = tuple(self._effects), [], {}
        return effects

    def report(self, message_id: MessageId, priority: int, text: str, unit: UnitName | None = None) -> None:
        """Write a journal record; ``priority`` is a syslog level from 0 to 7."""
        self.put(Report(message_id=message_id, priority=priority, text=text, unit=unit))

    def replicate(self, peer: NodeName, message: AppendEntries, *, is_notice: bool) -> None:
        """Send log entries to a peer; ``is_notice`` marks a message that only announces a commit.

        A later call for the same peer replaces such a notice, at its position among the effects, because
        the later message carries the commit index too.
        """
        place = self._notices.pop(peer, len(self._effects))
        self._effects[place : place + 1] = [Send(peer=peer, message=message)]
        if is_notice:
            self._notices[peer] = place

    def send(self, peer: NodeName, message: PeerMessage) -> None:
        """Send a message to a peer.

        A Routable message from or to a child goes through the parents. If any other peer is not connected,
        every connected peer is asked to relay offers, barriers, remote jobs and their replies.
        """
        router = None if peer in self._connected else self._router
        if router is not None and isinstance(message, Routable) and router(peer, message):
            return
        if peer in self._connected or not isinstance(
            message, Barrier | BarrierDone | RemoteJob | RemoteJobDone | Offers
        ):
            self.put(Send(peer=peer, message=message))
            return
        for relay in sorted(self._connected):
            self.send_via(relay, peer, message)

    def send_via(self, relay: NodeName, peer: NodeName, message: Relayable) -> None:
        """Send a message over a route from ``NodeView.routes``; the route is direct if relay == peer."""
        sent = message if relay == peer else Relay(source=self._me, target=peer, message=message)
        self.put(Send(peer=relay, message=sent))

    # Work queue

    def enqueue(self, units: Iterable[UnitName]) -> None:
        """Queue units to be reconciled in this step. A unit that is already queued keeps its position."""
        for unit in units:
            self._work_queue[unit] = None

    @property
    def has_work(self) -> bool:
        """Whether any unit is queued."""
        return bool(self._work_queue)

    def take_work(self) -> dict[UnitName, None]:
        """Remove and return the queued units, oldest first."""
        units, self._work_queue = self._work_queue, {}
        return units
