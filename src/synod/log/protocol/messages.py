# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages of Raft and of the relay between a parent and its children, and their validation.

No message names its sender, because the receiver knows the sender from the authenticated stream. codec.py
defines the wire format.
"""

from dataclasses import dataclass, field

from synod.base.ids import Index, NodeName, Term
from synod.base.usec import Usec
from synod.log.protocol.entries import Entry, ReqId
from synod.log.protocol.timing import COUNT_MAX, PAYLOAD_BYTES_MAX, SNAPSHOT_BYTES_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class PreVoteRequest:
    """Asks whether the receiver would vote for the sender in ``term`` (dissertation, section 9.6).

    It changes no state on either side.
    """

    term: Term
    """The term that the sender would begin: its current term plus 1."""

    last_index: Index
    last_term: Term


@dataclass(frozen=True, slots=True, kw_only=True)
class PreVoteReply:
    """The reply to a PreVoteRequest."""

    term: Term
    """The requested term if the pre-vote is granted, otherwise the sender's current term."""

    granted: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteRequest:
    """Requests a vote for the sender in ``term`` (section 3.4)."""

    term: Term
    last_index: Index
    last_term: Term
    transfer: bool = False
    """The leader requested this election, so a live leader is no reason to refuse (section 4.2.3)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VoteReply:
    """The reply to a VoteRequest. It is sent only when the vote is durable."""

    term: Term
    granted: bool
    quiet: Usec
    """A lower bound on the time between the voter's last confirmation of any leader and this reply."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AppendEntries:
    """Carries entries and the commit index, and serves as the heartbeat (section 3.5)."""

    term: Term
    round: int
    """The number of the leader's latest heartbeat in this term. The reply repeats it."""

    prev_index: Index
    prev_term: Term
    commit: Index
    quorum_age: Usec
    """How long ago the leader sent the latest round that a majority has acknowledged."""

    entries: tuple[Entry, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AppendAccepted:
    """The sender's log matches the leader's log, and is durable, up to ``match``."""

    term: Term
    round: int
    match: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class AppendRefused:
    """The sender does not have the entry that precedes the batch."""

    term: Term
    round: int
    prev_index: Index
    """The ``prev_index`` of the refused message."""

    hint_index: Index
    """No entry after this index can match the leader's log."""

    hint_term: Term


@dataclass(frozen=True, slots=True, kw_only=True)
class InstallSnapshot:
    """A chunk of a snapshot, for a peer that needs compacted entries (dissertation, Figure 5.3).

    ``term`` and ``index`` identify the snapshot, because a leader has a single snapshot for each index.
    """

    term: Term
    index: Index
    """The last entry that the snapshot includes."""

    last_term: Term
    """The term of that entry."""

    size: int
    """The size of the whole snapshot, in bytes."""

    offset: int
    data: bytes = field(repr=False)
    """The chunk. An empty chunk only queries how much has arrived."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotReceived:
    """The first ``offset`` bytes of the snapshot have arrived. AppendAccepted reports its installation."""

    term: Term
    index: Index
    offset: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StaleTerm:
    """The reply to a leader of an older term."""

    term: Term


@dataclass(frozen=True, slots=True, kw_only=True)
class TimeoutNow:
    """The leader of ``term`` asks an up-to-date voter to campaign immediately (section 3.10)."""

    term: Term


@dataclass(frozen=True, slots=True, kw_only=True)
class Forward:
    """A proposal that only the leader of ``term`` may accept, so that it is appended at most once."""

    term: Term
    req: ReqId
    payload: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ForwardRefused:
    """The leader did not append a forwarded proposal, and never will."""

    term: Term
    """The term of the Forward."""

    req: ReqId
    reason: str
    is_final: bool = False
    """Whether every leader would refuse the proposal, so that a retry is useless."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadRequest:
    """Requests a read barrier from the leader (section 6.4)."""

    term: Term
    nonce: int
    """A random number that the sender chose at startup, to recognise replies to an earlier run."""

    token: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadReply:
    """The requester may read once it has applied ``index``. None means that the request failed."""

    nonce: int
    token: int
    index: Index | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ForwardBatch:
    """Proposals of a parent's children for the leader, which handles each as a Forward."""

    proposals: tuple[Forward, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Follow:
    """A child asks its new parent for the committed entries after ``index``, and for all later ones."""

    index: Index


@dataclass(frozen=True, slots=True, kw_only=True)
class LogStatus:
    """A parent tells a child the leader that it knows, and whether it has a quorum."""

    leader: NodeName | None
    is_quorate: bool
    obstacle: str = ""
    """What keeps the log from taking writes, if the parent knows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CommittedEntries:
    """The next committed entries for a child, with the parent's term and commit index."""

    term: Term
    commit: Index
    entries: tuple[Entry, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SnapshotChunk:
    """The next bytes of a snapshot for a child, with the parent's term and commit index."""

    term: Term
    commit: Index
    data: bytes = field(repr=False)
    is_last: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class RelayAck:
    """A child has processed one more CommittedEntries or SnapshotChunk."""


RelayMessage = ForwardBatch | Follow | LogStatus | CommittedEntries | SnapshotChunk | RelayAck

Reply = AppendAccepted | AppendRefused | SnapshotReceived | VoteReply | PreVoteReply | StaleTerm
"""Replies that carry the sender's term. A newer term makes the receiver step down."""

Message = (
    PreVoteRequest
    | VoteRequest
    | AppendEntries
    | InstallSnapshot
    | Reply
    | TimeoutNow
    | Forward
    | ForwardRefused
    | ReadRequest
    | ReadReply
    | RelayMessage
)


def is_sensible(message: Message) -> bool:  # noqa: C901 (a table, one case per kind)
    """Whether a correct peer could have sent the message. The codec has already checked the types."""
    match message:
        case PreVoteRequest() | VoteRequest():
            return _are_counts(message.term, message.last_index) and 0 <= message.last_term < message.term
        case AppendEntries():
            return _is_sensible_append(message)
        case InstallSnapshot():
            return _is_sensible_piece(message)
        case SnapshotReceived():
            return _are_counts(message.term, message.index, message.offset)
        case AppendAccepted():
            return _are_counts(message.term, message.round, message.match)
        case VoteReply():
            return _are_counts(message.term, message.quiet)
        case AppendRefused():
            return (
                _are_counts(message.term, message.round, message.prev_index, message.hint_term)
                and 0 <= message.hint_index <= message.prev_index
            )
        case Forward():
            return (
                _are_counts(message.term)
                and message.req.is_valid
                and len(message.payload) <= PAYLOAD_BYTES_MAX
            )
        case ReadReply():
            return message.index is None or _are_counts(message.index)
        case ForwardBatch():
            return all(is_sensible(proposal) for proposal in message.proposals)
        case Follow():
            return _are_counts(message.index)
        case LogStatus() | RelayAck():
            return True
        case CommittedEntries(entries=entries):
            return (
                bool(entries)
                and _are_counts(message.term, message.commit, entries[0].index - 1)
                and _are_consecutive(entries, entries[0].index - 1, 0, message.term)
            )
        case SnapshotChunk():
            return _are_counts(message.term, message.commit)
        case _:
            return _are_counts(message.term)


def _are_counts(*numbers: int) -> bool:
    return all(0 <= number < COUNT_MAX for number in numbers)


def _is_sensible_append(message: AppendEntries) -> bool:
    index, term = message.prev_index, message.prev_term
    if not _are_counts(message.term, message.round, index, term, message.commit, message.quorum_age):
        return False
    return _are_consecutive(message.entries, index, term, message.term)


def _are_consecutive(entries: tuple[Entry, ...], index: int, term: int, term_max: int) -> bool:
    """Whether valid entries follow the entry with this index and term, and none is after ``term_max``."""
    for entry in entries:
        if entry.index != index + 1 or entry.term < term or not _is_sensible_entry(entry):
            return False
        index, term = entry.index, entry.term
    return term <= term_max


def _is_sensible_piece(message: InstallSnapshot) -> bool:
    return (
        _are_counts(message.term, message.index, message.offset)
        and 0 < message.last_term <= message.term
        and message.offset + len(message.data) <= message.size <= SNAPSHOT_BYTES_MAX
    )


def _is_sensible_entry(entry: Entry) -> bool:
    if entry.configuration is not None:
        return entry.req is None and not entry.payload and entry.configuration.is_valid
    return entry.req is not None and entry.req.is_valid and len(entry.payload) <= PAYLOAD_BYTES_MAX
