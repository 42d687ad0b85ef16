# SPDX-License-Identifier: LGPL-2.1-or-later
"""Messages between agents: readiness, barriers, remote jobs, leases, fencing and routes.

These messages do not change the replicated state. Readiness bypasses the log, so that a dependent can start
without waiting for a commit; the provider's state is reported to the log afterwards. The rules are in
docs/safety.md, sections 3 and 5.

A field ``boot`` holds an incarnation of a node. The fields ``barrier``, ``order`` and ``nonce`` hold a
number that the sender of a request chooses, and that the reply repeats.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from synod.base.codec import SINCE
from synod.base.exits import ExitStatus
from synod.base.ids import Epoch, NodeName, UnitName
from synod.engine.protocol.claims import Claim

EXPORTS_MAX: Final = 8192
"""The most exports of a node. With the longest names, they still fit into a message of its parent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Export:
    """A unit that is up on the sender, so that its dependents may start. A per-node unit has the epoch 0."""

    unit: UnitName
    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce:
    """All exports of the sender. This is the first message on a new route, and replaces earlier exports."""

    boot: str
    agent: int
    """The number of the sender's agent, which increases with every agent restart within one boot."""
    exports: tuple[Export, ...]
    sequence: int = 0
    """The sequence number of the last change that is included, because a relayed message may arrive late.

    It is 1 before the first change, and 0 if it is unknown.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Ready:
    """One export of the sender has changed: the unit is now up, or is no longer up."""

    boot: str
    agent: int
    sequence: int
    unit: UnitName
    epoch: Epoch
    is_up: bool
    is_stopping: bool
    """True for a stop or restart job, which propagates to Requires= dependents; False for a crash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Barrier:
    """The sender is about to stop a provider. The receiver stops its dependents and sends BarrierDone."""

    barrier: int
    unit: UnitName
    epoch: Epoch
    is_restart: bool = False
    """Whether the same job starts the provider again."""
    index: int = 0
    """A committed log index, at or after the entry of any stop request that caused the barrier."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BarrierDone:
    """No dependent of the provider runs on the sender any more."""

    barrier: int
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteJob:
    """Restart or reload a unit that runs on the receiver."""

    order: int
    unit: UnitName
    verb: str
    agent: str = ""
    """Identifies the sender's process. The receiver runs a repeated job only once."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteJobDone:
    """The outcome of a RemoteJob: a systemd job result, or the reason why no job was created."""

    order: int
    result: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PrefetchHint:
    """The receiver will probably be granted a unit soon. The hint may be lost or wrong."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseRequest:
    """Request a renewal of the sender's lease. Its age is counted from the sending of this message."""

    nonce: int
    can_wait: bool = False
    """True for a scheduled renewal, which no start is waiting for."""
    children: tuple[NodeName, ...] = ()
    """If not empty, a parent requests the renewal of these nodes' leases instead of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseReply:
    """The lease is renewed: a majority has confirmed the sender as leader since the request arrived."""

    nonce: int
    again_usec: int = 0
    """The delay after which a request would share the sender's next confirmation; 0 for no preference."""
    children: tuple[NodeName, ...] = ()
    """For a parent's request: the children whose leases are renewed, at least one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketLeaseRequest:
    """Ask the leader how much remains of this site's tenure of a ticket."""

    ticket: str
    boot: str
    sent_at: int
    """The sender's CLOCK_BOOTTIME in microseconds."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketLeaseReply:
    """The tenure lasts for at least ``remaining_usec`` from the sending of the request."""

    request: TicketLeaseRequest
    tenure: int
    remaining_usec: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Reachability:
    """Whether the sender is connected to ``node``.

    The leader does not declare a node lost after a heartbeat timeout while a peer is still connected to that
    node.
    """

    node: NodeName
    is_heard: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceOrder:
    """Request that the receiver fence the incarnation ``boot`` of ``target`` with its fence device."""

    order: int
    target: NodeName
    boot: str
    is_manual: bool = False
    """Whether an administrator has asked for it, so that the target need not be lost."""
    action: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceDone:
    """The outcome of a FenceOrder. Only ``is_confirmed`` proves that the target is off."""

    order: int
    target: NodeName
    boot: str
    is_confirmed: bool
    text: str
    is_unknown: bool = False
    """Whether a device has given no result, as after a timeout, and so may have acted."""
    silence_usec: int = 0
    """As in the event FenceReported."""
    disk: str = field(default="", metadata={SINCE: 3})
    """As in the command Fenced."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManualFence:
    """Passes the request FenceNode to the leader. ``agent`` identifies the sender's agent process."""

    agent: int
    nonce: int
    target: NodeName
    boot: str
    action: str
    is_forced: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ManualFenceDone:
    """The reply to a ManualFence. NOT_QUORATE means that nothing was done: ask the next leader."""

    agent: int
    nonce: int
    status: ExitStatus
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class StateChecksum:
    """The SHA-256 of the sender's replicated state after the entry ``index``. It needs no reply."""

    index: int
    digest: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshUpdate:
    """The nodes of the mesh as of the log entry ``index``; empty if the cluster has a single tier."""

    index: int
    nodes: tuple[NodeName, ...]


