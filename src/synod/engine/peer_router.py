# SPDX-License-Identifier: LGPL-2.1-or-later
"""Routes each message from a peer to its component, and announces this node's units on every new route.

A *route* to a node is either the direct stream to that node, or a *detour* through a relay: a peer that is
connected to both nodes. To *greet* a node is to send it an Announce message, which lists all units that are
up on this node. Routes from and to children are in tiers/.
"""

from collections.abc import Mapping
from typing import Final, assert_never

from synod.base.ids import NodeName
from synod.base.streams import StreamKind
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.components import Components
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Send
from synod.engine.protocol.messages import (
    Announce,
    Attach,
    Barrier,
    BarrierDone,
    FenceDone,
    FenceOrder,
    LeaseReply,
    LeaseRequest,
    ManualFence,
    ManualFenceDone,
    MeshUpdate,
    Offers,
    ParentStatus,
    PeerMessage,
    PrefetchHint,
    Reachability,
    Ready,
    Relay,
    Relayable,
    RemoteJob,
    RemoteJobDone,
    Routed,
    RouteUpdates,
    Safety,
    StateChecksum,
    TicketLeaseReply,
    TicketLeaseRequest,
)
from synod.engine.tiers.dispatcher import Tiers
from synod.log.protocol import events
from synod.log.protocol.messages import Message
from synod.model.commands import RequestedRole


