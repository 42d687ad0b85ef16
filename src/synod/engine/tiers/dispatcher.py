# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects the components of the tiers to each other, to the streams and to the rest of the engine."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.streams import StreamKind
from synod.engine.cluster.log_adapter import LogAdapter
from synod.engine.components import Components
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import SetStreams
from synod.engine.protocol.messages import (
    Attach,
    MeshUpdate,
    ParentStatus,
    Ready,
    Routable,
    Routed,
    RouteLost,
    RouteUpdates,
)
from synod.engine.tiers.attachment import Attachment
from synod.engine.tiers.children import Children
from synod.engine.tiers.choice import Choice
from synod.engine.tiers.lease_batches import LeaseBatches
from synod.engine.tiers.routes import PARENT_TABLE, ReceiveExports, Routes
from synod.engine.tiers.stalls import Stalls
from synod.engine.tiers.subscription import Subscription
from synod.engine.tiers.topology import Topology
from synod.log.protocol.events import SetParent, SetTier
from synod.model.commands import NodeState, RequestedRole

HOPS_MAX: Final = 4
"""The streams on the longest route: from a child to its parent, a relay, another parent and its child."""


class Tiers:
    """This node as a child, as a parent, or in a cluster with a single tier."""

    def __init__(
        self,
        view: NodeView,
        components: Components,
        log: LogAdapter,
        members: Mapping[NodeName, RequestedRole],
        receive_exports: ReceiveExports,
    ) -> None:
        self._view = view
        self._components = components
        self._log = log
        readiness, lease = components.readiness, components.lease
        self._topology: Final = Topology(view, log.core, members)
        self.routes: Final = Routes(view, readiness, receive_exports, self._route_changed)
        self.children: Final = Children(
            view,
            log.core,
            readiness,
            self.routes,
            lambda: lease.is_abandoned,
            components.floating.contacts.has_timed_out,
        )
        self.leases: Final = LeaseBatches(view, lease)
        self.stalls: Final = Stalls(view)
        self.subscription: Final = Subscription(view, readiness)
        choice = Choice(view, components.suspicions)
        self.attachment: Final = Attachment(
            view, log.core, lease, self._topology, choice, self._parent_changed
        )
        self._mesh = self._topology.mesh
        """The mesh that the peers were told."""
        self._streams: SetStreams | None = None
        self._tier = SetTier(is_child=False, may_lead=True)
        self._attach: Attach | None = None
        """What the present parent was last told."""
        self._announced_boot = ""
        """The incarnation whose exports the present parent has."""
        readiness.observe(self._published)
        view.outbox.share_router(self._route)

    def reconcile(self) -> None:
        """Adapt the streams to the mesh, and send what is due. Called when a step has no other work."""
        view, topology = self._view, self._topology
        has_had_mesh = view.state.mesh_index or topology.mesh.index or self._mesh.index
        if self._streams is not None and not has_had_mesh:
            return
        topology.reconcile()
        if self._mesh is not topology.mesh:
            self._mesh = topology.mesh
            self.attachment.mesh_changed()
            for peer in self._components.peers.kinds:
                self._send_mesh(peer)
        self.attachment.reconcile()
        tier = SetTier(is_child=view.is_child, may_lead=not (view.is_satellite and topology.mesh.nodes))
        if tier != self._tier:
            self._tier = tier
            self._log.post(tier)
        self._update_parent()
        self.children.reconcile(is_parent=topology.is_parent)
        self.leases.reconcile()
        self.stalls.reconcile()
        streams = SetStreams(
            mesh=topology.mesh_peers,
            parents=self.attachment.streams,
            candidates=topology.mesh.nodes if view.is_child and topology.is_known else (),
            is_idle=self._components.lease.is_suspended,
        )
        if streams != self._streams:
            self._streams = streams
            view.outbox.put(streams)

    # Streams and messages

    def connected(self, peer: NodeName, kind: StreamKind) -> None:
        """Handle a new stream of any kind."""
        if self._mesh.index or kind is StreamKind.CHILD:
            self._send_mesh(peer)
        if kind is StreamKind.CHILD:
            self.children.connected(peer)

    def _send_mesh(self, peer: NodeName) -> None:
        if self._topology.is_known and self._view.is_member and not self._view.is_satellite:
            self._view.outbox.send(peer, self._topology.mesh)

    def receive(self, peer: NodeName, message: MeshUpdate | ParentStatus | Attach) -> None:
        """Handle a message with which a child and a parent find each other."""
        match message:
            case MeshUpdate():
                self._topology.receive(message)
            case ParentStatus():
                self.attachment.receive(peer, message)
            case Attach():
                self.children.attach(peer, message)
                self._components.replica.child_attached(peer)

    def receive_routes(self, sender: NodeName, message: RouteUpdates, *, by: NodeName) -> None:
        """Handle the routes from the parent, or from a node of the mesh."""
        if by == self._view.parent and message.units is not None:
            self._components.readiness.set_subscribed(frozenset(message.units))
        if by == self._view.parent:
            self.routes.receive(PARENT_TABLE, message, by=by)
        elif by in self._view.connected:
            self.routes.receive(sender, message, by=by)

    def _route(self, target: NodeName, message: Routable) -> bool:
        if target in self._view.relayed:
            self.forward(Routed(source=self._view.me, target=target, message=message))
        return target in self._view.relayed

    def forward(self, message: Routed) -> None:
        """Send a message one stream closer to its target, or drop it if there is no route."""
        peer = self.routes.next_hop(message.target)
        if peer is not None and 0 <= message.hops < HOPS_MAX:
            self.children.flush()
            self._view.outbox.send(peer, replace(message, hops=message.hops + 1))

    def _route_changed(self, node: NodeName, report: RouteLost | None) -> None:
        view, components = self._view, self._components
        if node in view.relayed:
            components.floating.contacts.reached(node)
        elif report is not None:
            components.floating.contacts.lost(node, is_timeout=report.is_silent and not report.is_hung)
        self.children.route_changed(node)
        if node in view.relayed:
            components.failure_detector.note_contact(node)
            return
        if not view.is_child and node not in view.connected:
            components.failure_detector.child_detached(node, report)
        if node in view.state.nodes and view.state.nodes[node].state is NodeState.LEFT:
            components.peers.reconcile()

    # This node as a child

    def _parent_changed(self, previous: NodeName | None) -> None:
        view, components = self._view, self._components
        self._attach, self._announced_boot = None, ""
        if previous is not None:
            self.routes.lost(previous)
        self._log.post(SetParent(parent=view.parent))
        if not view.is_child:
            components.readiness.set_subscribed(None)
        if view.parent is not None:
            self.subscription.note(())
            components.lease.renew_now()
            components.proposals.retry_all()
            components.replica.connected(view.parent)

    def _update_parent(self) -> None:
        view, parent = self._view, self._view.parent
        if parent is None:
            return
        attach = Attach(units=self.subscription.units, unresponsive=self.attachment.unresponsive)
        if attach != self._attach:
            self._attach = attach
            view.outbox.send(parent, attach)
        if self._announced_boot != view.boot and self._components.reporter.observations.is_complete:
            self._announced_boot = view.boot
            self._components.readiness.announce(parent, parent)

    def _published(self, message: Ready) -> None:
        self.children.export_changed(self._view.me, message)
        if self._view.parent is not None and self._announced_boot:
            self._view.outbox.send(self._view.parent, message)