class ParentHealth(Enum):
    """Whether a parent can serve its children, in its own judgement."""

    SERVING = "serving"
    NO_LEADER = "no-leader"
    """It has no working leader, but an election may change that at any moment."""
    CUT_OFF = "cut-off"
    """It reaches no majority of the voters or of etcd, or cannot follow the log."""
    LEAVING = "leaving"
    """It is shutting down, or leaving the cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ParentStatus:
    """The sender accepts children. Sent on a new stream, after each change of health, and periodically."""

    health: ParentHealth
    commit: int
    is_external: bool = False
    """Whether the sender's log is in etcd. Nodes differ in this while the log is being migrated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Attach:
    """The sender uses the receiver as its parent. It repeats the message when a field changes."""

    units: tuple[UnitName, ...]
    """The units whose exports the sender needs."""
    unresponsive: tuple[NodeName, ...]
    """The parents that the sender has recently left, because they answered but relayed nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRoute:
    """The sender reaches ``node``. This replaces what the sender has said about that node before."""

    node: NodeName
    parent: NodeName
    """The node's parent; empty for a node of the mesh."""
    unresponsive: tuple[NodeName, ...] = ()
    """See Attach."""
    exports: Announce | None = None
    """None while the sender has no confirmed exports of the node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReady:
    """An export of ``node`` has changed."""

    node: NodeName
    ready: Ready


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteLost:
    """The sender no longer reaches ``node``. The flags are as in the event PeerLost, if known."""

    node: NodeName
    is_silent: bool = False
    is_hung: bool = False


RouteChange = NodeRoute | NodeReady | RouteLost


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteUpdates:
    """Changes of the sender's route table, in order (tiers/routes.py)."""

    agent: str
    """Identifies the sender's process, within which ``sequence`` increases."""
    sequence: int
    changes: tuple[RouteChange, ...]
    is_complete: bool = False
    """Whether the changes replace the table. A large table continues in the next messages."""
    units: tuple[UnitName, ...] | None = None
    """In the reply to an Attach: the units whose exports the child gets from this message on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """How well the sender could run a floating group, and whether it does."""

    units: tuple[UnitName, ...]
    revision: int
    """The log index of the last request for these units that the sender knows of."""
    stopped: tuple[UnitName, ...]
    """The units that are not to run, as of that request."""
    claim: Claim
    is_fit: bool
    """Whether the sender can run at least one of the units."""
    is_ready: bool
    """Whether it is fit, and waits for no provider."""
    is_running: bool
    """Whether it holds the group, and one of the units is up."""
    missing: int
    """The number of units that are to run, and that the sender cannot run or has given up."""
    is_pinned: bool
    """Whether the sender is the target of a move."""
    score: int
    """The sum of Prefer= for the sender."""
    was_cut_off: bool
    """Whether the sender has recently held the group without a quorum."""
    is_substitute: bool
    """Whether it has started the group while a node was absent, and has not heard from all since."""
    has_booted_alone: bool
    """Whether it is a substitute whose agent had not heard from any of those nodes before."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Offers:
    """The sender's offers for all floating groups. This replaces its earlier message."""

    agent: str
    """Identifies the sender's process, within which ``sequence`` increases."""
    sequence: int
    offers: tuple[Offer, ...]
    seen_agent: str
    seen: int
    """The last ``sequence`` that the sender has received from the receiver's process ``seen_agent``."""
    wants_reply: bool


Routable = (
    Offers
    | Barrier
    | BarrierDone
    | RemoteJob
    | RemoteJobDone
    | FenceOrder
    | FenceDone
    | ManualFence
    | ManualFenceDone
    | TicketLeaseRequest
    | TicketLeaseReply
)
"""The messages for a single node that parents pass on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Routed:
    """A message from or to a child. ``hops`` counts its streams so far, which ends a routing loop."""

    source: NodeName
    target: NodeName
    message: Routable
    hops: int = 0


Relayable = Announce | Ready | Barrier | BarrierDone | RemoteJob | RemoteJobDone | RouteUpdates | Offers
"""The messages that may be relayed through another node."""
Safety = (
    LeaseRequest
    | LeaseReply
    | Reachability
    | FenceOrder
    | FenceDone
    | ManualFence
    | ManualFenceDone
    | TicketLeaseRequest
    | TicketLeaseReply
)
"""The messages that a takeover depends on."""
PeerMessage = Relayable | Safety | PrefetchHint | StateChecksum | MeshUpdate | ParentStatus | Attach | Routed


@dataclass(frozen=True, slots=True, kw_only=True)
class Relay:
    """A message to a node that the sender has no stream to, relayed by a peer that is connected to both."""

    source: NodeName
    target: NodeName
    message: Relayable
