# SPDX-License-Identifier: LGPL-2.1-or-later
"""The layout of the keys and values in etcd.

    PREFIX/entries/SEEN-NODE-LIFE-NUMBER   a batch of entries that were written together
    PREFIX/handover                        the successor, written when the leader key is deleted
    PREFIX/leader                          the leader, under an etcd lease
    PREFIX/marks                           its version counts the writes of ``leader``
    PREFIX/newest                          its version counts the batches
    PREFIX/promise                         exists unless a node may have confirmed requests without writes
    PREFIX/snapshot                        the anchor, which refers to the current snapshot
    PREFIX/snapshots/REVISION/PART         the parts of a snapshot

The first five are adjacent, so a single watch covers them. Batches are ordered by their ``mod_revision``,
and their keys only have to be unique. SEEN is the revision up to which the writer had read, so that old
batches can be deleted as a single range.
"""

from dataclasses import dataclass
from typing import Final, TypeVar

from synod.base.codec import Codec, MalformedError
from synod.base.ids import Index, NodeName, Term
from synod.log.etcd.timing import VALUE_BYTES_MAX
from synod.log.protocol.entries import ReqId

_WIDTH: Final = 16  # hexadecimal digits of a revision, so that keys sort numerically


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """An entry of a batch."""

    req: ReqId
    payload: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """Entries that were written together, in this order."""

    term: Term
    """The newest term that the writer knew."""

    entries: tuple[Proposal, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Holder:
    """The value of the leader key."""

    node: NodeName
    life: int
    """A random number for each candidacy. A node that finds its name with another number does not lead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Anchor:
    """The position of the current snapshot, after which the log begins."""

    revision: int
    """The snapshot covers all batches up to this revision."""

    batches: int
    """The number of those batches, as counted by the version of ``newest``."""

    index: Index
    """The index of their last entry. The snapshot may also cover part of the next batch."""

    base: Term
    """The log's term when it was migrated to this etcd. Later terms are counted from it."""


_VALUES: Final = Codec({1: Batch, 2: Holder, 3: Anchor}, max_bytes=VALUE_BYTES_MAX)
"""The codec of the values. Tags are never reused, and new fields go last, with a default."""

_ValueT = TypeVar("_ValueT", Batch, Holder, Anchor)


def encode_value(value: Batch | Holder | Anchor) -> bytes:
    """Return the bytes of a value."""
    return _VALUES.encode(value)


def decode_value(kind: type[_ValueT], data: bytes) -> _ValueT:
    """Decode a value of the given type. Raise MalformedError for any other data."""
    value = _VALUES.decode(data)
    if not isinstance(value, kind):
        raise MalformedError(f"expected {kind.__name__}, found {type(value).__name__}")
    return value


class Keys:
    """The keys of a log."""

    def __init__(self, prefix: str) -> None:
        """Build the keys below ``prefix``, which no other log may use."""
        self.entries: Final = f"{prefix}/entries/"
        self.successor: Final = f"{prefix}/handover"
        self.leader: Final = f"{prefix}/leader"
        self.marks: Final = f"{prefix}/marks"
        self.newest: Final = f"{prefix}/newest"
        self.promise: Final = f"{prefix}/promise"
        self.anchor: Final = f"{prefix}/snapshot"
        self.snapshots: Final = f"{prefix}/snapshots/"

    def entry(self, seen: int, node: NodeName, life: int, number: int) -> str:
        """Return the key of a batch."""
        return f"{self.entries}{seen:0{_WIDTH}x}-{node}-{life:x}-{number:x}"

    def entries_before(self, seen: int) -> str:
        """Return the end of the range of batches whose writers had read less than revision ``seen``."""
        return f"{self.entries}{seen:0{_WIDTH}x}"

    def parts(self, revision: int) -> str:
        """Return the key prefix of a snapshot's parts."""
        return f"{self.snapshots}{revision:0{_WIDTH}x}/"


def end_of(prefix: str) -> str:
    """Return the end of the range of all keys that begin with an ASCII ``prefix``."""
    return prefix[:-1] + chr(ord(prefix[-1]) + 1)


def after(name: str) -> str:
    """Return the key that immediately follows ``name``."""
    return name + "\0"
