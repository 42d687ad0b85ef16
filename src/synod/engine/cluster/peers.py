# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells the host the members, and records which peers are connected or reachable through a relay.

A *stream* is the TLS connection between two agents. A *detour* is a route to a disconnected node through a
relay: a peer that is connected to both nodes.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from synod.base.ids import NodeName
from synod.base.streams import StreamKind
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Connect, Disconnect
from synod.model.commands import NodeState, RequestedRole


class Peers:
    """The members that the host knows, the connected peers, and the routes through relays."""

    def __init__(self, view: NodeView, suspicions: Suspicions) -> None:
        self._view = view
        self._suspicions = suspicions
        self._links: dict[NodeName, Connect] = {}
        self._roles: dict[NodeName, RequestedRole] = {}
        self._kinds: dict[NodeName, StreamKind] = {}
        self.kinds: Final[Mapping[NodeName, StreamKind]] = self._kinds
        """The peers of all streams, each with the kind of its stream."""
        self._connected: dict[NodeName, None] = {}
        self._detours: dict[NodeName, dict[NodeName, None]] = {}
        view.share_peers(self._connected, self._detours)

    def connected(self, peer: NodeName, role: RequestedRole, kind: StreamKind) -> None:
        """Record a new stream to a peer that joined with ``role``."""
        self._roles[peer], self._kinds[peer] = role, kind
        if kind is StreamKind.MESH:
            self._remove_detours(peer)
            self._connected[peer] = None

    def role(self, peer: NodeName) -> RequestedRole:
        """Return the role of a peer's last stream, or the role with the fewest rights if it had none."""
        return self._roles.get(peer, RequestedRole.SATELLITE)

    def may_relay(self, peer: NodeName) -> bool:
        """Whether a peer is believed when it names the source of a message. A satellite is not."""
        return self.role(peer) is not RequestedRole.SATELLITE

    def disconnected(self, peer: NodeName) -> None:
        """Record that the stream to a peer has ended."""
        if self._kinds.pop(peer, StreamKind.MESH) is StreamKind.MESH:
            self._remove_detours(peer)
            self._connected.pop(peer, None)

    def add_detour(self, node: NodeName, relay: NodeName) -> None:
        """Record that a node without a stream to this node can be reached through a peer."""
        if self.may_relay(relay):
            self._detours.setdefault(node, {})[relay] = None

    def remove_detour(self, node: NodeName, relay: NodeName) -> None:
        """Forget the route to a node through a peer, if there is such a route."""
        relays = self._detours.get(node, {})
        relays.pop(relay, None)
        if not relays:
            self._detours.pop(node, None)

    def _remove_detours(self, peer: NodeName) -> None:
        """Forget all routes to a peer and through it."""
        self._detours.pop(peer, None)
        for node in list(self._detours):
            self.remove_detour(node, peer)

    def replayed(self) -> None:
        """Request every stream again after the replay of the log, and close streams to former members."""
        past = tuple(self._links)
        self._links.clear()
        self.reconcile()
        self._drop(name for name in past if name not in self._links)

    def reconcile(self, changed: Iterable[NodeName] | None = None) -> None:
        """Tell the host every member. A node that has left keeps its stream, to receive that commit.

        During a replay, streams are only added. An old entry may remove a member or name an old certificate.
        Acting on it could disconnect this node from the leader, and then the replay would never end.

        With ``changed``, only those nodes are checked.
        """
        view, nodes = self._view, self._view.state.nodes
        names = dict.fromkeys([*nodes, *self._links] if changed is None else changed)
        members = {
            name: Connect(
                peer=name,
                address=node.address,
                port=node.port,
                fingerprint=node.fingerprint,
                role=node.role,
                address_serial=node.address_serial,
            )
            for name, node in [(name, nodes[name]) for name in names if name in nodes]
            if name != view.me and (node.state is not NodeState.LEFT or view.is_in_contact(name))
        }
        is_replay = not view.is_registered
        gone = [] if is_replay else [name for name in names if name in self._links and name not in members]
        for name in gone:
            del self._links[name]
        self._drop(gone)
        for name, link in members.items():
            if self._links.get(name) != link and not (is_replay and name in self._links):
                self._links[name] = link
                view.outbox.put(link)

    def _drop(self, names: Iterable[NodeName]) -> None:
        for name in names:
            self._suspicions.forget(name)
            self._view.outbox.put(Disconnect(peer=name))
