# SPDX-License-Identifier: LGPL-2.1-or-later
"""A parent's service to its children: its own status, and the routes and exports of all nodes.

The parent sends its children's routes and exports to the other nodes of the mesh. It sends each child the
routes of all nodes, but only the exports to which that child has subscribed. Both go out in batches.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from synod.base.batching import BatchTimer
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.protocol.effects import CloseStream, PublishFact
from synod.engine.protocol.messages import (
    EXPORTS_MAX,
    Announce,
    Attach,
    NodeReady,
    NodeRoute,
    ParentHealth,
    ParentStatus,
    Ready,
    RouteChange,
    RouteLost,
    RouteUpdates,
)
from synod.engine.tiers.choice import CHILDREN
from synod.engine.tiers.routes import Routes
from synod.log.protocol.quorum import majority
from synod.log.relay.machine import RelayedLog

STATUS_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The interval of a parent's status, which shows an idle child that the parent's engine still works."""
LOAD_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The delay before a changed load is gossiped, so that a failover causes few updates."""
NO_PARENT: Final = NodeName("")


@dataclass(slots=True)
class _Child:
    units: frozenset[UnitName]
    unresponsive: tuple[NodeName, ...]
    offset: int
    """How many of the queued changes the child already has."""
    has_announced: bool = False


class Children:
    """The CHILD streams of this node. Owns the view's ``children``."""

    def __init__(
        self,
        view: NodeView,
        log: RelayedLog,
        readiness: Readiness,
        routes: Routes,
        has_failed: Callable[[], bool],
        has_timed_out: Callable[[NodeName], bool],
    ) -> None:
        """``has_failed`` returns whether this node has given up following the log.

        ``has_timed_out`` returns whether the machine of an unreachable node has fallen silent.
        """
        self._has_timed_out = has_timed_out
        self._view = view
        self._log = log
        self._readiness = readiness
        self._routes = routes
        self._has_failed = has_failed
        self._agent: Final = f"{view.boot}/{view.agent}"
        self._streams: dict[NodeName, None] = {}
        """The peers of all CHILD streams, attached or not."""
        self._attached: Final[dict[NodeName, _Child]] = {}
        view.share_children(self._attached)
        self._told_health: ParentHealth | None = None
        self._status_at: Usec | None = None
        self._published_load = -1
        self._publish_at: Usec | None = None
        self._greeted: dict[tuple[NodeName, NodeName], None] = {}
        """The routes in the mesh (NodeView.routes) on which the complete table was sent."""
        self._for_mesh: list[RouteChange] = []
        self._for_children: list[RouteChange] = []
        self._sequence = 0
        self._timer = BatchTimer()
        self._announced_boot = ""
        """The incarnation of this node whose exports the children have; "" until it has read its units."""

    # The streams of children

    def connected(self, peer: NodeName) -> None:
        """Offer this node as a parent on a new CHILD stream, if it accepts children."""
        self._streams[peer] = None
        if self._told_health is not None:
            self._view.outbox.send(peer, self._status(self._told_health))

    def lost(self, peer: NodeName, *, is_silent: bool, is_hung: bool) -> None:
        """Report the end of a CHILD stream to the mesh."""
        self._streams.pop(peer, None)
        if self._attached.pop(peer, None) is not None:
            self._change(RouteLost(node=peer, is_silent=is_silent, is_hung=is_hung))

    def attach(self, peer: NodeName, message: Attach) -> None:
        """Accept a child or its new subscription, and send it the routes and exports that it lacks."""
        view, old = self._view, self._attached.get(peer)
        if self._told_health is None:
            view.outbox.put(CloseStream(peer=peer, reason="this node is not a parent"))
            return
        unresponsive = tuple(name for name in view.state.mesh if name in message.unresponsive)
        child = _Child(frozenset(message.units), unresponsive, len(self._for_children))
        names = list(dict.fromkeys([view.me, *view.connected, *view.detours, *view.relayed]))
        changes: list[RouteChange] = []
        if old is not None:
            child.has_announced, changes = (
                old.has_announced,
                _only(old.units, self._for_children[old.offset :]),
            )
            added, exports_of = child.units - old.units, self._readiness.exports_of
            names = [name for name in names if name == view.me or not added.isdisjoint(exports_of(name))]
        self._attached[peer] = child
        changes += [self._describe(name) for name in names]
        messages = self._updates(_only(child.units, changes), is_complete=old is None)
        for update in [*messages[:-1], replace(messages[-1], units=message.units)]:
            view.outbox.send(peer, update)
        if old is None or old.unresponsive != child.unresponsive:
            self._set_route(peer, self._readiness.announcement(peer) if child.has_announced else None)

    def receive_exports(self, peer: NodeName, message: Announce | Ready) -> None:
        """Apply the exports of a child, and pass them on."""
        if peer not in self._attached:
            return
        if isinstance(message, Announce):
            self._attached[peer].has_announced = True
            self._set_route(peer, message)
        elif message.is_up and len(self._readiness.exports_of(peer)) >= EXPORTS_MAX:
            self._view.outbox.put(CloseStream(peer=peer, reason=f"it runs more than {EXPORTS_MAX} units"))
        else:
            self._change(NodeReady(node=peer, ready=message))

    def _set_route(self, peer: NodeName, exports: Announce | None) -> None:
        unresponsive = self._attached[peer].unresponsive
        self._change(NodeRoute(node=peer, parent=self._view.me, unresponsive=unresponsive, exports=exports))

    def _change(self, change: RouteChange) -> None:
        self._for_mesh.append(change)
        self._routes.apply(self._view.me, change)

    # Changes of other nodes

    def route_changed(self, node: NodeName) -> None:
        """Queue a node's present route and exports for the children."""
        if self._attached:
            self._for_children.append(self._describe(node))

    def export_changed(self, node: NodeName, message: Ready) -> None:
        """Queue a change of an export for the children that have subscribed to the unit."""
        if self._attached:
            self._for_children.append(NodeReady(node=node, ready=message))

    def forget_greeting(self, relay: NodeName, node: NodeName | None) -> None:
        """Send the complete table again on a mesh route; without ``node``, on all routes of a peer."""
        for route in list(self._greeted):
            if route == (relay, node) or (node is None and relay in route):
                del self._greeted[route]

    def _describe(self, node: NodeName) -> RouteChange:
        view = self._view
        if not view.is_reachable(node):
            return RouteLost(node=node, is_silent=self._has_timed_out(node))
        is_confirmed = bool(self._announced_boot) if node == view.me else self._readiness.has_route(node)
        exports = self._readiness.announcement(node) if is_confirmed else None
        return replace(view.relayed.get(node) or NodeRoute(node=node, parent=NO_PARENT), exports=exports)

    # Sending

    def reconcile(self, *, is_parent: bool) -> None:
        """Send what is due. A node that is no parent closes the streams of its former children."""
        view = self._view
        if is_parent:
            self._send_status()
            self._publish_load()
            self._greet()
            if self._announced_boot != view.boot and view.is_current and view.are_units_read:
                self._announced_boot = view.boot
                self.route_changed(view.me)
        elif self._told_health is not None:
            self._told_health = self._status_at = self._publish_at = None
            for peer in list(self._streams):
                view.outbox.put(CloseStream(peer=peer, reason="this node is no longer a parent"))
        has_work = bool(self._for_mesh or self._for_children)
        if self._timer.take(view.now, len(self._attached), has_work=has_work):
            self.flush()
        view.timers.set(self, sooner(self._timer.deadline, sooner(self._status_at, self._publish_at)))

    def flush(self) -> None:
        """Send the queued changes now. A barrier or its reply must not overtake them."""
        if self._for_mesh:
            changes, self._for_mesh = self._for_mesh, []
            self._send_to_mesh(self._updates(changes))
        if not self._for_children:
            return
        changes, self._for_children = self._for_children, []
        shared: dict[tuple[frozenset[UnitName], int], list[RouteUpdates]] = {}
        for name, child in self._attached.items():
            key, child.offset = (child.units, child.offset), 0
            if key not in shared:
                wanted = _only(child.units, changes[key[1] :])
                shared[key] = self._updates(wanted) if wanted else []
            for message in shared[key]:
                self._view.outbox.send(name, message)

    def _greet(self) -> None:
        for route in self._view.routes:
            if route not in self._greeted:
                self.flush()
                self._greeted[route] = None
                table = self._updates(self._routes.own_children(), is_complete=True)
                self._view.outbox.send_via(route[0], route[1], table[0])
                self._send_to_mesh(table[1:])  # on every route, or a later change could overtake these

    def _send_to_mesh(self, messages: list[RouteUpdates]) -> None:
        for message in messages:
            for relay, node in self._greeted:
                self._view.outbox.send_via(relay, node, message)

    def _updates(self, changes: list[RouteChange], *, is_complete: bool = False) -> list[RouteUpdates]:
        """Return at least one message with the changes, each with at most about EXPORTS_MAX items."""
        parts: list[list[RouteChange]] = [[]]
        count = 0
        for change in changes:
            announced = change.exports if isinstance(change, NodeRoute) else None
            size = 1 + (0 if announced is None else len(announced.exports))
            if parts[-1] and count + size > EXPORTS_MAX:
                parts.append([])
                count = 0
            parts[-1].append(change)
            count += size
        first, self._sequence = self._sequence + 1, self._sequence + len(parts)
        return [
            RouteUpdates(
                agent=self._agent,
                sequence=first + place,
                changes=tuple(part),
                is_complete=is_complete and not place,
            )
            for place, part in enumerate(parts)
        ]

    def _send_status(self) -> None:
        health, now = self._health, self._view.now
        if health is not self._told_health or self._status_at is None or self._status_at <= now:
            self._told_health, self._status_at = health, Usec(now + STATUS_USEC)
            status = self._status(health)
            for peer in self._streams:
                self._view.outbox.send(peer, status)

    def _status(self, health: ParentHealth) -> ParentStatus:
        return ParentStatus(health=health, commit=self._log.commit_index, is_external=self._log.is_external)

    @property
    def _health(self) -> ParentHealth:
        view, voters = self._view, self._log.voters
        is_quorate = self._log.backend.quorate  # leases are renewed even while the log takes no write
        if self._has_failed() or (self._log.is_external and not is_quorate):
            return ParentHealth.CUT_OFF
        if view.is_shutting_down or view.is_leaving:
            return ParentHealth.LEAVING
        if is_quorate and view.is_current and (view.is_leading or self._log.leader in view.connected):
            return ParentHealth.SERVING
        reached = sum(name == view.me or name in view.connected for name in voters)
        return ParentHealth.CUT_OFF if voters and reached < majority(len(voters)) else ParentHealth.NO_LEADER

    def _publish_load(self) -> None:
        if self._published_load == len(self._attached):
            self._publish_at = None
        elif self._publish_at is None:
            self._publish_at = Usec(self._view.now + LOAD_USEC)
        elif self._publish_at <= self._view.now:
            self._published_load, self._publish_at = len(self._attached), None
            self._view.outbox.put(PublishFact(name=CHILDREN, value=str(self._published_load)))


def _only(units: frozenset[UnitName], changes: list[RouteChange]) -> list[RouteChange]:
    """Return the changes without the exports of other units."""
    kept: list[RouteChange] = []
    for change in changes:
        if isinstance(change, NodeRoute) and change.exports is not None and change.exports.exports:
            exports = tuple(export for export in change.exports.exports if export.unit in units)
            kept.append(replace(change, exports=replace(change.exports, exports=exports)))
        elif not isinstance(change, NodeReady) or change.ready.unit in units:
            kept.append(change)
    return kept
