# SPDX-License-Identifier: LGPL-2.1-or-later
"""The host of one machine without I/O: feed events, carry out effects in order, keep one timer.

Everything slow is answered by an event, so that the loop never waits: writes go to a thread, jobs and
streams to tasks. An event that arrives while effects are carried out waits its turn.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from synod.base.machine import Machine
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.runtime.clock import now

TICK_SEC_MIN: Final = 0.001
"""A deadline that is already due is met in the next turn of the loop, not in this one."""

EventT = TypeVar("EventT")
EffectT = TypeVar("EffectT")


class Host(Generic[EventT, EffectT]):
    """Drives a machine with asyncio."""

    def __init__(
        self, machine: Machine[EventT, EffectT], perform: Callable[[EffectT], None], tick: EventT
    ) -> None:
        self._machine = machine
        self._perform = perform
        self._tick = tick
        self._events: deque[EventT] = deque()
        self._is_stepping = False
        self._timer: asyncio.TimerHandle | None = None
        self._due = Usec(0)
        self._is_closed = False

    def feed(self, event: EventT) -> None:
        """Let the machine digest an event, after those that came before."""
        if self._is_closed:
            return
        self._events.append(event)
        if self._is_stepping:
            return
        self._is_stepping = True
        try:
            while self._events and not self._is_closed:
                for effect in self._machine.step(self._events.popleft(), now()):
                    self._perform(effect)
        finally:
            self._is_stepping = False
        self._arm()

    def close(self) -> None:
        """Feed nothing any more."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()

    def _arm(self) -> None:
        """Have the timer ring at the deadline, or before: deadlines mostly move away, and a timer costs."""
        deadline = self._machine.deadline
        if deadline is None or self._is_closed:
            return
        if self._timer is not None:
            if self._due <= deadline:
                return
            self._timer.cancel()
        self._due = deadline
        delay = max((deadline - now()) / USEC_PER_SEC, TICK_SEC_MIN)
        self._timer = asyncio.get_running_loop().call_later(delay, self._ring)

    def _ring(self) -> None:
        self._timer = None
        deadline = self._machine.deadline
        if deadline is not None and deadline <= now():
            self.feed(self._tick)
        else:
            self._arm()
