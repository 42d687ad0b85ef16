# SPDX-License-Identifier: LGPL-2.1-or-later
"""The requests and notifications from a log to its host, which executes them in order.

The host must:

- Write every Persist completely and in order. It reports Persisted when the write is durable (a single
  report may cover several writes), or reports PersistFailed once.
- Deliver each Send at most once, and in order within a stream.

The backend itself withholds messages that depend on a write until that write is durable, so no effect has to
wait for another. The snapshot of a Persist may be large, so later writes may overtake it. The host reports
it separately, with SnapshotPersisted.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.entries import Entry, HardState, ReqId
from synod.log.protocol.membership import Operation
from synod.log.protocol.messages import Message
from synod.log.protocol.snapshot import Snapshot


class Role(Enum):
    """A node's role in its current term."""

    LEARNER = "learner"
    """The node is not a voter, as far as it knows. It never campaigns or counts towards a quorum."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True, kw_only=True)
class Persist:
    """Write atomically and durably: first the hard state, then the truncation, then the entries."""

    seq: int
    """The number of the write. It starts at 1 and increases by 1."""

    hard_state: HardState | None
    """None if the hard state is unchanged."""

    truncate_from: Index | None
    """Remove the entries at this index and later. None removes nothing."""

    entries: tuple[Entry, ...]

    snapshot: Snapshot | None = None
    """A snapshot that replaces the previous snapshot.

    The entries that it covers may be discarded only when it is durable. Later entries are kept if the log on
    disk contains the snapshot's last entry, and are discarded otherwise (dissertation, Figure 5.3).
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Send:
    """Send a message to a peer, or drop it when there is no stream to the peer."""

    peer: NodeName
    message: Message
    can_wait: bool = False
    """Whether the message may be dropped in favor of the next AppendEntries to the same peer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ask:
    """Send a request to the external service that orders the log, possibly more than once.

    The host always reports Answered. A request that opens a stream has many responses, and the next request
    with the same path ends that stream.
    """

    call: int
    """The number of the request. It starts at 1 and increases by 1."""

    path: str
    """The API path, such as ``kv/txn``."""

    body: Mapping[str, object] = field(repr=False)
    """The request, as values that JSON can encode."""

    timeout_usec: Usec
    """How long to wait for the response. Ignored for a stream."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelRequests:
    """Disconnect from the external service. A pending Ask needs no Answered, and may still be executed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Committed:
    """The next committed payload, in log order."""

    index: Index
    term: Term
    req: ReqId
    payload: bytes
    duplicate: bool
    """An earlier entry carried the same ``req``; the payload must not be applied again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Install:
    """Replace the host's state with a snapshot, because the entries up to ``index`` are unavailable.

    Delivery continues after ``index``. If a node starts with a snapshot, this is the first effect.
    """

    index: Index
    term: Term
    state: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewChange:
    """The configuration changed at this index of the log."""

    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    learners: tuple[NodeName, ...]
    added: tuple[NodeName, ...]
    """Members that were not in the previous configuration."""

    removed: tuple[NodeName, ...]
    """Members of the previous configuration that were removed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RoleChanged:
    """The role, the term or the known leader changed."""

    role: Role
    term: Term
    leader: NodeName | None
    confirmed_at: Usec
    """Valid on a new leader: no majority has confirmed any earlier leader after this time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class QuorumLost:
    """This node has lost contact with a majority; see Raft.quorate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class QuorumRegained:
    """This node is a leader that a majority responds to, or receives messages from such a leader."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WritesStalled:
    """The log has a quorum but takes no write, which counts as a lost quorum; see log/relay/stall.py."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceRefused:
    """The external service has begun to refuse requests for this reason. Repetitions are not reported."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadReady:
    """A read barrier has passed.

    The preceding effects include every entry that was acknowledged on any node before the request.
    """

    token: int
    index: Index
    is_leaderless: bool = False
    """Whether the log had no leader after the request, and the next leader's ``confirmed_at`` is later."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadFailed:
    """A read barrier failed. The caller may request it again."""

    token: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ProposalRejected:
    """A proposal was refused, or its outcome is unknown."""

    req: ReqId
    reason: str
    definite: bool
    """Whether this attempt is not in the log and never will be.

    If False, Committed may still follow, and a retry with the same ``req`` is safe.
    """

    is_final: bool = False
    """Whether every retry would be refused too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeRejected:
    """A membership change was refused. The outcome is definite."""

    operation: Operation
    node: NodeName
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferRejected:
    """A leadership transfer was refused or timed out."""

    to: NodeName
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageFailed:
    """A write failed. This node does not vote, lead or acknowledge entries until it is restarted."""

    reason: str = ""
    """A message for the administrator: what is wrong, and what to do."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChildStalled:
    """A child has stopped acknowledging the relayed log, and gets no more of it. Close its stream."""

    peer: NodeName


Effect = (
    Persist
    | Send
    | Ask
    | CancelRequests
    | Committed
    | Install
    | ViewChange
    | RoleChanged
    | QuorumLost
    | QuorumRegained
    | ReadReady
    | ReadFailed
    | ProposalRejected
    | ChangeRejected
    | TransferRejected
    | StorageFailed
    | ChildStalled
    | WritesStalled
    | ServiceRefused
)
