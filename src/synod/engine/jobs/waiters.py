# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local clients that wait for a start or a stop, and all that is said to them.

What to say is decided elsewhere (engine.jobs.start, engine.jobs.desired_state).
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.context.view import Desk
from synod.engine.dependencies.mirror_stops import NEWS_USEC
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.jobs.request_state import Waiting
from synod.engine.jobs.resume import Resumption
from synod.engine.protocol.effects import Reply, ShowStatus, TurnAway
from synod.engine.protocol.requests import Place, Want
from synod.engine.units.exclusive import PRIORITY_WARNING

PRIORITY_INFO: Final = 6
STATUS_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""How long a start takes before anybody is told what it waits for, and how long one text stands at least:
each costs PID 1 a message, and most starts are over sooner.
"""


class Lobby:
    """Who waits, from the question to the answer."""

    def __init__(self, desk: Desk, mirrors: Mirrors, resumption: Resumption) -> None:
        self._desk = desk
        self._mirrors = mirrors
        self._resumption = resumption
        self.waiting: Final[dict[int, Waiting]] = {}
        """By the number of the client, in the order in which they have asked."""
        self._refused: dict[UnitName, Usec] = {}
        """When the last await of each provider has failed, if none has asked since."""

    def enter(self, one: Waiting) -> None:
        """Let a client wait."""
        one.tell_at = Usec(self._desk.now + STATUS_USEC)
        self.waiting[one.client] = one
        if isinstance(one.request, Want):
            self._refused.pop(one.unit, None)
            self._mirrors.awaited[one.unit] = self._mirrors.awaited.get(one.unit, 0) + 1
            self._desk.touch([one.unit])
        elif isinstance(one.request, Place):
            self._mirrors.gated[one.unit] = self._mirrors.gated.get(one.unit, 0) + 1

    def show(self, one: Waiting, text: str) -> None:
        """Say what a client waits for, unless it was told something a moment ago."""
        one.shown = text
        if one.told != text and one.tell_at <= self._desk.now:
            one.told, one.tell_at = text, Usec(self._desk.now + STATUS_USEC)
            self._desk.put(ShowStatus(client=one.client, text=text))

    def end_away(self, one: Waiting, text: str) -> None:
        """Answer a start that another node has made."""
        if isinstance(one.request, Place):
            self._desk.report(MessageId.UNIT_RUNS_ELSEWHERE, PRIORITY_INFO, text, one.unit)
            self._desk.put(TurnAway(unit=one.unit, text=text, is_elsewhere=True))
        self.end(one, ExitStatus.SUCCESS, text)

    def end(self, one: Waiting, status: ExitStatus, text: str) -> None:
        """Give a client that waits its answer."""
        self._forget(one)
        if status and isinstance(one.request, Place | Want):
            self._desk.report(MessageId.UNIT_REFUSED, PRIORITY_WARNING, text, one.unit)
        if status == ExitStatus.FAILURE and isinstance(one.request, Place):
            self._desk.put(TurnAway(unit=one.unit, text=text))
        self.reply(one.client, status, text)
        if status and isinstance(one.request, Want):
            self._end_dependants(one.unit, status, text)

    def _end_dependants(self, provider: UnitName, status: ExitStatus, text: str) -> None:
        """End the gates that PID 1 is about to stop with the failed await, while they can say why."""
        self._refused[provider] = self._desk.now
        for one in list(self.waiting.values()):
            if isinstance(one.request, Place) and provider in self._fatal(one.unit):
                self.end(one, status, f"{one.unit} requires {provider}: {text}")

    def has_lost_an_await(self, one: Waiting) -> bool:
        """Whether a start ends for an await that failed while the question of its gate was on its way."""
        ends = map(self._refused.get, self._fatal(one.unit))
        return any(end is not None and end + NEWS_USEC > one.asked_at for end in ends)

    def _fatal(self, unit: UnitName) -> tuple[UnitName, ...]:
        """Name the providers with whose awaits the start of a unit fails, by this node's drop-in."""
        spec = self._desk.specs.get(unit)
        if spec is None:
            return ()
        return spec.binds_to if spec.is_exclusive else (*spec.requires, *spec.binds_to)

    def gone(self, client: int) -> bool:
        """Forget a client without an answer; its wish stays. Return whether it was waiting."""
        one = self.waiting.get(client)
        if one is not None:
            self._forget(one)
        return one is not None

    def _forget(self, one: Waiting) -> None:
        self._resumption.forget(one)
        if self.waiting.pop(one.client, None) is None or not isinstance(one.request, Place | Want):
            return
        counts = self._mirrors.awaited if isinstance(one.request, Want) else self._mirrors.gated
        counts[one.unit] -= 1
        if not counts[one.unit]:
            del counts[one.unit]
        if isinstance(one.request, Want):
            self._desk.touch([one.unit])

    def reply(self, client: int, status: ExitStatus, text: str) -> None:
        """Answer a client, whether it has waited or not."""
        self._desk.put(Reply(client=client, status=status, text=text))
