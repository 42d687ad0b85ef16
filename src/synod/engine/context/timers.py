# SPDX-License-Identifier: LGPL-2.1-or-later
"""The timers of all components.

A component says when it has work next, usually at the end of its reconcile(), and keeps no deadline of its
own. Every timer causes a step that reconciles the node, so a timer without an action only wakes the node up.

The lease and the watchdog compute their deadlines instead, because a stale timer would be unsafe there.
"""

from collections.abc import Callable, Hashable, Iterable
from heapq import heapify, heappop, heappush
from typing import Final, NamedTuple

from synod.base.usec import Usec

Action = Callable[[], object]


def first_after(now: Usec, moments: Iterable[Usec | None]) -> Usec | None:
    """Return the first moment that has not come yet, or None."""
    return min([moment for moment in moments if moment is not None and moment > now], default=None)


def _call(_: Hashable, action: Action) -> None:
    action()


class _Timer(NamedTuple):
    at: Usec
    number: int
    """Unique, so timers with equal times fire in the order in which they were set."""
    key: Hashable


class Timers:
    """At most one timer for each key. A key is usually the component, or a tuple that begins with it."""

    def __init__(self) -> None:
        self._running: Final[dict[Hashable, tuple[_Timer, Action | None]]] = {}
        self._heap: list[_Timer] = []
        """The running timers, and replaced ones that have not reached the top yet."""
        self._last_number = 0

    def set(self, key: Hashable, at: Usec | None, action: Action | None = None) -> None:
        """Replace the timer of a key. With ``at`` None, the key has no timer afterwards."""
        if at is None:
            self._running.pop(key, None)
            return
        known = self._running.get(key)
        if known is not None and known[0].at == at:
            self._running[key] = known[0], action
            return
        self._last_number += 1
        timer = _Timer(at, self._last_number, key)
        self._running[key] = timer, action
        heappush(self._heap, timer)
        if len(self._heap) > 2 * len(self._running) + 64:  # a timer that is put off again and again
            self._heap = [one for one, _ in self._running.values()]
            heapify(self._heap)

    def at_latest(self, key: Hashable, at: Usec, action: Action | None = None) -> None:
        """Like set(), but do not put off a timer that is running."""
        running = self.at(key)
        self.set(key, at if running is None else min(at, running), action)

    def at(self, key: Hashable) -> Usec | None:
        """Return when the timer of a key fires; None if it has none, or has fired."""
        known = self._running.get(key)
        return None if known is None else known[0].at

    @property
    def deadline(self) -> Usec | None:
        """The time of the first timer; None if none is running."""
        while self._heap and not self._is_running(self._heap[0]):
            heappop(self._heap)
        return self._heap[0].at if self._heap else None

    def fire(self, now: Usec, run: Callable[[Hashable, Action], object] = _call) -> None:
        """End the timers that are due, and pass each key and action to ``run``.

        A timer that an action sets waits for the next call.
        """
        due = []
        while self._heap and self._heap[0].at <= now:
            due.append(heappop(self._heap))
        for timer in due:
            if self._is_running(timer):
                _, action = self._running.pop(timer.key)
                if action is not None:
                    run(timer.key, action)

    def _is_running(self, timer: _Timer) -> bool:
        known = self._running.get(timer.key)
        return known is not None and known[0] is timer
