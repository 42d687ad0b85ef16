# SPDX-License-Identifier: LGPL-2.1-or-later
"""The gossip messages, their validation, and upper bounds on their sizes.

No message names its sender, because the receiver knows the sender from the packet's authentication. A packet
carries several messages in any order, and may be lost. codec.py defines the wire format. The size bounds let
the state machine fill a packet without encoding it.
"""

import re
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, is_node_name
from synod.gossip.timing import (
    ATTRIBUTE_NAME_LENGTH_MAX,
    ATTRIBUTES_BYTES_MAX,
    ATTRIBUTES_MAX,
    BUCKETS,
    COUNT_MAX,
)

Attributes = tuple[tuple[str, str], ...]
"""Names and values, sorted by name, each name once."""

COMPOUND_OVERHEAD_BYTES: Final = 8
"""The bytes that a packet needs in addition to its messages."""

_ATTRIBUTE = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]*")
_ARRAY_BYTES: Final = 3
_INT_BYTES: Final = 9
_TEXT_BYTES: Final = 3


# Probes


@dataclass(frozen=True, slots=True, kw_only=True)
class Ping:
    """A direct probe, to which the receiver replies with an Ack."""

    seq: int
    """Chosen by the sender. The Ack repeats it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PingRequest:
    """An indirect probe (SWIM's ping-req): asks the receiver to ping ``target`` for the sender."""

    seq: int
    target: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Ack:
    """The reply to a Ping, or the reply to a PingRequest whose target has responded."""

    seq: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Nack:
    """The target of a PingRequest has not responded in time. Shows that the helper is reachable."""

    seq: int


# Updates


@dataclass(frozen=True, slots=True, kw_only=True)
class Alive:
    """``node`` is alive. Only that node itself increments its incarnation."""

    node: NodeName
    incarnation: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspect:
    """``accuser`` suspects ``node``, because a probe failed."""

    node: NodeName
    incarnation: int
    """The node's newest incarnation that the accuser knows."""

    accuser: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Faulty:
    """``accuser`` got no refutation in time; if it is the node itself, this announces its departure."""

    node: NodeName
    incarnation: int
    accuser: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """All attributes of ``node``. The profile with the greatest (incarnation, sequence) applies."""

    node: NodeName
    incarnation: int
    """The node's incarnation when it created the profile."""

    sequence: int
    """Counts the changes of the profile, across all incarnations of one run of the node."""

    attributes: Attributes

    @property
    def version(self) -> tuple[int, int]:
        """The value by which profiles are ordered. The greatest applies."""
        return self.incarnation, self.sequence


# Exchange


@dataclass(frozen=True, slots=True, kw_only=True)
class Digest:
    """Checksums of the sender's state, with which the receiver finds differences."""

    checksums: tuple[int, ...]
    """A 32-bit checksum for each bucket of node names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Version:
    """The version of the sender's state for one node."""

    node: NodeName
    incarnation: int
    rank: int
    """The rank of the node's status within the incarnation; see members.py."""

    profile_incarnation: int
    profile_sequence: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Versions:
    """The sender's versions of the nodes in buckets that differ."""

    rows: tuple[Version, ...]
    is_answer: bool
    """Whether this replies to a Versions message. The receiver then sends only updates, and no versions."""


Rumour = Alive | Suspect | Faulty | Profile
Message = Ping | PingRequest | Ack | Nack | Rumour | Digest | Versions


def is_attribute_name(text: str) -> bool:
    """Return whether ``text`` is a valid attribute name."""
    return len(text) <= ATTRIBUTE_NAME_LENGTH_MAX and _ATTRIBUTE.fullmatch(text) is not None


def problem_with(attributes: Attributes) -> str | None:
    """Return why a node may not have these attributes, or None."""
    if len(attributes) > ATTRIBUTES_MAX:
        return f"a node may have at most {ATTRIBUTES_MAX} attributes"
    for name, value in attributes:
        if not is_attribute_name(name):
            return f"{name[:ATTRIBUTE_NAME_LENGTH_MAX]!r} is not a valid attribute name"
        if not value.isprintable():
            return f"the value of '{name}' is not printable text on one line"
    if _attribute_bytes(attributes) > ATTRIBUTES_BYTES_MAX:
        return f"the attributes of a node may take at most {ATTRIBUTES_BYTES_MAX} bytes in total"
    return None


def is_sensible(message: Message) -> bool:
    """Whether a correct peer could have sent the message. The codec has already checked the types."""
    match message:
        case Suspect():
            return _is_rumour(message) and is_node_name(message.accuser) and message.accuser != message.node
        case Faulty():
            return _is_rumour(message) and is_node_name(message.accuser)
        case Alive():
            return _is_rumour(message)
        case Profile():
            names = [name for name, _ in message.attributes]
            return (
                _is_rumour(message)
                and _are_counts(message.sequence)
                and names == sorted(set(names))
                and problem_with(message.attributes) is None
            )
        case Digest():
            return len(message.checksums) == BUCKETS
        case Versions():
            return all(
                _are_counts(row.incarnation, row.rank, row.profile_incarnation, row.profile_sequence)
                for row in message.rows
            )
        case _:
            return _are_counts(message.seq)


def _are_counts(*numbers: int) -> bool:
    return all(0 <= number < COUNT_MAX for number in numbers)


def _is_rumour(message: Rumour) -> bool:
    return 1 <= message.incarnation < COUNT_MAX


def bytes_max(message: Message) -> int:
    """Return an upper bound on the encoded size of a message that passes is_sensible()."""
    match message:
        case Ping() | Ack() | Nack():
            return _ARRAY_BYTES + _INT_BYTES
        case PingRequest():
            return _ARRAY_BYTES + _INT_BYTES + _text(message.target)
        case Alive():
            return _ARRAY_BYTES + _text(message.node) + _INT_BYTES
        case Suspect() | Faulty():
            return _ARRAY_BYTES + _text(message.node) + _INT_BYTES + _text(message.accuser)
        case Profile():
            return (
                _ARRAY_BYTES
                + _text(message.node)
                + 2 * _INT_BYTES
                + _ARRAY_BYTES
                + _attribute_bytes(message.attributes)
            )
        case Digest():
            return 2 * _ARRAY_BYTES + 5 * len(message.checksums)
        case Versions():
            return 2 * _ARRAY_BYTES + 1 + sum(row_bytes_max(row) for row in message.rows)


def row_bytes_max(row: Version) -> int:
    """Return an upper bound on the encoded size of a row of Versions."""
    return _ARRAY_BYTES + _text(row.node) + 4 * _INT_BYTES


def _attribute_bytes(attributes: Attributes) -> int:
    return sum(1 + _text(name) + _text(value) for name, value in attributes)


def _text(text: str) -> int:
    return _TEXT_BYTES + len(text.encode(errors="surrogatepass"))
