# SPDX-License-Identifier: LGPL-2.1-or-later
"""Snapshots, which replace the entries of the log up to an index.

Besides the host's state, a snapshot contains the log's own state: the configuration and the deduplication
table. Without that table, a retry would take effect twice on some nodes only. See the dissertation, chapter
5 and section 6.3.

Disk and wire use the same encoding: a length (32 bits, big-endian), a header of that length, and then the
host's state unchanged. New fields go last, with a default (see base/codec.py).
"""

import struct
from dataclasses import dataclass, field
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.membership import Configuration
from synod.log.protocol.timing import COUNT_MAX, SNAPSHOT_BYTES_MAX

_LENGTH: Final = struct.Struct(">I")


@dataclass(frozen=True, slots=True, kw_only=True)
class Heard:
    """The requests of a client that have taken effect; see dedup.py."""

    client: NodeName
    boot: str
    last: int
    """The highest sequence number."""

    window: bytes
    """A big-endian bitmap in which bit i means that request ``last - i`` took effect."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """The result of applying the committed entries up to ``index``."""

    index: Index
    """The index of the last included entry, at least 1."""

    term: Term
    """The term of that entry."""

    configuration: Configuration
    """The configuration as of that entry."""

    requests: tuple[Heard, ...]
    """The deduplication table, with the least recently used client first."""

    state: bytes = field(repr=False)
    """The host's state after applying that entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Head:
    """The fields of a snapshot other than the host's state."""

    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    learners: tuple[NodeName, ...]
    requests: tuple[Heard, ...]


_HEADS: Final = Codec({1: _Head})


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """Return the bytes of a snapshot, at most SNAPSHOT_BYTES_MAX."""
    members = snapshot.configuration
    head = _HEADS.encode(
        _Head(
            index=snapshot.index,
            term=snapshot.term,
            voters=members.voters,
            learners=members.learners,
            requests=snapshot.requests,
        )
    )
    data = b"".join((_LENGTH.pack(len(head)), head, snapshot.state))
    assert len(data) <= SNAPSHOT_BYTES_MAX
    return data


def decode_snapshot(data: bytes) -> Snapshot:
    """Decode a snapshot. Raise MalformedError if the data is not a valid snapshot."""
    if len(data) < _LENGTH.size:
        raise MalformedError("it is too short for a snapshot")
    end = _LENGTH.size + _LENGTH.unpack_from(data)[0]
    head = _HEADS.decode(data[_LENGTH.size : end])
    assert isinstance(head, _Head)
    configuration = Configuration(voters=head.voters, learners=head.learners)
    if not (0 < head.index < COUNT_MAX and 0 < head.term < COUNT_MAX and configuration.is_valid):
        raise MalformedError(f"its header is invalid (entry {head.index}, term {head.term})")
    return Snapshot(
        index=head.index,
        term=head.term,
        configuration=configuration,
        requests=head.requests,
        state=data[end:],
    )
