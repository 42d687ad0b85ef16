# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state machine for all requests and queries of a machine: ``step(event, now) -> effects``."""

from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.fence.core.calls import Call, CallQueue
from synod.fence.core.protocol import Answered, Effect, Event, Queried, Replied, Requested, Tick, Withdrawn
from synod.fence.core.results import Power
from synod.fence.core.target import Target

QUERY_WAIT_USEC: Final = Usec(300 * USEC_PER_SEC)
"""How long a query waits for its device: enough to ask a slow PDU for each of 48 outlets in turn."""


class Scheduler:
    """Decides which agents run. A request gets one final result, and a query one reply unless withdrawn."""

    def __init__(self) -> None:
        self.deadline: Usec | None = None
        """When the next ``Tick`` is due; None if no timer is needed."""
        self._targets: dict[NodeName, Target] = {}
        self._queries: dict[int, Call] = {}
        self._queue = CallQueue()

    def step(self, event: Event, now: Usec) -> list[Effect]:
        """Handle an event. The effects must be executed in their order."""
        self._handle(event, now)
        self._queue.expire([*self._urgent(), *self._queries.values()], now)
        effects: list[Effect] = []
        for node, target in list(self._targets.items()):
            effects += target.advance(now)
            if target.is_idle:
                del self._targets[node]
        for number, call in list(self._queries.items()):
            if call.answer is not None:
                effects.append(Replied(number=number, answer=call.answer))
                del self._queries[number]
        urgent, queries = self._urgent(), list(self._queries.values())
        effects += self._queue.dispatch(urgent, queries, now)
        moments = [call.deadline for call in urgent + queries if self._queue.is_waiting(call)]
        moments += [moment for target in self._targets.values() for moment in target.deadlines(now)]
        self.deadline = min(moments, default=None)
        return effects

    def _handle(self, event: Event, now: Usec) -> None:
        match event:
            case Requested():
                self._targets.setdefault(event.node, Target()).add(event, now)
            case Withdrawn():
                self._queries.pop(event.number, None)
                if event.node in self._targets:
                    self._targets[event.node].withdraw(event.number)
            case Queried():
                self._queries[event.number] = Call(
                    device=event.device,
                    action=event.action,
                    deadline=Usec(now + QUERY_WAIT_USEC),
                    limit_usec=event.device.timeout_usec,
                    checks_port=event.checks_port,
                )
            case Answered():
                self._queue.answered(event.run, event.answer)
            case Tick():
                pass

    def _urgent(self) -> list[Call]:
        """List the calls of requests. A busy device completes the oldest proof first, and "on" last."""
        attempts = [target.attempt for target in self._targets.values() if target.attempt is not None]
        attempts.sort(key=lambda attempt: (attempt.goal is Power.ON, attempt.began_at))
        return [call for attempt in attempts for call in attempt.calls]
