# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local clients that wait for a start or a stop, and all that is said to them.

What to say is decided elsewhere (engine.jobs.start, engine.jobs.desired_state).
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_INFO, PRIORITY_WARNING, MessageId
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirror_stops import CANCEL_DELAY_USEC
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.jobs.request_state import PendingAwait, PendingCommand, PendingGate, PendingRequest
from synod.engine.jobs.resume import Resumption
from synod.engine.protocol.effects import Reply, ShowStatus, TurnAway


class Waiters:
    """Who waits, from the question to the answer."""

    def __init__(self, view: NodeView, mirrors: Mirrors, resumption: Resumption) -> None:
        self._view = view
        self._resumption = resumption
        self.waiting: Final[dict[int, PendingRequest]] = {}
        """By the number of the client, in the order in which they have asked."""
        self._awaited: dict[UnitName, int] = {}
        """The number of waiting awaits for each provider."""
        self._gated: dict[UnitName, int] = {}
        """The number of waiting gates for each unit."""
        mirrors.share_waiters(self._awaited, self._gated)
        self._failed_at: dict[UnitName, Usec] = {}
        """When the last await of each provider has failed, if none has asked since."""

    def enter(self, request: PendingRequest) -> None:
        """Let a client wait."""
        self.waiting[request.client] = request
        if isinstance(request, PendingAwait):
            self._failed_at.pop(request.unit, None)
            self._awaited[request.unit] = self._awaited.get(request.unit, 0) + 1
            self._view.outbox.enqueue([request.unit])
        elif isinstance(request, PendingGate):
            self._gated[request.unit] = self._gated.get(request.unit, 0) + 1

    def show(self, request: PendingRequest, text: str) -> None:
        """Say what a client waits for, unless it was told something a moment ago."""
        if request.update_status(text, self._view.now):
            self._view.outbox.put(ShowStatus(client=request.client, text=text))

    def end_elsewhere(self, request: PendingRequest, text: str) -> None:
        """Answer a start that another node has made."""
        if isinstance(request, PendingGate):
            self._view.outbox.report(MessageId.UNIT_RUNS_ELSEWHERE, PRIORITY_INFO, text, request.unit)
            self._view.outbox.put(TurnAway(unit=request.unit, text=text, is_elsewhere=True))
        self.end(request, ExitStatus.SUCCESS, text)

    def end(self, request: PendingRequest, status: ExitStatus, text: str) -> None:
        """Give a client that waits its answer."""
        self._forget(request)
        if status and not isinstance(request, PendingCommand):
            self._view.outbox.report(MessageId.UNIT_REFUSED, PRIORITY_WARNING, text, request.unit)
        if status == ExitStatus.FAILURE and isinstance(request, PendingGate):
            self._view.outbox.put(TurnAway(unit=request.unit, text=text))
        self.reply(request.client, status, text)
        if status and isinstance(request, PendingAwait):
            self._end_dependents(request.unit, status, text)

    def _end_dependents(self, provider: UnitName, status: ExitStatus, text: str) -> None:
        """End the gates that PID 1 is about to stop with the failed await, while they can say why."""
        self._failed_at[provider] = self._view.now
        for gate in list(self.waiting.values()):
            if isinstance(gate, PendingGate) and provider in self._required_awaits(gate.unit):
                self.end(gate, status, f"{gate.unit} requires {provider}: {text}")

    def has_failed_await(self, gate: PendingGate) -> bool:
        """Whether a start ends for an await that failed while the question of its gate was on its way."""
        ends = map(self._failed_at.get, self._required_awaits(gate.unit))
        return any(end is not None and end + CANCEL_DELAY_USEC > gate.received_at for end in ends)

    def _required_awaits(self, unit: UnitName) -> tuple[UnitName, ...]:
        """Name the providers with whose awaits the start of a unit fails, by this node's drop-in."""
        spec = self._view.specs.get(unit)
        if spec is None:
            return ()
        return spec.binds_to if spec.is_exclusive else (*spec.requires, *spec.binds_to)

    def gone(self, client: int) -> bool:
        """Forget a client without an answer; its wish stays. Return whether it was waiting."""
        request = self.waiting.get(client)
        if request is not None:
            self._forget(request)
        return request is not None

    def _forget(self, request: PendingRequest) -> None:
        was_waiting = self.waiting.pop(request.client, None) is not None
        if isinstance(request, PendingGate):
            self._resumption.forget(request)
            if was_waiting:
                _count_down(self._gated, request.unit)
        elif isinstance(request, PendingAwait) and was_waiting:
            _count_down(self._awaited, request.unit)
            self._view.outbox.enqueue([request.unit])

    def reply(self, client: int, status: ExitStatus, text: str) -> None:
        """Answer a client, whether it has waited or not."""
        self._view.outbox.put(Reply(client=client, status=status, text=text))


def _count_down(counts: dict[UnitName, int], unit: UnitName) -> None:
    counts[unit] -= 1
    if not counts[unit]:
        del counts[unit]
