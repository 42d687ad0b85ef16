# SPDX-License-Identifier: LGPL-2.1-or-later
"""What is kept in etcd, under which names.

    PREFIX/entries/SEEN-NODE-LIFE-NUMBER   entries that were written together
    PREFIX/handover                        the successor, written when a leader's key is deleted
    PREFIX/leader                          who leads, under an etcd lease
    PREFIX/marks                           written with every write of ``leader``, and
    PREFIX/newest                          with every batch of entries: their versions count them
    PREFIX/snapshot                        which snapshot counts
    PREFIX/snapshots/REVISION/PART         the pieces of a snapshot

One watch covers the first five, which lie side by side. The order of the entries is that of their
``mod_revision``; the names only have to differ. SEEN is the revision that the writer had read up to, so that
old entries are deleted as one range.
"""

from dataclasses import dataclass
from typing import Final, TypeVar

from synod.base.codec import Codec, MalformedError
from synod.base.ids import Index, NodeName, Term
from synod.log.etcd.timing import VALUE_BYTES_MAX
from synod.log.protocol.entries import ReqId

_WIDTH: Final = 16  # hexadecimal digits of a revision, so that names sort as numbers


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """One entry."""

    req: ReqId
    payload: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class Batch:
    """Entries that were written together, in this order."""

    term: Term
    """The newest that the writer knew."""

    entries: tuple[Proposal, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Holder:
    """Who leads."""

    node: NodeName
    life: int
    """Drawn for each candidacy: whoever finds another one beside its own name led once, and does not now."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Anchor:
    """Where the log begins: after a snapshot."""

    revision: int
    """All batches up to here are covered."""

    batches: int
    """How many that is, by the version of ``newest``."""

    index: Index
    """Of the last entry in them; the snapshot may cover a part of the next one, too."""

    base: Term
    """What the log had come to when it moved into this etcd; terms go on from there."""


_VALUES: Final = Codec({1: Batch, 2: Holder, 3: Anchor}, max_bytes=VALUE_BYTES_MAX)
"""What the values hold. Tags are never used again, new fields go last with a default."""

_ValueT = TypeVar("_ValueT", Batch, Holder, Anchor)


def encode_value(value: Batch | Holder | Anchor) -> bytes:
    """Return the bytes of a value."""
    return _VALUES.encode(value)


def decode_value(kind: type[_ValueT], data: bytes) -> _ValueT:
    """Read a value of a certain kind; raise MalformedError for anything else."""
    value = _VALUES.decode(data)
    if not isinstance(value, kind):
        raise MalformedError(f"expected {kind.__name__}, found {type(value).__name__}")
    return value


class Keys:
    """The names of one log."""

    def __init__(self, prefix: str) -> None:
        """Begin them with ``prefix``, which is this log's alone."""
        self.entries: Final = f"{prefix}/entries/"
        self.successor: Final = f"{prefix}/handover"
        self.leader: Final = f"{prefix}/leader"
        self.marks: Final = f"{prefix}/marks"
        self.newest: Final = f"{prefix}/newest"
        self.anchor: Final = f"{prefix}/snapshot"
        self.snapshots: Final = f"{prefix}/snapshots/"

    def entry(self, seen: int, node: NodeName, life: int, number: int) -> str:
        """Name a batch."""
        return f"{self.entries}{seen:0{_WIDTH}x}-{node}-{life:x}-{number:x}"

    def entries_before(self, seen: int) -> str:
        """Return where the names end that were made by whoever had read less than ``seen``."""
        return f"{self.entries}{seen:0{_WIDTH}x}"

    def parts(self, revision: int) -> str:
        """Name the pieces of a snapshot, up to their numbers."""
        return f"{self.snapshots}{revision:0{_WIDTH}x}/"


def end_of(prefix: str) -> str:
    """Return the end of the range of all names that begin with an ASCII ``prefix``."""
    return prefix[:-1] + chr(ord(prefix[-1]) + 1)


def after(name: str) -> str:
    """Return the name that comes next after a name."""
    return name + "\0"
