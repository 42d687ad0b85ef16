# SPDX-License-Identifier: LGPL-2.1-or-later
"""Limits the agents that run at the same time, and gives requests priority over queries."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from synod.base.usec import Usec
from synod.fence.core.protocol import Answer, Device, Kill, Run

QUERIES_MAX: Final = 8
"""How many queries run at once on all devices. Most agents are Python programs of about 25 MB."""


@dataclass(slots=True, kw_only=True, eq=False)
class Call:
    """An action that an agent has to run. Only CallQueue sets ``answer``."""

    device: Device
    action: str
    deadline: Usec
    """The end of the wait for the device. For a request, also the end of the run."""
    limit_usec: Usec
    checks_port: bool
    answer: Answer | None = None


class CallQueue:
    """The calls whose agents are running."""

    def __init__(self) -> None:
        self._running: dict[Call, int] = {}
        self._count = 0

    def is_waiting(self, call: Call) -> bool:
        """Return whether a call waits for its device."""
        return call.answer is None and call not in self._running

    def answered(self, run: int, answer: Answer) -> None:
        """Record an answer, unless that run was killed."""
        call = next((call for call, number in self._running.items() if number == run), None)
        if call is not None:
            call.answer = answer
            del self._running[call]

    def expire(self, calls: Sequence[Call], now: Usec) -> None:
        """Fail the calls that have waited until their deadline."""
        for call in calls:
            if self.is_waiting(call) and call.deadline <= now:
                call.answer = Answer(problem=f"{call.device} was busy with other requests")

    def dispatch(self, urgent: Sequence[Call], queries: Sequence[Call], now: Usec) -> list[Run | Kill]:
        """Start the calls that the limits allow, in the given order, and kill those that are not given.

        A query on equipment that has an urgent call is killed too, and starts again later.
        """
        reserved = {call.device.address for call in urgent}
        allowed = dict.fromkeys(call for call in queries if call.device.address not in reserved)
        wanted = dict.fromkeys(urgent) | allowed
        unwanted = [call for call in self._running if call not in wanted]
        effects: list[Run | Kill] = [Kill(run=self._running.pop(call)) for call in unwanted]
        sessions = Counter(call.device.address for call in self._running)
        querying = sum(call in allowed for call in self._running)
        for call in filter(self.is_waiting, wanted):
            device, is_query = call.device, call in allowed
            if sessions[device.address] >= device.parallel_actions or (is_query and querying >= QUERIES_MAX):
                continue
            sessions[device.address] += 1
            querying += is_query
            self._count += 1
            self._running[call] = self._count
            run = Run(
                run=self._count,
                device=device,
                action=call.action,
                checks_port=call.checks_port,
                deadline=Usec(now + call.limit_usec) if is_query else call.deadline,
                limit_usec=call.limit_usec,
            )
            effects.append(run)
        return effects
