# SPDX-License-Identifier: LGPL-2.1-or-later
"""Everything that can happen to a log."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from synod.base.ids import Index, NodeName
from synod.log.protocol.entries import ReqId
from synod.log.protocol.membership import Operation
from synod.log.protocol.messages import Message


@dataclass(frozen=True, slots=True, kw_only=True)
class Tick:
    """The deadline has passed, or nothing happened; always allowed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Receive:
    """A message arrived on the authenticated stream of ``peer``."""

    peer: NodeName
    message: Message


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLost:
    """The stream of ``peer`` was reset: messages in flight either way may be gone."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerDoubted:
    """Not even the kernel of ``peer`` answers; proves nothing, and is taken back by any word of it."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerOff:
    """``peer`` was proved to be off after the last word from it; if it is the partner, go on alone."""

    peer: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Persisted:
    """Every Persist up to and with ``seq`` is durable, but for its snapshot."""

    seq: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotPersisted:
    """The snapshot up to ``index`` is durable, and the log on the disk begins after it."""

    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistFailed:
    """The Persist ``seq`` failed; whether its bytes are on the disk is unknown. Final."""

    seq: int
    reason: str = ""
    """For people."""


class Outcome(Enum):
    """What is known of a question to the service that orders the log."""

    DONE = "done"
    REFUSED = "refused"
    """Definite: it was not done and will not be."""

    UNKNOWN = "unknown"
    """It may have been done, or may be done later. Also the end of a stream of answers."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answered:
    """The service answered an Ask, or did not."""

    call: int
    status: Outcome
    body: Mapping[str, object] = field(repr=False)
    """As it came: nothing in it has been checked. Without an answer ``message`` says why."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Propose:
    """Put a payload into the log; answered by Committed with the same ``req`` or by ProposalRejected."""

    req: ReqId
    payload: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Compact:
    """Forget what is no longer needed; while an earlier snapshot is being written this does nothing."""

    index: Index
    """Of an entry that was committed here."""

    state: bytes = field(repr=False)
    """The host's state after it applied that entry, within SNAPSHOT_BYTES_MAX."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeMembership:
    """Change the members by one, on the leader; answered by ViewChange or ChangeRejected."""

    operation: Operation
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferLeadership:
    """Hand leadership to a voter, on the leader; answered by RoleChanged or TransferRejected."""

    to: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadIndexRequest:
    """Ask for a read barrier; answered by ReadReady or ReadFailed."""

    token: int
    """Chosen by the caller; unique among the requests that are open."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Several:
    """What has come at once, in order, without a Tick: written together, and told to each peer together."""

    events: tuple["Event", ...]


Event = (Tick | Several | Receive | PeerLost | PeerDoubted | PeerOff | Persisted | SnapshotPersisted
         | PersistFailed | Answered | Propose | Compact | ChangeMembership | TransferLeadership
         | ReadIndexRequest)
