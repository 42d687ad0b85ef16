# SPDX-License-Identifier: LGPL-2.1-or-later
"""Switches a node with one level, and decides whether the answers are a proof (docs/safety.md, 3.8).

All devices end a phase before any begins the next. So every device is asked for its state after the last
device has switched, which shows that two power supplies were off at the same time.
"""

from enum import Enum, auto
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.fence.core.calls import Call
from synod.fence.core.protocol import Answer, Device, Level, Requested
from synod.fence.core.results import Outcome, Power, Result

RETRY_USEC: Final = Usec(USEC_PER_SEC)
"""The pause before a retry, in which a device can close the session of another machine."""


class Phase(Enum):
    """The state of an attempt."""

    WAITING = auto()
    """Before the first try, and before each retry."""
    QUERYING = auto()
    """No supply is switched off unless all devices answer. An auxiliary or unseen one must report "on"."""
    SWITCHING = auto()
    VERIFYING = auto()
    ENDED = auto()


TRANSITIONS: Final = {
    Phase.WAITING: (Phase.QUERYING, Phase.SWITCHING),
    Phase.QUERYING: (Phase.SWITCHING, Phase.WAITING, Phase.ENDED),
    Phase.SWITCHING: (Phase.VERIFYING, Phase.WAITING, Phase.ENDED),
    Phase.VERIFYING: (Phase.WAITING, Phase.ENDED),
    Phase.ENDED: (Phase.SWITCHING, Phase.VERIFYING),
}


def never_on(device: Device) -> str:
    """Explain why the "off" of a device that has never reported its node as on is no proof."""
    claim = f"{device} reports '{device.node}' as off, but has never reported it as on with this file"
    return f"{claim}; check {device.mapping}, and run 'fencectl verify' while the node is on"


class Attempt:
    """The use of a level, with its retries."""

    def __init__(self, level: Level, goal: Power, now: Usec, asked: Requested) -> None:
        self.level: Final = level
        self.goal: Final = goal
        self.began_at: Final = now
        self.phase = Phase.WAITING
        self.resumes_at = now
        """The end of the phase WAITING."""
        self.calls: list[Call] = []
        self.newest = 0
        """The last request that had arrived when this phase began. No later request may get its proof."""
        self.may_have_switched = False
        self._node = level.devices[0].node
        self._is_checked = asked.is_checked
        self._unseen = set(asked.unseen.intersection(level.devices))
        self._deadline = Usec(now + level.timeout_usec)
        self._retries = max(device.retries for device in level.devices)
        self._switched: dict[Device, Answer] = {}
        """The devices whose agents have claimed a success."""
        self._last_phase = Phase.VERIFYING if level.supports("status") else Phase.SWITCHING

    def advance(self, now: Usec, newest: int) -> Result | None:
        """Begin the next phase if this one is complete. Return the result if the attempt has ended."""
        if self.phase is Phase.WAITING:
            if self.resumes_at <= now:
                self._enter(Phase.QUERYING if self._must_query() else Phase.SWITCHING, newest)
            return None
        answers = {call.device: call.answer for call in self.calls if call.answer is not None}
        if len(answers) < len(self.calls):
            return None
        self._unseen -= {device for device in answers if answers[device].power is Power.ON}
        problems = {device: text for device in answers if (text := self._problem(device, answers[device]))}
        if self.phase is Phase.SWITCHING:
            self._switched |= {device: answers[device] for device in answers if device not in problems}
        if problems:
            return self._fail(problems, now, is_timeout=any(one.is_timeout for one in answers.values()))
        if self.phase is not self._last_phase:
            self._enter(Phase.SWITCHING if self.phase is Phase.QUERYING else Phase.VERIFYING, newest)
            return None
        self._move(Phase.ENDED)
        return Result(
            node=self._node,
            goal=self.goal,
            outcome=Outcome.CONFIRMED,
            level=self.level.number,
            reason=", and ".join(map(self._proof, answers)),
            devices=tuple(one.name for one in answers),
            realtime_usec=max(answer.realtime_usec for answer in answers.values()),
            silence_usec=max(answer.silence_usec for answer in answers.values()),
        )

    def repeat(self, now: Usec, newest: int) -> None:
        """After a success, obtain the proof again for the requests that arrived too late for it."""
        self._deadline = Usec(now + self.level.timeout_usec)
        self._enter(self._last_phase, newest)

    def _must_query(self) -> bool:
        is_useful = len(self.level.devices) > 1 or self.level.is_auxiliary or bool(self._unseen)
        return is_useful and self.goal is Power.OFF and self.level.supports("status")

    def _move(self, phase: Phase) -> None:
        assert phase in TRANSITIONS[self.phase], (self.phase, phase)
        self.phase, self.calls = phase, []

    def _enter(self, phase: Phase, newest: int) -> None:
        self._move(phase)
        self.newest = newest
        self.may_have_switched |= phase is Phase.SWITCHING
        action = self.goal.value if phase is Phase.SWITCHING else "status"
        checks_port = not self._is_checked and phase is not Phase.VERIFYING
        self.calls = [
            Call(
                device=device,
                action=action,
                deadline=self._deadline,
                limit_usec=self.level.timeout_usec,
                checks_port=checks_port,
            )
            for device in self.level.devices
        ]

    def _problem(self, device: Device, answer: Answer) -> str:
        if answer.problem:
            return answer.problem
        if self.phase is Phase.VERIFYING and answer.power is not self.goal:
            claim = f"{device} claims to have switched '{self._node}' {self.goal}"
            hint = f"power it {self.goal} by hand and check {device.mapping}"
            return f"{claim} but reports it as {answer.power}; {hint}"
        if self.phase is not Phase.VERIFYING and device.is_auxiliary and answer.power is Power.OFF:
            doubt = "which it also reports of machines that can run"
            return f"{device} found '{self._node}' off already, {doubt}"
        if self.phase is Phase.QUERYING and device in self._unseen:
            return never_on(device)
        return ""

    def _fail(self, problems: dict[Device, str], now: Usec, *, is_timeout: bool) -> Result | None:
        if self._retries and now + RETRY_USEC < self._deadline:
            self._retries -= 1
            self.resumes_at = Usec(now + RETRY_USEC)
            self._move(Phase.WAITING)
            return None
        self._move(Phase.ENDED)
        # Nothing is switched back: another machine may rely on this outlet for its own proof.
        done = " and ".join(str(device) for device in self._switched if device not in problems)
        partly = f"'{self._node}' stays switched {self.goal} at {done}, but " if done else ""
        outcome = Outcome.UNKNOWN if is_timeout and self.may_have_switched else Outcome.FAILED
        reason = partly + next(iter(problems.values()))
        return Result(node=self._node, goal=self.goal, outcome=outcome, reason=reason)

    def _proof(self, device: Device) -> str:
        if "status" in device.actions:
            already = "already " if self._switched[device].power is self.goal else ""
            return f"{device} reports '{self._node}' as {already}{self.goal}"
        if "on" in device.actions:
            return f"{device} switched '{self._node}' {self.goal} (Verify=no)"
        return f"{device} reports that '{self._node}' has stopped, but not its power state (Verify=no)"
