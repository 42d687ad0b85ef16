# SPDX-License-Identifier: LGPL-2.1-or-later
"""From the bytes of a log to what the node must remember, or the reason why they can not be trusted.

A torn end is what a power cut leaves and costs nothing that was acknowledged. Anything else that does not
add up means that durable bytes were lost; then the node must not vote, for it may have forgotten what it
promised.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Final

from synod.base.errors import LostError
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

CURE: Final = (
    "this node must not vote: run 'synodctl leave --force' on it and 'synodctl remove' "
    "on another node, then let it join again"
)
"""What to do about a log that has lost something: with it the node may have forgotten what it promised."""


@dataclass(slots=True, kw_only=True)
class Replay:
    """A log as far as it was read."""

    path: Path
    identity: Identity
    stored: Stored = field(default_factory=Stored)
    frames: int = 0
    end: int
    """Offset after the last good frame."""

    torn_bytes: int = 0
    """Bytes after it, left by a write that never completed."""

    def apply(self, frame: Frame) -> None:
        """Add a frame; raise FormatError if it contradicts what came before."""
        if frame.number != self.frames + 1:
            raise FormatError(f"frame {frame.number} follows frame {self.frames}")
        self.frames = frame.number
        for write in frame.writes:
            try:
                self.stored.write(write)
            except ValueError as error:
                raise FormatError(str(error)) from error


def unusable(path: Path, error: ValueError) -> LostError:
    """Say why a file is of no use, and what to do about it."""
    cure = "install the version of Synod that wrote it" if isinstance(error, UnknownFormatError) else CURE
    return LostError(f"'{path}' cannot be used: {error}; {cure}")


def require_owner(path: Path, owner: Identity, identity: Identity) -> None:
    """Raise LostError for the file of another node."""
    if owner != identity:
        raise LostError(f"'{path}' belongs to node '{owner.node}' of cluster '{owner.cluster}', "
                        f"not to '{identity.node}' of '{identity.cluster}'; {CURE}")


def read_log(path: Path, stream: BinaryIO) -> Replay:
    """Read a whole log from its beginning; raise LostError, which names the file and the offset."""
    replay, steps = begin(path, stream)
    for _ in steps:
        pass
    return replay


def begin(path: Path, stream: BinaryIO) -> tuple[Replay, Iterator[Frame]]:
    """Read the header; return what will be filled, frame by frame, while the iterator is followed."""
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
        except FormatError as error:
            where = f"'{replay.path}' is damaged at offset {replay.end}"
            raise LostError(f"{where}: {error}; {CURE}") from error
        replay.end += FRAME_HEADER_BYTES + len(body)
        yield frame


def _is_torn(replay: Replay, stream: BinaryIO) -> bool:
    """Accept a torn last frame, and one that its writer has completed meanwhile; the latter is not torn."""
    stream.seek(replay.end)
    rest = stream.read()
    head, length = rest[:FRAME_HEADER_BYTES], body_length(rest[:FRAME_HEADER_BYTES])
    if length is not None and decode_frame(head, rest[len(head):len(head) + length]) is not None:
        return False
    damage = damage_in(rest, replay.end, replay.frames + 1)
    if damage is not None:
        raise FormatError(damage)
    replay.torn_bytes = len(rest)
    return True
