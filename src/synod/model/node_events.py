# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the state of applications may know about the nodes."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Protocol

from synod.base.ids import NodeName


class NodeEvent(StrEnum):
    """A change of a node. The first six mean that the node has entered the ``NodeState`` of that name."""

    ONLINE = "online"
    LOST = "lost"
    FENCED = "fenced"
    LEAVING = "leaving"
    LEFT = "left"
    UNATTENDED = "unmanaged"
    NEW_INCARNATION = "new-incarnation"
    """Another incarnation registers. The node's row still describes the previous incarnation."""
    REMOVED = "removed"
    """The node's row has been deleted."""

    @property
    def ends_incarnation(self) -> bool:
        """Whether the incarnation that the log listed until now can never return."""
        return self in (NodeEvent.FENCED, NodeEvent.LEFT, NodeEvent.NEW_INCARNATION, NodeEvent.REMOVED)


class NodeFacts(Protocol):
    """The part of ``NodeRow`` that applications read."""

    @property
    def boot(self) -> str:
        """The node's incarnation."""

    @property
    def state(self) -> str:
        """The node's ``NodeState``, which is equal to the NodeEvent of the same name."""


Nodes = Mapping[NodeName, NodeFacts]
