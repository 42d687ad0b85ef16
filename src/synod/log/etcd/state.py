# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the parts of one log share: whose it is, what time it is, and what etcd has not answered yet."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.codec import MalformedError
from synod.base.ids import NodeName
from synod.base.machine import Entropy
from synod.base.usec import Usec
from synod.log.etcd.keys import Keys
from synod.log.etcd.requests import WATCH, Json
from synod.log.etcd.responses import Response, parse_response
from synod.log.etcd.timing import TIMEOUT_USEC
from synod.log.protocol.effects import Ask, Effect, StorageFailed
from synod.log.protocol.events import Answered, Outcome
from synod.log.protocol.timing import Timing


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestFailure:
    """A request got no usable response."""

    reason: str
    is_definite: bool
    """It was not done and will not be; else it may have been."""


Then = Callable[[Response | RequestFailure], None]


class State:
    """Mutable state of one log."""

    def __init__(self, *, name: NodeName, keys: Keys, timing: Timing, entropy: Entropy) -> None:
        self.name: Final = name
        self.keys: Final = keys
        self.timing: Final = timing
        self.entropy: Final = entropy
        self.now = Usec(0)
        self.effects: list[Effect] = []
        self.damage = ""
        """Why this log cannot be read any more; final."""

        self._asked = 0
        self._open: dict[int, Then] = {}
        self._watch = 0

    def ask(self, path: str, body: Json, then: Then, timeout_usec: Usec = TIMEOUT_USEC) -> None:
        """Ask etcd; ``then`` gets the answer, or each of them when it is a watch."""
        self._asked += 1
        if path == WATCH:
            self._open.pop(self._watch, None)
            self._watch = self._asked
        self._open[self._asked] = then
        self.effects.append(Ask(call=self._asked, path=path, body=body, timeout_usec=timeout_usec))

    def answered(self, event: Answered) -> None:
        """Pass an answer on to whoever asked; one that makes no sense leaves the outcome unknown."""
        then = self._open.get(event.call)
        if then is None:
            return
        if event.status is not Outcome.DONE or event.call != self._watch:
            del self._open[event.call]
        then(_read(event))

    def fail(self, reason: str) -> None:
        """Read and say nothing any more: what is in etcd is not what was written there."""
        if not self.damage:
            self.damage = reason
            self._open.clear()
            self.effects.append(StorageFailed(reason=reason))


def _read(event: Answered) -> Response | RequestFailure:
    if event.status is not Outcome.DONE:
        message = event.body.get("message")
        reason = f"etcd: {message:.200}" if isinstance(message, str) else "etcd does not answer"
        return RequestFailure(reason=reason, is_definite=event.status is Outcome.REFUSED)
    try:
        return parse_response(event.body)
    except MalformedError as error:
        return RequestFailure(reason=f"etcd's response cannot be parsed: {error}", is_definite=False)
