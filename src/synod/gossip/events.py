# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events that a host passes to gossip."""

from dataclasses import dataclass

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.members import Tier
from synod.gossip.messages import Message


@dataclass(frozen=True, slots=True, kw_only=True)
class Tick:
    """The deadline has passed. The host may also send a Tick at any other time.

    The host must first pass on the packets that have arrived, because they may contain an awaited ack.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class PacketReceived:
    """An authenticated packet arrived from ``peer``. It was sent to this node, and is not a replay."""

    peer: NodeName
    messages: tuple[Message, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamHeard:
    """Data arrived on the stream of ``peer``, if only a heartbeat, so the peer is alive.

    The host needs to report this only for a new stream, and before a Tick for the peers in Gossip.awaited.
    """

    peer: NodeName
    at: Usec | None = None
    """The arrival time, on the same clock as step()'s ``now``. None means now."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamLost:
    """The stream of ``peer`` broke or had a heartbeat timeout, so the peer is probed next."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkMonitor:
    """This node's own network link went down, or came up again. It is assumed to be up initially."""

    is_up: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberAdded:
    """The log made ``name`` a member. It counts as alive until a node suspects it."""

    name: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberRemoved:
    """The log removed the member ``name``. Gossip forgets all state about it."""

    name: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class SetAttribute:
    """Set an attribute of this node, or remove it with None. An invalid change yields AttributeRejected."""

    name: str
    value: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTier:
    """This node's tier or the mesh has changed. The initial tier is SINGLE."""

    tier: Tier
    mesh: tuple[NodeName, ...] = ()
    """The other nodes of the mesh. They need not be members yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Leave:
    """This node is leaving on purpose: announce its departure. Finished once the deadline is None."""


Event = (
    Tick
    | PacketReceived
    | StreamHeard
    | StreamLost
    | LinkMonitor
    | MemberAdded
    | MemberRemoved
    | SetAttribute
    | SetTier
    | Leave
)
