# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events that a host passes to a log."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.entries import Entry, ReqId
from synod.log.protocol.membership import Operation
from synod.log.protocol.messages import Message
from synod.log.protocol.snapshot import Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class Tick:
    """The deadline has passed. The host may also send a Tick at any other time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Receive:
    """A message arrived on the authenticated stream of ``peer``."""

    peer: NodeName
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerConnected:
    """A new stream to ``peer`` is up. Only a hint."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLost:
    """The stream to ``peer`` was reset. Messages in flight in either direction may be lost."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerDoubted:
    """The kernel of ``peer`` has stopped acknowledging data.

    This is only a hint. The next message from the peer cancels it.
    """

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class MajorityReconnected:
    """This node has streams to a majority of the voters again, so an election may succeed. Only a hint."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerOff:
    """There is proof that ``peer`` was off after its last message.

    If the peer is the other of two voters, this node continues alone (see two_node.py).
    """

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class SameBoot:
    """A committed entry was proposed by this node since its machine has booted, by an earlier process.

    The machine has not been off since, so the other of two voters has not continued alone (see two_node.py).
    An administrator may also vouch for that.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Persisted:
    """Every Persist up to and including ``seq`` is durable, except for its snapshot."""

    seq: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotPersisted:
    """The snapshot up to ``index`` is durable, and the log on disk begins after it."""

    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistFailed:
    """The Persist ``seq`` failed, and may or may not be on disk. The failure is permanent."""

    seq: int
    reason: str = ""
    """A message for the administrator."""


class Outcome(Enum):
    """The outcome of a request to the external service that orders the log."""

    DONE = "done"
    REFUSED = "refused"
    """The request was not executed and never will be."""

    UNKNOWN = "unknown"
    """The request may have been executed, or may be later. Also marks the end of a response stream."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answered:
    """An Ask got a response, or failed."""

    call: int
    status: Outcome
    body: Mapping[str, object] = field(repr=False)
    """The response, not yet validated. A failure has its reason in ``message``, and may have a ``code``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Propose:
    """Append a payload to the log. Results in Committed with the same ``req``, or ProposalRejected."""

    req: ReqId
    payload: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Compact:
    """Take a snapshot and discard the entries that it covers. Ignored while a snapshot is being written."""

    index: Index
    """The index of an entry that is committed on this node."""

    state: bytes = field(repr=False)
    """The host's state after applying that entry. The snapshot must fit in SNAPSHOT_BYTES_MAX."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeMembership:
    """Make a single-server membership change, on the leader. Results in ViewChange or ChangeRejected."""

    operation: Operation
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferLeadership:
    """Transfer leadership to a voter, on the leader. Results in RoleChanged or TransferRejected."""

    to: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadIndexRequest:
    """Request a read barrier. Results in ReadReady or ReadFailed."""

    token: int
    """Chosen by the caller, and unique among the pending requests."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetParent:
    """Use the log of ``parent`` from now on, over a new stream; None when that stream has ended."""

    parent: NodeName | None


@dataclass(frozen=True, slots=True, kw_only=True)
class SetTier:
    """This node's place in the tiers has changed. Raft ignores this, and follows its configuration."""

    is_child: bool
    may_lead: bool
    """False on a satellite in a cluster with two tiers, where the leader is also a parent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetLevel:
    """All members support this feature level (docs/safety.md, 7.5). Raft ignores this."""

    level: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Learn:
    """Store and deliver a part of the log that a parent has committed.

    The backend ignores the event if it cannot do that now. The relay repeats the event until the commit
    index has reached ``last_index``.
    """

    term: Term
    """The parent's term. No entry was committed in a later term."""

    commit: Index
    """The parent's commit index."""

    content: tuple[Entry, ...] | Snapshot = field(repr=False)
    """At least one consecutive entry, or a snapshot."""

    @property
    def last_index(self) -> Index:
        """The index of the last entry in ``content``."""
        return self.content.index if isinstance(self.content, Snapshot) else self.content[-1].index


@dataclass(frozen=True, slots=True, kw_only=True)
class Several:
    """Events that arrived together, in order and without a Tick. Their writes and messages are batched."""

    events: tuple["Event", ...]


Event = (
    Tick
    | Several
    | Receive
    | PeerLost
    | PeerDoubted
    | PeerOff
    | Persisted
    | SnapshotPersisted
    | PersistFailed
    | Answered
    | Propose
    | Compact
    | ChangeMembership
    | TransferLeadership
    | ReadIndexRequest
    | MajorityReconnected
    | PeerConnected
    | SetParent
    | Learn
    | SetTier
    | SetLevel
    | SameBoot
)
