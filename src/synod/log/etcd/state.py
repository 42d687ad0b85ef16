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
from synod.log.etcd.responses import EXHAUSTED, REFUSALS, Response, parse_response
from synod.log.etcd.timing import COMPLAINT_USEC, TIMEOUT_USEC
from synod.log.protocol.effects import Ask, CancelRequests, Effect, ServiceRefused, StorageFailed
from synod.log.protocol.events import Answered, Outcome, SetTier
from synod.log.protocol.timing import Timing


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestFailure:
    """A request got no usable response."""

    reason: str
    is_definite: bool
    """Whether the request was not executed and never will be. If False, the outcome is unknown."""
    is_refusal: bool = False
    """Whether etcd has answered with an error that an immediate retry will not overcome."""
    is_full: bool = False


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
        self.level = 1
        """The feature level that all members support."""
        self.damage = ""
        """The reason why the log can no longer be read, or "". The failure is permanent."""

        self.failure = ""
        """Why requests fail; empty if the last succeeded. It changes rarely, because children are told."""
        self._failed_at = Usec(0)
        self._refusals: dict[str, Usec] = {}  # reason -> when it was last given, in order of appearance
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
        response = _read(event)
        if isinstance(response, RequestFailure):
            self._note(response)
        elif event.call != self._watch:
            self.failure = ""
        then(response)

    def _note(self, failure: RequestFailure) -> None:
        if not self.failure or self.now - self._failed_at >= COMPLAINT_USEC:
            self.failure, self._failed_at = failure.reason, self.now
        if failure.is_refusal:
            self._refusals = {one: self._refusals[one] for one in self.refusals}
            if failure.reason not in self._refusals:
                self.effects.append(ServiceRefused(reason=failure.reason))
            self._refusals[failure.reason] = self.now

    @property
    def refusals(self) -> list[str]:
        """The reasons for which etcd has recently refused requests."""
        return [reason for reason, at in self._refusals.items() if self.now - at < COMPLAINT_USEC]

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
        message, code = event.body.get("message"), event.body.get("code")
        reason = f"etcd: {message:.200}" if isinstance(message, str) else "etcd does not answer"
        return RequestFailure(
            reason=reason,
            is_definite=event.status is Outcome.REFUSED,
            is_refusal=code in REFUSALS,
            is_full=code == EXHAUSTED,
        )
    try:
        return parse_response(event.body)
    except MalformedError as error:
        return RequestFailure(reason=f"etcd's response cannot be parsed: {error}", is_definite=False)
