# SPDX-License-Identifier: LGPL-2.1-or-later
"""The wire format of Raft messages.

Tags are part of the protocol: a tag is never reused, and new fields go last, with a default. Tags 1 to 31
belong to the log; the engine's codec adds its own from 32 on, because both share one stream.
"""

from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.log.protocol.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRefused,
    CommittedEntries,
    Follow,
    Forward,
    ForwardBatch,
    ForwardRefused,
    InstallSnapshot,
    LogStatus,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    RelayAck,
    SnapshotChunk,
    SnapshotReceived,
    StaleTerm,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

MESSAGE_BYTES_MAX: Final = 4 << 20
"""Largest message: one full batch of entries with one oversized payload."""

TAGS: Final[dict[int, type]] = {
    1: PreVoteRequest,
    2: PreVoteReply,
    3: VoteRequest,
    4: VoteReply,
    5: AppendEntries,
    6: AppendAccepted,
    7: AppendRefused,
    8: StaleTerm,
    9: TimeoutNow,
    10: Forward,
    11: ForwardRefused,
    12: ReadRequest,
    13: ReadReply,
    14: InstallSnapshot,
    15: SnapshotReceived,
    16: ForwardBatch,
    17: Follow,
    18: LogStatus,
    19: CommittedEntries,
    20: SnapshotChunk,
    21: RelayAck,
}

_CODEC: Final = Codec(TAGS, max_bytes=MESSAGE_BYTES_MAX)


def encode_message(message: Message) -> bytes:
    """Return the bytes of a Raft message; raise TooLargeError beyond MESSAGE_BYTES_MAX."""
    return _CODEC.encode(message)


def decode_message(data: bytes) -> Message:
    """Decode a Raft message from a peer; raise MalformedError for any other bytes."""
    message = _CODEC.decode(data)
    if not isinstance(message, Message):
        raise MalformedError(f"a {type(message).__name__} is not a Raft message")
    return message
