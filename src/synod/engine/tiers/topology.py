# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which nodes form the mesh, and so which streams this node opens.

The leader commits the mesh to the log (cluster/leader.py). But a node needs a stream before it can read the
log, and its own copy may be old. So nodes also send each other the newest mesh that they know.
"""

from collections.abc import Mapping
from typing import Final

from synod.base.ids import NodeName
from synod.engine.cluster.leader import SINGLE_TIER_NODES_MAX
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import MeshUpdate
from synod.log.protocol.interface import LogCore
from synod.model.commands import RequestedRole

_GUESSED: Final = -1
"""The index of a mesh that a joining node assumes until a member has told it the real mesh."""


class Topology:
    """The newest mesh that this node knows. Owns the view's ``is_child``."""

    def __init__(self, view: NodeView, log: LogCore, members: Mapping[NodeName, RequestedRole]) -> None:
        """``members`` are the members that the host has saved, including this node, with their roles."""
        self._view = view
        self._log = log
        self.mesh = MeshUpdate(index=0, nodes=())
        self._saved: Final = [
            name for name, role in members.items() if role.may_administer and name != view.me
        ]
        if len(members) > SINGLE_TIER_NODES_MAX:
            self.mesh = MeshUpdate(index=_GUESSED, nodes=tuple(self._saved))

    @property
    def is_known(self) -> bool:
        """Whether the mesh comes from the log, directly or through a peer."""
        return self.mesh.index != _GUESSED

    @property
    def is_parent(self) -> bool:
        """Whether this node accepts children."""
        return self._view.me in self.mesh.nodes

    @property
    def mesh_peers(self) -> tuple[NodeName, ...] | None:
        """The peers to which this node opens MESH streams; None for all members."""
        if not self.mesh.nodes:
            return None
        names = () if self._view.is_child else dict.fromkeys(self.mesh.nodes + self._log.electors)
        return tuple(name for name in names if name != self._view.me)

    @property
    def fallbacks(self) -> list[NodeName]:
        """The members outside the mesh that may know a newer mesh, and would be believed."""
        view = self._view
        listed = [name for name, row in view.state.nodes.items() if row.role.may_administer]
        names = dict.fromkeys(listed + self._saved)
        return [name for name in names if name != view.me and name not in self.mesh.nodes]

    def receive(self, message: MeshUpdate) -> None:
        """Adopt a peer's mesh if it is newer."""
        if message.index > self.mesh.index:
            self.mesh = message
            self.reconcile()

    def reconcile(self) -> None:
        """Adopt the mesh of the replicated state if it is newer, and decide whether this node is a child."""
        view, log = self._view, self._log
        if view.state.mesh_index > self.mesh.index and view.is_member:
            self.mesh = MeshUpdate(index=view.state.mesh_index, nodes=view.state.mesh)
        is_outside = bool(self.mesh.nodes) and not self.is_parent and not view.is_leading
        # The mesh is committed, so it overrides older knowledge of this node's vote. The length of the log
        # proves nothing: the leader may have dropped this node before it learned which entries count.
        is_voter = view.me in log.electors and max(log.commit_index, log.voter_index) >= self.mesh.index
        view.set_child(is_child=is_outside and not is_voter)
