# SPDX-License-Identifier: LGPL-2.1-or-later
"""The frames on the socket of a group's member; see THE SOCKET in synod-groups(7).

A *block* holds messages: their number, the length of each, and their bytes. The lengths come first, so that
the daemon can check a block without a Python loop over its messages.
"""

import json
import re
import struct
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from enum import IntEnum, StrEnum
from itertools import accumulate, pairwise
from typing import Final

from synod.base.codec import MalformedError
from synod.net.frames import encode_frame

MESSAGE_BYTES_MAX: Final = 1 << 20
LENGTH_BYTES: Final = 4
"""The size of a block's count, and of each length."""
SEND_FRAME_BYTES_MAX: Final = 1 + 2 * LENGTH_BYTES + MESSAGE_BYTES_MAX
"""The limit of a member's frame, which just fits the longest message."""

_SENDER_BYTES: Final = 8
_GROUP_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@/-]{0,127}")
"""The same names as those of locks."""


class Kind(IntEnum):
    """The kinds of frames. A member sends the first two, and receives the others."""

    SEND = 1
    LEAVE = 2
    MESSAGES = 3
    CHANGE = 4
    END = 5


class Reason(StrEnum):
    """Why the members of a group have changed."""

    JOINED = "joined"
    LEFT = "left"
    PROCESS_ENDED = "process-ended"
    """The member's socket was closed without a leave."""
    NODE_LOST = "node-lost"
    """The member's node or its daemon has ended or is unreachable. The process may still run."""
    TOO_SLOW = "too-slow"
    INVALID_FRAME = "invalid-frame"


@dataclass(frozen=True, slots=True)
class Member:
    """A member of a group. ``pid`` and ``uid`` are those of the process that joined."""

    id: int
    """Greater than the id of every earlier member, for as long as the group has members."""
    node: str
    pid: int
    uid: int


@dataclass(frozen=True, slots=True)
class Change:
    """A member has joined or is gone."""

    member: Member
    reason: Reason
    members: tuple[Member, ...]
    """The members after the change, oldest first."""


def group_name_problem(name: str) -> str:
    """Return why a text is not the name of a group, or ""."""
    if _GROUP_NAME.fullmatch(name):
        return ""
    return f"{name!r:.80} is not a group name; use up to 128 letters, digits and '_' with '.:@/-' among them"


def encode_block(messages: Sequence[bytes]) -> bytes:
    """Return the block of some messages."""
    return b"".join([struct.pack(f">{len(messages) + 1}I", len(messages), *map(len, messages)), *messages])


def merge_blocks(blocks: Sequence[bytes]) -> bytes:
    """Return a single block with the messages of several. Raises MalformedError if any is invalid."""
    counts = [len(_lengths(block)) for block in blocks]
    if len(blocks) == 1:
        return blocks[0]
    parts = [(block, LENGTH_BYTES * (count + 1)) for block, count in zip(blocks, counts, strict=True)]
    lengths = [block[LENGTH_BYTES:start] for block, start in parts]
    return b"".join([sum(counts).to_bytes(LENGTH_BYTES), *lengths, *(one[start:] for one, start in parts)])


def _lengths(block: bytes) -> tuple[int, ...]:
    count = int.from_bytes(block[:LENGTH_BYTES])
    data_bytes = len(block) - LENGTH_BYTES * (count + 1)
    lengths = struct.unpack_from(f">{count}I", block, LENGTH_BYTES) if data_bytes >= 0 else ()
    if sum(lengths) != data_bytes:
        raise MalformedError("the lengths of the messages do not match the length of their frame")
    return lengths


def encode_messages(sender: int, block: bytes) -> bytes:
    """Return a MESSAGES frame."""
    return encode_frame(Kind.MESSAGES, sender.to_bytes(_SENDER_BYTES) + block)


def decode_messages(payload: bytes) -> tuple[int, list[bytes]]:
    """Return the sender's id and the messages of a MESSAGES frame. Raises MalformedError."""
    block = payload[_SENDER_BYTES:]
    lengths = _lengths(block)
    bounds = pairwise(accumulate(lengths, initial=LENGTH_BYTES * (len(lengths) + 1)))
    return int.from_bytes(payload[:_SENDER_BYTES]), [block[start:end] for start, end in bounds]


def encode_change(change: Change) -> bytes:
    """Return a CHANGE frame."""
    return encode_frame(Kind.CHANGE, json.dumps(asdict(change)).encode())


def decode_change(payload: bytes) -> Change:
    """Decode a CHANGE frame of the local daemon."""
    fields = json.loads(payload)
    rows = fields["member"], *fields["members"]
    member, *members = (Member(row["id"], row["node"], row["pid"], row["uid"]) for row in rows)
    return Change(member, Reason(fields["reason"]), tuple(members))


def encode_end(reason: Reason, text: str) -> bytes:
    """Return an END frame."""
    return encode_frame(Kind.END, json.dumps({"reason": reason, "text": text}).encode())


def decode_end(payload: bytes) -> tuple[Reason, str]:
    """Decode an END frame of the local daemon."""
    fields = json.loads(payload)
    return Reason(fields["reason"]), fields["text"]
