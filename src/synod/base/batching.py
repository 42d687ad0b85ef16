# SPDX-License-Identifier: LGPL-2.1-or-later
"""A timer for work that is done at once while it is rare, and in batches while it is frequent."""

from typing import Final

from synod.base.usec import USEC_PER_MSEC, Usec

RECEIVER_USEC: Final = Usec(500)
"""The pause for each receiver of a batch, so that sending leaves time for other work."""
PAUSE_USEC_MAX: Final = Usec(50 * USEC_PER_MSEC)
"""The longest pause, which each hop may add to the start of a dependent unit."""


class BatchTimer:
    """Keeps a pause between two batches that grows with the number of receivers."""

    def __init__(self) -> None:
        self._earliest = Usec(0)
        self.deadline: Usec | None = None
        """When the waiting work is due; None if no work waits."""

    def take(self, now: Usec, receivers: int, *, has_work: bool) -> bool:
        """Return whether the caller must do its waiting work now. If so, the next pause begins."""
        is_due = has_work and now >= self._earliest
        if is_due:
            self._earliest = Usec(now + min(receivers * RECEIVER_USEC, PAUSE_USEC_MAX))
        self.deadline = self._earliest if has_work and not is_due else None
        return is_due
