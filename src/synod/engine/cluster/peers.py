# SPDX-License-Identifier: LGPL-2.1-or-later
"""Streams: whom this node keeps one to."""

from collections.abc import Iterable

from synod.base.ids import NodeName
from synod.engine.cluster.suspicion import Suspicions
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Connect, Disconnect
from synod.model.commands import NodeState


class Peers:
    """The streams that were asked for."""

    def __init__(self, view: NodeView, suspicions: Suspicions) -> None:
        self._view = view
        self._suspicions = suspicions
        self._links: dict[NodeName, tuple[str, int, str]] = {}

    def replayed(self) -> None:
        """Ask for every stream anew, and for none that only the past knew: now the state is today's."""
        past = tuple(self._links)
        self._links.clear()
        self.reconcile()
        self._drop(name for name in past if name not in self._links)

    def reconcile(self) -> None:
        """Keep a stream to every member; one that has left is heard out, so that it learns that it has.

        A replay of the log only adds: a member may be gone for a while, or have an old certificate, and to
        act on that could cut this node off from the leader, so that the replay would never end.
        """
        view = self._view
        members = {
            name: (node.address, node.port, node.fingerprint)
            for name, node in view.state.nodes.items()
            if name != view.me and (node.state is not NodeState.LEFT or name in view.connected)
        }
        is_replay = not view.is_registered
        gone = [] if is_replay else [name for name in self._links if name not in members]
        for name in gone:
            del self._links[name]
        self._drop(gone)
        for name, link in members.items():
            if self._links.get(name) != link and not (is_replay and name in self._links):
                self._links[name] = link
                address, port, fingerprint = link
                view.put(Connect(peer=name, address=address, port=port, fingerprint=fingerprint))

    def _drop(self, names: Iterable[NodeName]) -> None:
        for name in names:
            self._suspicions.forget(name)
            self._view.put(Disconnect(peer=name))
