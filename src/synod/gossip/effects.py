# SPDX-License-Identifier: LGPL-2.1-or-later
"""The requests and notifications from gossip to its host, which executes them in order."""

from dataclasses import dataclass

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.gossip.members import Status
from synod.gossip.messages import Attributes, Message


@dataclass(frozen=True, slots=True, kw_only=True)
class SendPacket:
    """Send a packet. The host may drop it, because the protocol tolerates loss."""

    peer: NodeName
    messages: tuple[Message, ...]
    """Their total size is within COMPOUND_BYTES_MAX."""
    is_on_stream: bool = False
    """Whether to send it on the peer's stream instead of in a datagram."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StatusChanged:
    """The status of a peer changed. It may be wrong, so no unit may be started because of it."""

    peer: NodeName
    status: Status
    incarnation: int
    accusers: tuple[NodeName, ...]
    """The known nodes that reported this status. Empty if the peer is alive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeAnswered:
    """A peer answered a probe that began after its stream was lost, so it was alive after the loss."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class RoundTripMeasured:
    """A mesh node answered a direct probe of this child. ``span`` is the shortest recent round trip."""

    peer: NodeName
    span: Usec


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerRestarted:
    """A peer without a stream has published a profile of a new incarnation, as it does after each start."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class AttributesChanged:
    """A peer's attributes changed. ``attributes`` is the complete new set."""

    peer: NodeName
    attributes: Attributes


@dataclass(frozen=True, slots=True, kw_only=True)
class AttributeRejected:
    """A change of this node's attribute was refused. The outcome is definite."""

    name: str
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Refuted:
    """Another node suspected this node or declared it faulty, and this node has refuted that."""

    accuser: NodeName
    incarnation: int
    """The new incarnation of this node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DatagramsBlocked:
    """A peer's stream works but its datagrams do not get through, or they get through again.

    This is information for the administrator, and not a sign that the peer has failed.
    """

    peer: NodeName
    is_blocked: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStalled:
    """This node ran late. Timeouts that expired during the stall cause no suspicion."""

    span: Usec
    """The length of the delay."""


Effect = (
    SendPacket
    | StatusChanged
    | ProbeAnswered
    | AttributesChanged
    | AttributeRejected
    | Refuted
    | DatagramsBlocked
    | NodeStalled
    | RoundTripMeasured
    | PeerRestarted
)
