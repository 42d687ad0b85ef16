# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers for work that is done at once while it is rare, and in batches while it is frequent."""

from collections.abc import Callable
from typing import Final, Generic, TypeVar

from synod.base.usec import USEC_PER_MSEC, Usec

RECEIVER_USEC: Final = Usec(500)
"""The pause for each receiver of a batch, so that sending leaves time for other work."""
PAUSE_USEC_MAX: Final = Usec(50 * USEC_PER_MSEC)
"""The longest pause, which each hop may add to the start of a dependent unit."""
EVENTS_MAX: Final = 128
"""The most events in one step. A larger batch saves no time for each event, and delays the timers."""

EventT = TypeVar("EventT")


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


class EventBatch(Generic[EventT]):
    """Joins the events of one iteration of a host's loop, so that a state machine takes one step for them.

    Events keep their order: one that cannot wait, such as a tick, first releases those that do.
    """

    def __init__(
        self, can_wait: Callable[[EventT], bool], join: Callable[[tuple[EventT, ...]], EventT]
    ) -> None:
        """``join`` makes a single event of two or more for which ``can_wait`` is true."""
        self._can_wait = can_wait
        self._join = join
        self._waiting: list[EventT] = []

    @property
    def is_new(self) -> bool:
        """Whether the last add() has begun a batch. The host must call take() when its iteration ends."""
        return len(self._waiting) == 1

    def add(self, event: EventT) -> list[EventT]:
        """Accept an event, and return the events that the machine must handle now, in order."""
        if not self._can_wait(event):
            return [*self.take(), event]
        self._waiting.append(event)
        return self.take() if len(self._waiting) == EVENTS_MAX else []

    def take(self) -> list[EventT]:
        """End the batch, and return a list with its event; an empty list if no event waits."""
        waiting, self._waiting = self._waiting, []
        return [self._join(tuple(waiting))] if len(waiting) > 1 else waiting
