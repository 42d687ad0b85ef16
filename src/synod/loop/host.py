# SPDX-License-Identifier: LGPL-2.1-or-later
"""Drives a pure state machine: passes it events, executes its effects in order, and keeps its timer.

Slow effects report their results as events, so the event loop never blocks: writes go to a thread, and jobs
and streams go to tasks. An event that arrives while effects are being executed is queued.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from synod.base.batching import EventBatch
from synod.base.machine import Machine
from synod.base.usec import USEC_PER_SEC, Usec
from synod.loop.clock import now
from synod.loop.tasks import report

TICK_SEC_MIN: Final = 0.001
"""The shortest timer, so that an expired deadline is handled in a later iteration of the loop."""

EventT = TypeVar("EventT")
EffectT = TypeVar("EffectT")


class Host(Generic[EventT, EffectT]):
    """Drives a machine with asyncio."""

    def __init__(
        self,
        machine: Machine[EventT, EffectT],
        perform: Callable[[EffectT], None],
        tick: EventT,
        batch: EventBatch[EventT] | None = None,
    ) -> None:
        """Without ``batch``, each event has its own step."""
        self._batch = batch
        self._machine = machine
        self._perform = perform
        self._tick = tick
        self._events: deque[EventT] = deque()
        self._is_stepping = False
        self._timer: asyncio.TimerHandle | None = None
        self._due = Usec(0)
        self._is_closed = False
        self.observers: list[Callable[[], None]] = []
        """Called whenever the machine has handled its queued events, which include the timer's ticks."""

    def feed(self, event: EventT) -> None:
        """Pass an event to the machine, after any events that are already queued.

        An event that joins the batch is handled by the next iteration of the loop, at the latest.

        If a step or an effect fails, the machine counts on effects that were not executed. It then gets no
        further event, and the error goes to the loop's exception handler as well as to the caller.
        """
        if self._batch is None:
            self._handle([event])
        elif due := self._batch.add(event):
            self._handle(due)
        elif self._batch.is_new:
            asyncio.get_running_loop().call_soon(self._end_batch, self._batch)

    def _end_batch(self, batch: EventBatch[EventT]) -> None:
        if due := batch.take():
            self._handle(due)

    def _handle(self, events: list[EventT]) -> None:
        if self._is_closed:
            return
        self._events += events
        if self._is_stepping:
            return
        self._is_stepping = True
        try:
            while self._events and not self._is_closed:
                for effect in self._machine.step(self._events.popleft(), now()):
                    self._perform(effect)
        except Exception as error:
            self.close()
            report(error)
            raise
        finally:
            self._is_stepping = False
        self._arm()
        for observer in self.observers:
            observer()

    def close(self) -> None:
        """Cancel the timer, and ignore all further events."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()

    def _arm(self) -> None:
        """Set the timer to the deadline. Keep an earlier timer: deadlines mostly move later."""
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
