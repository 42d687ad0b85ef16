# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which nodes this node reaches through the tiers, and what those nodes export.

This node keeps a *route table* for each node that routes for it. In the mesh, each parent's table lists that
parent's children. A child has only its parent's table, which lists all nodes. A table begins with a complete
RouteUpdates message, and later messages change it. It is dropped when no intact route to its sender is left,
and the exports in it are then unconfirmed (dependencies/readiness.py).
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.ids import NodeName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.protocol.messages import (
    Announce,
    NodeReady,
    NodeRoute,
    Ready,
    RouteChange,
    RouteLost,
    RouteUpdates,
)

PARENT_TABLE: Final = NodeName("the parent")
"""The key of the parent's table. A former voter may also get that node's table of children, by a relay."""

ReceiveExports = Callable[[NodeName, Announce | Ready, str], None]
"""Passes a node's message to the components, with the name of the route on which it has arrived."""
RouteChanged = Callable[[NodeName, RouteLost | None], None]
"""Called when a node's route was set or removed, with its parent's report if that has lost the stream."""


@dataclass(slots=True)
class _Table:
    agent: str = ""
    sequence: int = 0
    peers: dict[NodeName, None] = field(default_factory=dict)
    """The peers through which the table arrives: its sender, or relays."""
    nodes: dict[NodeName, NodeRoute] = field(default_factory=dict)


class Routes:
    """The route tables. Owns the view's ``relayed``."""

    def __init__(
        self, view: NodeView, readiness: Readiness, receive_exports: ReceiveExports, changed: RouteChanged
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._receive_exports = receive_exports
        self._changed = changed
        self._tables: Final = {view.me: _Table()}
        self._newest: Final[dict[NodeName, NodeRoute]] = {}
        """The route in use for each node. Two tables list a child while it changes its parent."""
        view.share_relayed(self._newest)

    def next_hop(self, node: NodeName) -> NodeName | None:
        """Return the peer to which a message for a node goes, or None if the node cannot be reached."""
        view = self._view
        if node in view.connected:
            return node
        route = self._newest.get(node)
        if route is None:
            return next(iter(view.detours.get(node, {})), None)
        if view.parent is not None:
            return view.parent
        if route.parent == view.me:
            return node
        if route.parent in view.connected:
            return route.parent
        return next(iter(view.detours.get(route.parent, {})), None)

    def own_children(self) -> list[RouteChange]:
        """Describe this node's children, with the present exports of those that have announced them."""
        return [
            replace(route, exports=self._readiness.announcement(name) if route.exports is not None else None)
            for name, route in self._tables[self._view.me].nodes.items()
        ]

    def receive(self, sender: NodeName, message: RouteUpdates, *, by: NodeName) -> None:
        """Apply a message that has arrived from the peer ``by``, unless another route was faster."""
        table = self._tables.get(sender)
        if message.is_complete:
            table = self._tables.setdefault(sender, _Table())
            table.peers[by] = None
            if table.agent == message.agent and message.sequence <= table.sequence:
                return
            listed = {change.node for change in message.changes}
            for node in [node for node in table.nodes if node not in listed]:
                self._remove(sender, node, None)
        elif table is None or table.agent != message.agent or message.sequence <= table.sequence:
            return
        table.agent, table.sequence = message.agent, message.sequence
        for change in message.changes:
            self.apply(sender, change)

    def apply(self, sender: NodeName, change: RouteChange) -> None:
        """Change the table of ``sender``, which is this node for its own children."""
        node, nodes = change.node, self._tables[sender].nodes
        if node == self._view.me:
            return
        match change:
            case NodeRoute():
                nodes[node] = self._newest[node] = change
                if change.exports is None:
                    self._readiness.route_lost(node, by=_route_name(sender))
                else:
                    self._receive_exports(node, change.exports, _route_name(sender))
                self._changed(node, None)
            case NodeReady() if node in nodes:
                self._receive_exports(node, change.ready, _route_name(sender))
            case RouteLost() if node in nodes:
                self._remove(sender, node, change)

    def lost(self, peer: NodeName) -> None:
        """Drop every route through a peer whose stream has ended, or that is no longer the parent."""
        for sender in list(self._tables):
            self.route_lost(sender, by=peer)

    def route_lost(self, sender: NodeName, *, by: NodeName) -> None:
        """Drop the route to a table's sender through the peer ``by``: messages on it may have been lost."""
        table = self._tables.get(sender)
        if table is None or by not in table.peers:
            return
        del table.peers[by]
        if not table.peers:
            for node in list(table.nodes):
                self._remove(sender, node, None)
            del self._tables[sender]

    def _remove(self, sender: NodeName, node: NodeName, report: RouteLost | None) -> None:
        del self._tables[sender].nodes[node], self._newest[node]
        self._readiness.route_lost(node, by=_route_name(sender))
        for table in self._tables.values():
            if node in table.nodes:
                self._newest[node] = table.nodes[node]
        self._changed(node, report)


def _route_name(sender: NodeName) -> str:
    """Return a name for the route through a table. It differs from all names of peers."""
    return f"table of {sender}"
