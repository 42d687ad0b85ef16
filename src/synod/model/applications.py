# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of all kinds of applications: dispatches their commands and the changes of nodes."""

from dataclasses import dataclass, field
from typing import Final, TypeAlias

from synod.base.codec import Codec
from synod.base.ids import NodeName
from synod.model.groups import GroupCommand, Groups, GroupView
from synod.model.inhibitors import AddInhibitor, Delay, InhibitorTable
from synod.model.locks import ChangeLocks, Claim, LockTable
from synod.model.node_events import NodeEvent, Nodes
from synod.model.ocf import Resource

ApplicationCommand: TypeAlias = ChangeLocks | GroupCommand
"""Each has a field ``node``, and only that node may propose it. None of them invalidates a plan."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Image:
    """The state in a snapshot. New fields go last, and have a default."""

    claims: tuple[Claim, ...] = ()
    view: GroupView = GroupView()  # noqa: RUF009 (immutable)
    inhibitors: tuple[AddInhibitor, ...] = ()
    delays: tuple[Delay, ...] = ()
    resources: tuple[Resource, ...] = ()


_IMAGES: Final = Codec({1: _Image}, is_strict=True)


@dataclass(slots=True, kw_only=True)
class Applications:
    """The part of ``ClusterState`` that belongs to applications."""

    locks: LockTable = field(default_factory=LockTable)
    groups: Groups = field(default_factory=Groups)
    inhibitors: InhibitorTable = field(default_factory=InhibitorTable)
    """``ClusterState`` applies their commands itself, because they affect units."""
    resources: dict[str, Resource] = field(default_factory=dict)
    """The OCF resources by name. ``ClusterState`` applies their commands too."""

    def apply(self, command: ApplicationCommand, nodes: Nodes, index: int) -> str:
        """Apply the entry at ``index``, or return why it is refused."""
        if command.node not in nodes:
            return f"'{command.node}' is not a node of this cluster"
        match command:
            case ChangeLocks():
                return self.locks.apply(command, nodes, index)
            case _:
                return self.groups.apply(command, nodes)

    def node_changed(self, node: NodeName, event: NodeEvent, nodes: Nodes, index: int) -> None:
        """Follow a change of a node. A single entry may report NEW_INCARNATION and then a state."""
        self.locks.node_changed(node, event, nodes, index)
        self.groups.node_changed(node, event)
        self.inhibitors.node_changed(node, event, index)
        self.resources = {name: one.after_node_event(node, event) for name, one in self.resources.items()}

    def encode(self) -> bytes:
        """Encode the state for a snapshot."""
        return _IMAGES.encode(
            _Image(
                claims=self.locks.claims,
                view=self.groups.view,
                inhibitors=tuple(self.inhibitors.by_id.values()),
                delays=self.inhibitors.delays,
                resources=tuple(self.resources.values()),
            )
        )


def decode_applications(data: bytes) -> Applications:
    """Decode the result of ``Applications.encode()``. Raises MalformedError."""
    image = _IMAGES.decode(data)
    assert isinstance(image, _Image)
    return Applications(
        locks=LockTable.of(image.claims),
        groups=Groups(image.view),
        inhibitors=InhibitorTable({one.id: one for one in image.inhibitors}, image.delays),
        resources={one.name: one for one in image.resources},
    )
