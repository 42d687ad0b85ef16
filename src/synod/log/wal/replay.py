# SPDX-License-Identifier: LGPL-2.1-or-later
"""Recovers a node's durable state from its log file, or reports why the file cannot be trusted.

A power failure can leave a torn last frame, which contains nothing that was acknowledged. Any other
inconsistency means that durable data was lost. The node must then not vote, because it may have forgotten a
vote or an acknowledged entry.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Final

from synod.base.errors import LostError, UnknownVersionError
from synod.log.protocol.stored import Stored
from synod.log.wal.frames import (
    FRAME_HEADER_BYTES,
    HEADER_BYTES_MAX,
    FormatError,
    Frame,
    Identity,
    UnknownFormatError,
    body_length,
    damage_in,
    decode_frame,
    decode_header,
)

REJOIN_HINT: Final = (
    "this node must not vote: run 'synodctl leave --force' on it and 'synodctl remove' "
    "on another node, then let it join again"
)


class RejoinRequiredError(LostError):
    """A loss of data after which this node must join again. ``fault`` is the text without that advice."""

    def __init__(self, fault: str) -> None:
        super().__init__(f"{fault}; {REJOIN_HINT}")
        self.fault = fault


"""The hint for a log that has lost data, and so may have lost a vote or an acknowledged entry."""


@dataclass(slots=True, kw_only=True)
class Replay:
    """The part of a log that has been read so far."""

    path: Path
    identity: Identity
    stored: Stored = field(default_factory=Stored)
    frames: int = 0
    end: int
    """The offset after the last valid frame."""

    torn_bytes: int = 0
    """The number of bytes after ``end``, left by an incomplete write."""

    def apply(self, frame: Frame) -> None:
        """Apply a frame. Raise FormatError if it contradicts the earlier frames."""
        if frame.number != self.frames + 1:
            raise FormatError(f"frame {frame.number} follows frame {self.frames}")
        self.frames = frame.number
        for write in frame.writes:
            try:
                self.stored.write(write)
            except ValueError as error:
                raise FormatError(str(error)) from error


def unusable(path: Path, error: ValueError) -> LostError:
    """Return the error for an unusable file, with the reason and a hint."""
    if isinstance(error, UnknownFormatError):
        return UnknownVersionError(path, error)
    return RejoinRequiredError(f"'{path}' cannot be used: {error}")


def require_owner(path: Path, owner: Identity, identity: Identity) -> None:
    """Raise LostError if the file belongs to another node or cluster."""
    if owner != identity:
        raise RejoinRequiredError(
            f"'{path}' belongs to node '{owner.node}' of cluster '{owner.cluster}', "
            f"not to '{identity.node}' of '{identity.cluster}'"
        )


def read_log(path: Path, stream: BinaryIO) -> Replay:
    """Read a whole log. Raise LostError, with the file and the offset, if it is damaged."""
    replay, steps = begin(path, stream)
    for _ in steps:
        pass
    return replay


def begin(path: Path, stream: BinaryIO) -> tuple[Replay, Iterator[Frame]]:
    """Read the header. Return a Replay, and an iterator that applies each frame to it and yields it."""
    try:
        identity, base, offset = decode_header(stream.read(HEADER_BYTES_MAX))
    except FormatError as error:
        raise unusable(path, error) from error
    replay = Replay(path=path, identity=identity, end=offset)
    replay.stored.base = base
    return replay, _follow(replay, stream)


def _follow(replay: Replay, stream: BinaryIO) -> Iterator[Frame]:
    while True:
        stream.seek(replay.end)
        head = stream.read(FRAME_HEADER_BYTES)
        if not head:
            return
        length = body_length(head)
        body = stream.read(length) if length is not None else b""
        try:
            frame = decode_frame(head, body) if length is not None else None
            if frame is None:
                if _is_torn(replay, stream):
                    return
                continue
            replay.apply(frame)
        except UnknownFormatError as error:
            raise UnknownVersionError(replay.path, f"at offset {replay.end}, {error}") from error
        except FormatError as error:
            where = f"'{replay.path}' is damaged at offset {replay.end}"
            raise RejoinRequiredError(f"{where}: {error}") from error
        replay.end += FRAME_HEADER_BYTES + len(body)
        yield frame


def _is_torn(replay: Replay, stream: BinaryIO) -> bool:
    """Return True if the tail is torn, or False if a concurrent writer has just completed the frame.

    Raises FormatError if the tail is damaged.
    """
    stream.seek(replay.end)
    rest = stream.read()
    head, length = rest[:FRAME_HEADER_BYTES], body_length(rest[:FRAME_HEADER_BYTES])
    if length is not None and decode_frame(head, rest[len(head) : len(head) + length]) is not None:
        return False
    damage = damage_in(rest, replay.end, replay.frames + 1)
    if damage is not None:
        raise FormatError(damage)
    replay.torn_bytes = len(rest)
    return True
