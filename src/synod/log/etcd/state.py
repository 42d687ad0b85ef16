# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state that all parts of the etcd backend share, including the pending requests to etcd."""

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
from synod.log.protocol.effects import Ask, CancelRequests, Effect, StorageFailed
from synod.log.protocol.events import Answered, Outcome, SetTier
from synod.log.protocol.timing import Timing


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestFailure:
    """A request got no usable response."""

    reason: str
    is_definite: bool
    """Whether the request was not executed and never will be. If False, the outcome is unknown."""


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
        self.avoids_leading = False
        self.tier = SetTier(is_child=False, may_lead=True)
        self.damage = ""
        """The reason why the log can no longer be read, or "". The failure is permanent."""

        self._asked = 0
        self._open: dict[int, Then] = {}
        self._watch = 0

    def ask(self, path: str, body: Json, then: Then, timeout_usec: Usec = TIMEOUT_USEC) -> None:
        """Send a request to etcd. ``then`` gets the response, or each response of a watch."""
        self._asked += 1
        if path == WATCH:
            self._open.pop(self._watch, None)
            self._watch = self._asked
        self._open[self._asked] = then
        self.effects.append(Ask(call=self._asked, path=path, body=body, timeout_usec=timeout_usec))

    def answered(self, event: Answered) -> None:
        """Pass a response to its callback. A malformed response counts as an unknown outcome."""
        then = self._open.get(event.call)
        if then is None:
            return
        if event.status is not Outcome.DONE or event.call != self._watch:
            del self._open[event.call]
        then(_read(event))

    def cancel(self) -> None:
        """Cancel the watch and all pending requests. Their callbacks are not called."""
        self._open.clear()
        self.effects.append(CancelRequests())

    def fail(self, reason: str) -> None:
        """Stop the log permanently, because the data in etcd is not the data that was written."""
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
