# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes and decodes the messages between agents.

The tags are part of the wire protocol, and a tag is never reused. A new field must come last and have a
default (see synod/base/codec.py).
"""

from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.engine.protocol.messages import (
    Announce,
    Attach,
    Barrier,
    BarrierDone,
    FenceDone,
    FenceOrder,
    LeaseReply,
    LeaseRequest,
    ManualFence,
    ManualFenceDone,
    MeshUpdate,
    NodeReady,
    NodeRoute,
    Offers,
    ParentStatus,
    PeerMessage,
    PrefetchHint,
    Reachability,
    Ready,
    Relay,
    RemoteJob,
    RemoteJobDone,
    Routed,
    RouteLost,
    RouteUpdates,
    StateChecksum,
    TicketLeaseReply,
    TicketLeaseRequest,
)
from synod.log.protocol.codec import MESSAGE_BYTES_MAX, TAGS
from synod.log.protocol.messages import Message

_CODEC: Final = Codec(
    {
        **TAGS,
        32: Announce,
        33: Ready,
        34: Barrier,
        35: BarrierDone,
        36: RemoteJob,
        37: RemoteJobDone,
        38: Relay,
        39: LeaseRequest,
        40: LeaseReply,
        41: Reachability,
        42: FenceOrder,
        43: FenceDone,
        44: PrefetchHint,
        48: StateChecksum,
        49: MeshUpdate,
        50: ParentStatus,
        51: Attach,
        52: NodeRoute,
        53: NodeReady,
        54: RouteLost,
        55: RouteUpdates,
        56: Routed,
        57: Offers,
        100: ManualFence,
        101: ManualFenceDone,
        126: TicketLeaseRequest,
        127: TicketLeaseReply,
    },
    max_bytes=MESSAGE_BYTES_MAX,
)


_Message = Message | PeerMessage | Relay


def encode_message(message: _Message) -> bytes:
    """Encode a message. Raises TooLargeError if it exceeds MESSAGE_BYTES_MAX."""
    return _CODEC.encode(message)


def decode_message(data: bytes) -> _Message:
    """Decode a message from a peer. Raises MalformedError if the bytes are not a valid message."""
    message = _CODEC.decode(data)
    if not isinstance(message, _Message):
        raise MalformedError(f"{type(message).__name__} is not a message type")
    return message