class PeerRouter:
    """Handles the messages on streams, and the beginning and end of streams."""

    def __init__(
        self,
        view: NodeView,
        components: Components,
        log: LogAdapter,
        members: Mapping[NodeName, RequestedRole],
    ) -> None:
        self._view = view
        self._components = components
        self._log = log
        self.tiers: Final = Tiers(view, components, log, members, self._receive_exports)
        self._greeted: dict[tuple[NodeName, NodeName], None] = {}
        """The routes (NodeView.routes) on which this node has announced its units."""

    def connected(self, peer: NodeName, role: RequestedRole, kind: StreamKind) -> None:
        """Handle a new stream to a peer."""
        self._components.peers.connected(peer, role, kind)
        self._components.floating.contacts.reached(peer)
        self.tiers.connected(peer, kind)
        if kind is not StreamKind.MESH:
            return
        self._forget_greetings(peer)
        self.tiers.children.route_changed(peer)
        if self._components.failure_detector.restores_majority(peer):
            self._log.post(events.MajorityReconnected())
        self._log.post(events.PeerConnected(peer=peer))
        self._components.failure_detector.connected(peer)
        self._components.replica.connected(peer)

    def lost(self, peer: NodeName, *, is_silent: bool, is_hung: bool) -> None:
        """Handle the end of the stream to a peer. The flags are those of the event PeerLost."""
        kind, affected = self._components.peers.kinds.get(peer), [peer, *self._view.detours]
        self._components.peers.disconnected(peer)
        self._components.floating.contacts.lost(peer, is_timeout=is_silent and not is_hung)
        self._log.post(events.PeerLost(peer=peer))
        if kind is StreamKind.PARENT:
            self.tiers.attachment.lost(peer)
        elif kind is StreamKind.CHILD:
            self.tiers.leases.forget(peer)
            self.tiers.children.lost(peer, is_silent=is_silent, is_hung=is_hung)
        else:
            self._lost_in_mesh(peer, is_silent=is_silent, is_hung=is_hung)
            for node in affected:
                self.tiers.children.route_changed(node)

    def _lost_in_mesh(self, peer: NodeName, *, is_silent: bool, is_hung: bool) -> None:
        self._forget_greetings(peer)
        self._components.failure_detector.disconnected(peer, is_silent=is_silent, is_hung=is_hung)
        for relay in self._components.failure_detector.connected_peers(peer):
            self._components.peers.add_detour(peer, relay)
        self._components.lease.forget(peer)
        self._components.readiness.lost(peer)
        self._components.peers.reconcile()
        self.tiers.routes.lost(peer)

    def _forget_greetings(self, peer: NodeName) -> None:
        """Mark the routes to a peer and through it for a new greeting: they may have lost messages."""
        self._greeted = {route: None for route in self._greeted if peer not in route}
        self.tiers.children.forget_greeting(peer, None)

    def greet(self) -> None:
        """Announce this node's units on every new route.

        This waits until the agent has read the units, because an empty announcement could be false.
        """
        view = self._view
        may_have_new_route = len(self._greeted) != len(view.connected) or bool(view.detours)
        if not may_have_new_route or not self._components.reporter.observations.is_complete:
            return
        for route in view.routes:
            if route not in self._greeted:
                self._greeted[route] = None
                self._components.readiness.announce(*route)

    def greet_again(self) -> None:
        """Make the next greet() announce on every route, because this node is a new incarnation."""
        self._greeted.clear()

    def receive(self, peer: NodeName, message: Message | PeerMessage | Relay) -> None:
        """Handle a message from a connected peer, if that peer has the right to send it."""
        checked = self._components.authorization.check(peer, message)
        if checked is not None:
            self._route(peer, checked)

    def _route(self, peer: NodeName, message: Message | PeerMessage | Relay) -> None:
        match message:
            case Relay(source=source, target=target, message=inner):
                if target == self._view.me:
                    self._receive_direct(source, inner, by=peer)
                elif target in self._view.connected and not self._view.is_satellite:
                    self._view.outbox.put(Send(peer=target, message=message))
            case _ if isinstance(message, Message):
                self._log.post(events.Receive(peer=peer, message=message))
            case PrefetchHint():
                self._components.prefetch.receive(message)
            case StateChecksum():
                self._components.replica.receive(peer, message)
            case MeshUpdate() | ParentStatus() | Attach():
                self.tiers.receive(peer, message)
            case Routed():
                self._receive_routed(message)
            case _:
                self._receive_direct(peer, message, by=peer)

    def _receive_routed(self, message: Routed) -> None:
        if message.target == self._view.me:
            self.receive(message.source, message.message)
        elif not self._view.is_child:
            self.tiers.forward(message)

    def _receive_exports(self, node: NodeName, message: Announce | Ready, by: str) -> None:
        components = self._components
        if isinstance(message, Announce):
            components.readiness.receive_announce(node, message, by=by)
            components.barriers.resend_to(node)
            components.remote_jobs.resend_to(node)
            components.barriers.advance_served()
            return
        is_new = components.readiness.receive_ready(node, message)
        if is_new:
            self.tiers.children.export_changed(node, message)
        if message.is_up:
            components.barriers.advance_served()  # a provider whose barrier ended early may be up again
        elif is_new and message.is_stopping:
            with self._view.defects.confine(message.unit):
                components.mirrors.stopping(message.unit)

    def _receive_direct(  # noqa: C901 (a table, one case per kind)
        self, peer: NodeName, message: Relayable | Safety, *, by: NodeName
    ) -> None:
        components = self._components
        match message:
            case Announce() | Ready() if by not in self._view.connected:
                self.tiers.children.receive_exports(peer, message)
            case Announce() | Ready():
                self._receive_exports(peer, message, by)
                if isinstance(message, Announce):
                    self.tiers.children.route_changed(peer)
            case RouteUpdates():
                self.tiers.receive_routes(peer, message, by=by)
            case Barrier():
                # Until the units are read, a reply that no dependent runs here could be false. The peer
                # retries.
                if components.reporter.observations.is_complete:
                    with self._view.defects.confine(message.unit):
                        components.barriers.serve(peer, message)
            case BarrierDone():
                with self._view.defects.confine(message.unit):
                    components.barriers.receive_done(peer, message)
            case Offers():
                components.floating.contacts.receive(peer, message)
            case RemoteJob():
                with self._view.defects.confine(message.unit):
                    components.remote_jobs.execute(peer, message)
            case RemoteJobDone():
                components.remote_jobs.receive_done(peer, message)
            case LeaseRequest() if peer not in self._view.connected:
                self.tiers.leases.receive_request(peer, message)
            case LeaseRequest():
                components.lease.receive_request(peer, message)
            case LeaseReply():
                if peer == (self._view.parent or components.lease.leader):
                    self.renewed(message)
            case TicketLeaseRequest() | TicketLeaseReply():
                components.ticket_leases.receive(peer, message)
            case Reachability():
                if peer in self._view.connected:
                    components.failure_detector.receive(peer, message)
                    self._update_detour(peer, message)
            case FenceOrder():
                components.fencing.receive_request(peer, message)
            case FenceDone():
                components.fencing.receive_result(peer, message)
            case ManualFence():
                components.manual_fencing.receive_request(peer, message)
            case ManualFenceDone():
                components.manual_fencing.receive_reply(peer, message)
            case _:
                assert_never(message)

    def _update_detour(self, relay: NodeName, message: Reachability) -> None:
        """Update the detour through ``relay``, whose stream to another node has begun or ended."""
        self._components.peers.remove_detour(message.node, relay)
        self._greeted.pop((relay, message.node), None)
        self._components.readiness.route_lost(message.node, by=relay)
        if message.is_heard and message.node != self._view.me and message.node not in self._view.connected:
            self._components.peers.add_detour(message.node, relay)
        self.tiers.routes.route_lost(message.node, by=relay)
        self.tiers.children.forget_greeting(relay, message.node)
        self.tiers.children.route_changed(message.node)

    def renewed(self, reply: LeaseReply) -> None:
        """Handle the reply to a request for this node's lease, or for those of its children."""
        if reply.children:
            self.tiers.leases.receive_reply(reply)
        else:
            self._components.lease.receive_reply(reply)
