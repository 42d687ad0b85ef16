# SPDX-License-Identifier: LGPL-2.1-or-later
"""The frames that a member has not read yet, and the rule for slow readers.

A reader that falls behind makes the senders of its group wait, but only while it reads at a minimum rate.
Otherwise the senders continue, and the reader is cut off when its backlog reaches a limit.
"""

from collections import deque
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec

CONGESTED_BYTES: Final = 2 << 20
"""Senders wait above this backlog, which is more than the longest frame."""
PROGRESS_BYTES: Final = 256 << 10
PROGRESS_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The minimum rate. A Python loop reaches it even with empty messages."""
BYTES_MAX: Final = 16 << 20
"""The backlog at which a reader below the minimum rate is cut off."""
FAST_BYTES_MAX: Final = 4 * BYTES_MAX
"""The limit for any reader. It fits the full windows of all daemons, which arrive although senders wait."""
TOTAL_BYTES_MAX: Final = 384 << 20
"""The limit for all backlogs of a node: half of the MemoryMax= of synod-groups.service."""
FRAME_OVERHEAD_BYTES: Final = 48
"""The memory that Python needs for a frame besides its bytes."""


class Backlog:
    """A queue of frames, of which the first may have been written in part."""

    def __init__(self) -> None:
        self._frames: deque[bytes] = deque()
        self._offset = 0
        self._bytes = 0
        self._progress = 0
        self._fast_until = 0
        """Until when the reader has the minimum rate; 0 if it has not fallen behind since it caught up."""

    def __bool__(self) -> bool:
        return bool(self._frames)

    @property
    def size(self) -> int:
        """The memory of the frames, in bytes."""
        return self._bytes

    def append(self, frame: bytes, now: Usec) -> None:
        """Add a frame."""
        self._frames.append(frame)
        self._bytes += len(frame) + FRAME_OVERHEAD_BYTES
        if self._bytes > CONGESTED_BYTES and not self._fast_until:
            self._progress, self._fast_until = 0, now + PROGRESS_USEC

    def head(self) -> memoryview:
        """Return the rest of the first frame."""
        return memoryview(self._frames[0])[self._offset :]

    def advance(self, count: int, now: Usec) -> None:
        """Remove ``count`` bytes of head(), which the socket has taken."""
        self._offset += count
        self._progress += count
        if self._offset == len(self._frames[0]):
            self._bytes -= len(self._frames.popleft()) + FRAME_OVERHEAD_BYTES
            self._offset = 0
        if not self._frames:
            self._progress = self._fast_until = 0
        elif self._progress >= PROGRESS_BYTES and self._fast_until:
            self._progress, self._fast_until = 0, now + PROGRESS_USEC

    def truncate(self) -> None:
        """Drop all frames but the first."""
        while len(self._frames) > 1:
            self._bytes -= len(self._frames.pop()) + FRAME_OVERHEAD_BYTES

    def is_congested(self, now: Usec) -> bool:
        """Whether the group's senders must wait for this reader."""
        return self._bytes > CONGESTED_BYTES and now < self._fast_until

    def is_overflowing(self, now: Usec) -> bool:
        """Whether the reader must be cut off."""
        return self._bytes > (FAST_BYTES_MAX if now < self._fast_until else BYTES_MAX)
