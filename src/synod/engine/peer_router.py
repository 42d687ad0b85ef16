# SPDX-License-Identifier: LGPL-2.1-or-later
"""The switchboard: each message of a peer to the part that it is for, and what new peers are told first."""

from typing import assert_never

from synod.base.ids import NodeName
from synod.engine.cluster.log_adapter import LogSide
from synod.engine.components import Parts
from synod.engine.context.view import Desk
from synod.engine.protocol.effects import Send
from synod.engine.protocol.messages import (
    Announce,
    Barrier,
    BarrierDone,
    Direct,
    Expect,
    FenceDone,
    FenceOrder,
    Hearing,
    LeaseReply,
    LeaseRequest,
    Order,
    OrderDone,
    Passable,
    Ready,
    Relay,
    Safety,
)
from synod.log.protocol import events
from synod.log.protocol.messages import Message


class Switchboard:
    """What comes over streams, and what their coming and going means."""

    def __init__(self, desk: Desk, parts: Parts, log: LogSide) -> None:
        self._desk = desk
        self._parts = parts
        self._log = log
        self._greeted: dict[tuple[NodeName, NodeName], None] = {}
        """Ways by which this node has spoken (Desk.ways)."""

    def connected(self, peer: NodeName) -> None:
        """Note a new stream."""
        self._end_ways(peer)
        self._desk.connected[peer] = None
        self._parts.vigil.heard(peer)

    def lost(self, peer: NodeName, *, is_silent: bool) -> None:
        """Note that a stream is gone."""
        self._end_ways(peer)
        self._desk.connected.pop(peer, None)
        self._parts.vigil.lost(peer, is_silent=is_silent)
        for helper in self._parts.vigil.hearers(peer):
            self._desk.detours.setdefault(peer, {})[helper] = None
        self._parts.lease.forget(peer)
        self._parts.readiness.lost(peer)
        self._parts.links.look()
        self._log.post(events.PeerLost(peer=peer))

    def _end_ways(self, peer: NodeName) -> None:
        """Note that nothing goes on as before to a peer, nor by way of it."""
        self._desk.detours.pop(peer, None)
        for node in list(self._desk.detours):
            self._end_detour(node, peer)
        self._greeted = {way: None for way in self._greeted if peer not in way}

    def _end_detour(self, node: NodeName, helper: NodeName) -> None:
        helpers = self._desk.detours.get(node, {})
        helpers.pop(helper, None)
        if not helpers:
            self._desk.detours.pop(node, None)
        self._greeted.pop((helper, node), None)

    def greet(self) -> None:
        """Speak by new ways once this node's units are known: silence beats a false "nothing"."""
        desk = self._desk
        is_news = len(self._greeted) != len(desk.connected) or bool(desk.detours)
        if not is_news or not self._parts.reporter.is_complete:
            return
        for way in desk.ways:
            if way not in self._greeted:
                self._greeted[way] = None
                self._parts.readiness.greet(*way)

    def greet_anew(self) -> None:
        """Speak by every way again: this node is another incarnation."""
        self._greeted.clear()

    def hear(self, peer: NodeName, message: Message | Direct | Relay) -> None:
        """Take a message."""
        match message:
            case Relay(source=source, target=target, message=inner):
                if target == self._desk.me:
                    self._hear_direct(source, inner, by=peer)
                elif target in self._desk.connected and source == peer:
                    self._desk.put(Send(peer=target, message=message))
            case _ if isinstance(message, Message):
                self._log.post(events.Receive(peer=peer, message=message))
            case Expect():
                self._parts.herald.hear(message)
            case _:
                self._hear_direct(peer, message, by=peer)

    def _hear_direct(self, peer: NodeName, message: Passable | Safety, *, by: NodeName) -> None:
        parts = self._parts
        match message:
            case Announce():
                parts.readiness.hear_announce(peer, message, by=by)
                parts.barriers.announced(peer)
                parts.barriers.unit_seen()
            case Ready(is_up=True):
                parts.readiness.hear(peer, message)
                parts.barriers.unit_seen()  # a provider that could not wait for its barrier may be back
            case Ready():
                if parts.readiness.hear(peer, message) and message.is_stopping:
                    parts.mirrors.stopping(message.unit)
            case Barrier():
                # Before it knows what runs here this node must not say that nothing does; it is asked again.
                if parts.reporter.is_complete:
                    parts.barriers.serve(peer, message)
            case BarrierDone():
                parts.barriers.hear_done(peer, message)
            case Order():
                parts.orders.take(peer, message)
            case OrderDone():
                parts.orders.hear_done(peer, message)
            case _:
                self._hear_of_safety(peer, message)

    def _hear_of_safety(self, peer: NodeName, message: Safety) -> None:
        parts = self._parts
        match message:
            case LeaseRequest():
                parts.lease.hear_request(peer, message)
            case LeaseReply():
                self.renewed(message)
            case Hearing():
                parts.vigil.hear(peer, message)
                self._hear_of_way(peer, message)
            case FenceOrder():
                parts.fencing.take(peer, message)
            case FenceDone():
                parts.fencing.hear_done(message)
            case _:
                assert_never(message)

    def _hear_of_way(self, helper: NodeName, message: Hearing) -> None:
        """Note that a peer's stream to another node is gone, or is a new one."""
        self._end_detour(message.node, helper)
        self._parts.readiness.unheard(message.node, by=helper)
        if message.is_heard and message.node != self._desk.me and message.node not in self._desk.connected:
            self._desk.detours.setdefault(message.node, {})[helper] = None

    def renewed(self, reply: LeaseReply) -> None:
        """Take an answer to this node's own request, from whoever leads."""
        if self._parts.lease.hear_reply(reply):
            self._parts.guard.renewed()
