# SPDX-License-Identifier: LGPL-2.1-or-later
"""The switchboard: each message of a peer to the part that it is for, and what new peers are told first."""

from typing import assert_never

from synod.base.ids import NodeName
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.components import Components
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Send
from synod.engine.protocol.messages import (
    Announce,
    Barrier,
    BarrierDone,
    Direct,
    FenceDone,
    FenceOrder,
    LeaseReply,
    LeaseRequest,
    Passable,
    PrefetchHint,
    Reachability,
    Ready,
    Relay,
    RemoteJob,
    RemoteJobDone,
    Safety,
)
from synod.log.protocol import events
from synod.log.protocol.messages import Message


class PeerRouter:
    """What comes over streams, and what their coming and going means."""

    def __init__(self, view: NodeView, components: Components, log: LogAdapter) -> None:
        self._view = view
        self._components = components
        self._log = log
        self._greeted: dict[tuple[NodeName, NodeName], None] = {}
        """Ways by which this node has spoken (NodeView.routes)."""

    def connected(self, peer: NodeName) -> None:
        """Note a new stream."""
        self._forget_greetings(peer)
        self._components.peers.connected(peer)
        self._components.failure_detector.heard(peer)

    def lost(self, peer: NodeName, *, is_silent: bool) -> None:
        """Note that a stream is gone."""
        self._forget_greetings(peer)
        self._components.peers.disconnected(peer)
        self._components.failure_detector.lost(peer, is_silent=is_silent)
        for helper in self._components.failure_detector.connected_peers(peer):
            self._components.peers.add_detour(peer, helper)
        self._components.lease.forget(peer)
        self._components.readiness.lost(peer)
        self._components.peers.reconcile()
        self._log.post(events.PeerLost(peer=peer))

    def _forget_greetings(self, peer: NodeName) -> None:
        """Greet again on every route to a peer or through it: messages on them may have been lost."""
        self._greeted = {way: None for way in self._greeted if peer not in way}

    def greet(self) -> None:
        """Speak by new ways once this node's units are known: silence beats a false "nothing"."""
        view = self._view
        is_news = len(self._greeted) != len(view.connected) or bool(view.detours)
        if not is_news or not self._components.reporter.is_complete:
            return
        for way in view.routes:
            if way not in self._greeted:
                self._greeted[way] = None
                self._components.readiness.greet(*way)

    def greet_anew(self) -> None:
        """Speak by every way again: this node is another incarnation."""
        self._greeted.clear()

    def hear(self, peer: NodeName, message: Message | Direct | Relay) -> None:
        """Take a message."""
        match message:
            case Relay(source=source, target=target, message=inner):
                if target == self._view.me:
                    self._hear_direct(source, inner, by=peer)
                elif target in self._view.connected and source == peer:
                    self._view.outbox.put(Send(peer=target, message=message))
            case _ if isinstance(message, Message):
                self._log.post(events.Receive(peer=peer, message=message))
            case PrefetchHint():
                self._components.prefetch.hear(message)
            case _:
                self._hear_direct(peer, message, by=peer)

    def _hear_direct(self, peer: NodeName, message: Passable | Safety, *, by: NodeName) -> None:
        components = self._components
        match message:
            case Announce():
                components.readiness.hear_announce(peer, message, by=by)
                components.barriers.announced(peer)
                components.barriers.unit_seen()
            case Ready(is_up=True):
                components.readiness.hear(peer, message)
                components.barriers.unit_seen()  # a provider that could not wait for its barrier may be back
            case Ready():
                if components.readiness.hear(peer, message) and message.is_stopping:
                    components.mirrors.stopping(message.unit)
            case Barrier():
                # Before it knows what runs here this node must not say that nothing does; it is asked again.
                if components.reporter.is_complete:
                    components.barriers.serve(peer, message)
            case BarrierDone():
                components.barriers.hear_done(peer, message)
            case RemoteJob():
                components.remote_jobs.take(peer, message)
            case RemoteJobDone():
                components.remote_jobs.hear_done(peer, message)
            case _:
                self._hear_of_safety(peer, message)

    def _hear_of_safety(self, peer: NodeName, message: Safety) -> None:
        components = self._components
        match message:
            case LeaseRequest():
                components.lease.hear_request(peer, message)
            case LeaseReply():
                self.renewed(message)
            case Reachability():
                components.failure_detector.hear(peer, message)
                self._hear_of_way(peer, message)
            case FenceOrder():
                components.fencing.take(peer, message)
            case FenceDone():
                components.fencing.hear_done(message)
            case _:
                assert_never(message)

    def _hear_of_way(self, helper: NodeName, message: Reachability) -> None:
        """Note that a peer's stream to another node is gone, or is a new one."""
        self._components.peers.remove_detour(message.node, helper)
        self._greeted.pop((helper, message.node), None)
        self._components.readiness.unheard(message.node, by=helper)
        if message.is_heard and message.node != self._view.me and message.node not in self._view.connected:
            self._components.peers.add_detour(message.node, helper)

    def renewed(self, reply: LeaseReply) -> None:
        """Take an answer to this node's own request, from whoever leads."""
        if self._components.lease.hear_reply(reply):
            self._components.watchdog.renewed()
