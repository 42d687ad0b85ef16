# SPDX-License-Identifier: LGPL-2.1-or-later
"""Frames, which delimit the messages in a byte stream.

A frame is a length (unsigned, 32 bits, big-endian, counting the bytes that follow), one byte for the kind,
and the payload. The caller defines the kinds. The decoder turns any input into frames or MalformedError, and
buffers at most one incomplete frame of the allowed size.
"""

import struct
from typing import Final, NamedTuple

from synod.base.codec import BYTES_MAX, MalformedError, TooLargeError

FRAME_BYTES_MAX: Final = BYTES_MAX + 1
"""The default limit on kind and payload together, which fits any output of the codec."""

HEADER_BYTES: Final = 4

_HEADER = struct.Struct(">I")
_PREFIX = struct.Struct(">IB")


class Frame(NamedTuple):
    """A message on a stream."""

    kind: int
    payload: bytes


def encode_frame(kind: int, payload: bytes, bytes_max: int = FRAME_BYTES_MAX) -> bytes:
    """Encode a frame. Raise TooLargeError if kind and payload exceed ``bytes_max``."""
    length = len(payload) + 1
    if length > bytes_max:
        raise TooLargeError(f"a frame of {length} bytes, the limit is {bytes_max}")
    return _PREFIX.pack(length, kind) + payload


def frame_length(header: bytes, bytes_max: int = FRAME_BYTES_MAX) -> int:
    """Return how many bytes follow a header; raise MalformedError outside [1, bytes_max]."""
    (length,) = _HEADER.unpack(header)
    if not 1 <= length <= bytes_max:
        raise MalformedError(f"a frame of {length} bytes, the limit is {bytes_max}")
    return int(length)


class FrameDecoder:
    """Splits a byte stream into frames, however the network has segmented it."""

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._buffer = bytearray()

    @property
    def pending_bytes(self) -> int:
        """Bytes of a frame that is not complete yet."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that ``data`` completes.

        Raises MalformedError for a length out of range, and again at every later call, because the next
        frame boundary is unknown. Earlier frames of the same call are lost together with the stream.
        """
        self._buffer += data
        frames, position, buffer = [], 0, self._buffer
        while len(buffer) - position >= HEADER_BYTES:
            start = position + HEADER_BYTES
            end = start + frame_length(bytes(buffer[position:start]), self._bytes_max)
            if len(buffer) < end:
                break
            frames.append(Frame(buffer[start], bytes(buffer[start + 1 : end])))
            position = end
        del buffer[:position]
        return frames
