# SPDX-License-Identifier: LGPL-2.1-or-later
"""Detects a log that has a quorum but takes no write, whatever the reason and the backend.

Both backends establish their quorum by reads. Those still succeed while etcd is full, while no node can
become its leader, or while the disks of the voters hang.
"""

from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.protocol.interface import Backend

WRITE_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a write may take: longer than the loss of the whole mesh, or a sync on an overloaded machine."""
REFUSED_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The same while etcd refuses requests: longer than the leader's interval, and shorter than any lease."""
STEP_USEC_MAX: Final = Usec(1 * USEC_PER_SEC)
"""The most that counts of the time between two steps. A longer gap is a pause of this node."""


class WriteStall:
    """Measures for how long the backend has had a quorum and has awaited the same write."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._awaited: int | None = None
        self._waited_usec = 0
        self._now = Usec(0)
        self.is_stalled = False

    def update(self, now: Usec) -> bool:
        """Look at the backend after a step, and return whether ``is_stalled`` has changed."""
        awaited = self._backend.awaited_write
        is_waiting = awaited is not None and awaited == self._awaited and self._backend.quorate
        self._waited_usec = self._waited_usec + min(now - self._now, STEP_USEC_MAX) if is_waiting else 0
        was_stalled, self._awaited, self._now = self.is_stalled, awaited, now
        is_refused = self._waited_usec >= REFUSED_USEC and bool(self._backend.trouble)
        self.is_stalled = is_refused or self._waited_usec >= WRITE_USEC
        return self.is_stalled is not was_stalled

    @property
    def obstacle(self) -> str:
        """What keeps the log from taking writes, for the administrator; empty if nothing is known."""
        backend = self._backend
        if not self.is_stalled:
            return backend.trouble
        guess = "no node is its leader in etcd" if backend.is_external else "check the disks of the voters"
        return f"the log takes no write: {backend.trouble or guess}"
