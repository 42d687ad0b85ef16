# SPDX-License-Identifier: LGPL-2.1-or-later
"""A snapshot: what the log up to one entry comes to, so that the entries need not be kept.

Besides the host's state it holds what the log itself knows by that entry: the members, and which requests
have taken effect. Without the latter a retry would take effect twice on some nodes only. Ongaro's
dissertation, chapter 5 and section 6.3.

One form serves the disk and the wire: a length (32 bits, big-endian), the head of that length, then the
host's state as it is. Fields are only ever added, last and with a default (architecture, decision 16).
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
    """Which requests of one client have taken effect; see dedup.py."""

    client: NodeName
    boot: str
    last: int
    """The highest sequence number."""

    window: bytes
    """Big-endian; bit i: ``last - i`` took effect."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """All that the committed entries up to ``index`` come to."""

    index: Index
    """The last entry that is included, from 1."""

    term: Term
    """Of that entry."""

    configuration: Configuration
    """The members then."""

    requests: tuple[Heard, ...]
    """Least recently heard client first."""

    state: bytes = field(repr=False)
    """The host's, after it applied that entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Head:
    """All but the host's state."""

    index: Index
    term: Term
    voters: tuple[NodeName, ...]
    learners: tuple[NodeName, ...]
    requests: tuple[Heard, ...]


_HEADS: Final = Codec({1: _Head})


def encode_snapshot(snapshot: Snapshot) -> bytes:
    """Return the bytes of a snapshot, at most SNAPSHOT_BYTES_MAX."""
    members = snapshot.configuration
    head = _HEADS.encode(_Head(index=snapshot.index, term=snapshot.term, voters=members.voters,
                               learners=members.learners, requests=snapshot.requests))
    data = b"".join((_LENGTH.pack(len(head)), head, snapshot.state))
    assert len(data) <= SNAPSHOT_BYTES_MAX
    return data


def decode_snapshot(data: bytes) -> Snapshot:
    """Read a snapshot; raise MalformedError for anything else."""
    if len(data) < _LENGTH.size:
        raise MalformedError("it is too short for a snapshot")
    end = _LENGTH.size + _LENGTH.unpack_from(data)[0]
    head = _HEADS.decode(data[_LENGTH.size:end])
    assert isinstance(head, _Head)
    configuration = Configuration(voters=head.voters, learners=head.learners)
    if not (0 < head.index < COUNT_MAX and 0 < head.term < COUNT_MAX and configuration.is_valid):
        raise MalformedError(f"its header is invalid (entry {head.index}, term {head.term})")
    return Snapshot(index=head.index, term=head.term, configuration=configuration, requests=head.requests,
                    state=data[end:])
