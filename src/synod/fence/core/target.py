# SPDX-License-Identifier: LGPL-2.1-or-later
"""The requests for one node: their delays, their levels, and how they are merged.

A node has one attempt at a time. Each request keeps the levels that it has not used yet, and the result of
an attempt counts for every request that has its level. So requests are merged as far as they agree, even if
they come from different configurations. A reboot is a request for "off" that becomes a request for "on".
"""

from dataclasses import dataclass, field, replace
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.fence.core.attempt import Attempt, Phase
from synod.fence.core.protocol import Level, Reported, Requested, total_timeout
from synod.fence.core.results import Action, Outcome, Power, Result

KILL_USEC: Final = Usec(USEC_PER_SEC)
"""How much longer than its levels a request may take, so that it learns which agent was killed."""


@dataclass(slots=True, kw_only=True, eq=False)
class _Request:
    asked: Requested
    goal: Power
    levels: list[Level]
    """The levels that are left. For "off" one must succeed; for "on" all are used."""
    begins_at: Usec
    expires_at: Usec
    """The time limit for "off". "on" has none of its own, because it yields to every "off"."""
    results: list[Result] = field(default_factory=list)
    switched: list[Level] = field(default_factory=list)
    """The levels that may have switched something off."""
    may_switch_on: bool = True


class Target:
    """A node for which requests are open."""

    def __init__(self) -> None:
        self.attempt: Attempt | None = None
        self._requests: list[_Request] = []
        self._newest = 0
        self._reports: list[Reported] = []

    @property
    def is_idle(self) -> bool:
        """Whether nothing is left to do."""
        return self.attempt is None and not self._requests

    def deadlines(self, now: Usec) -> list[Usec]:
        """Return the times after ``now`` at which advance() may have work."""
        moments = [at for one in self._wanting(Power.OFF) for at in (one.begins_at, one.expires_at)]
        if self.attempt is not None:
            moments.append(self.attempt.resumes_at)
        return [moment for moment in moments if moment > now]

    def add(self, asked: Requested, now: Usec) -> None:
        """Accept a request."""
        goal = Power.ON if asked.action is Action.ON else Power.OFF
        begins_at = Usec(now + asked.delay_usec) if goal is Power.OFF else now
        end = Usec(begins_at + total_timeout(asked.levels) + KILL_USEC)
        self._newest = asked.number
        self._requests.append(
            _Request(asked=asked, goal=goal, levels=list(asked.levels), begins_at=begins_at, expires_at=end)
        )

    def withdraw(self, number: int) -> None:
        """Let a request for "off" end with the level that has begun to switch, or at once if none has."""
        for request in self._wanting(Power.OFF):
            if request.asked.number != number:
                continue
            attempt = self.attempt
            if attempt is not None and attempt.may_have_switched and request in self._sharing(attempt):
                request.levels = [attempt.level]
            else:
                self._give_up(request, Outcome.FAILED, "the request was withdrawn")

    def advance(self, now: Usec) -> list[Reported]:
        """Do all that is possible without another answer, and return the new results."""
        if self.attempt is not None and (result := self.attempt.advance(now, self._newest)) is not None:
            self._ended(self.attempt, result, now)
        for request in self._wanting(Power.OFF):
            if request.expires_at <= now:
                limit = format_span(total_timeout(request.asked.levels))
                reason = f"no fence device has confirmed within {limit} that '{request.asked.node}' is off"
                self._give_up(request, Outcome.UNKNOWN, reason)
        due = [request for request in self._wanting(Power.OFF) if request.begins_at <= now]
        # An agent that switches is never interrupted: its command could take effect after a later one.
        attempt = self.attempt
        if attempt is not None and attempt.phase is not Phase.SWITCHING:
            must_yield = bool(due) and attempt.goal is Power.ON
            if must_yield or not self._sharing(attempt):
                self.attempt = None
        if self.attempt is None and (ready := due or self._wanting(Power.ON)):
            first = ready[0]
            self.attempt = Attempt(first.levels[0], first.goal, now, first.asked)
            self.attempt.advance(now, self._newest)
        reports, self._reports = self._reports, []
        return reports

    def _wanting(self, goal: Power) -> list[_Request]:
        return [request for request in self._requests if request.goal is goal]

    def _sharing(self, attempt: Attempt) -> list[_Request]:
        return [request for request in self._wanting(attempt.goal) if attempt.level in request.levels]

    def _ended(self, attempt: Attempt, result: Result, now: Usec) -> None:
        for request in self._sharing(attempt):
            if result.is_confirmed and request.asked.number > attempt.newest:
                if not attempt.level.supports("on"):
                    request.levels = [attempt.level]  # the node may be writing a dump
                continue
            request.levels.remove(attempt.level)
            request.results.append(result)
            if attempt.goal is Power.OFF and attempt.may_have_switched:
                request.switched.append(attempt.level)
            if attempt.goal is Power.OFF and result.is_confirmed:
                self._proved_off(request, attempt.level, result)
            elif not request.levels:
                self._report(request, _summary(request))
        for request in self._wanting(Power.ON):
            if not request.may_switch_on:
                reason = f"'{result.node}' stays off, because another request has fenced it at the same time"
                self._give_up(request, Outcome.FAILED, reason)
        if self._sharing(attempt):
            attempt.repeat(now, self._newest)
        else:
            self.attempt = None

    def _proved_off(self, request: _Request, level: Level, proof: Result) -> None:
        action = request.asked.action
        is_configured = action is Action.FENCE and all(device.reboots for device in level.devices)
        # After a level without "on", such as fence_kdump, no other device may disturb the node.
        reboots = (action is Action.REBOOT or is_configured) and level.supports("on")
        self._report(request, proof, is_final=not reboots)
        if reboots:
            request.goal, request.results = Power.ON, []
            request.levels = [used for used in reversed(request.switched) if used.supports("on")]
        else:
            for other in self._requests:
                other.may_switch_on = False

    def _give_up(self, request: _Request, outcome: Outcome, reason: str) -> None:
        node = request.asked.node
        self._report(request, Result(node=node, goal=request.goal, outcome=outcome, reason=reason))

    def _report(self, request: _Request, result: Result, *, is_final: bool = True) -> None:
        failed = [one for one in request.results if not one.is_confirmed]
        result = replace(result, failures=tuple(one.reason for one in failed))
        if not result.is_confirmed and any(one.outcome is Outcome.UNKNOWN for one in failed):
            result = replace(result, outcome=Outcome.UNKNOWN)
        self._reports.append(Reported(number=request.asked.number, result=result, is_final=is_final))
        if is_final:
            self._requests.remove(request)


def _summary(request: _Request) -> Result:
    """Return the result of a request that has used all of its levels."""
    results = request.results
    if request.goal is Power.ON and request.asked.action is not Action.ON:
        # A level that could not switch the node off will often fail again. That does not fail the reboot.
        names = tuple(device.name for device in request.switched[-1].devices)
        results = [result for result in results if result.devices == names] or results
    failed = [result for result in results if not result.is_confirmed]
    if failed:
        return failed[-1]
    devices = tuple(name for result in results for name in result.devices)
    return replace(results[-1], devices=devices, reason=", and ".join(result.reason for result in results))
