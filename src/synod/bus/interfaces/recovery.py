# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Recovery: events and recovery inhibitors (synod-events(7)).

This service keeps nothing between two calls, so its restart affects no client. A reader has its cursor, and
the agent watches the socket of an inhibitor.
"""

import asyncio
import os
import secrets
from contextlib import aclosing, closing, suppress
from pathlib import Path
from typing import Final

from synod.api import methods
from synod.api.async_client import REQUEST_SEC
from synod.api.parameters import CursorParams, FencingAcknowledgmentParams, InhibitParams
from synod.api.replies import EventBatch, EventInfo
from synod.base.errors import NoAgentError, StorageError, from_status
from synod.base.usec import USEC_PER_SEC
from synod.bus.callers import Call
from synod.bus.changes import authorize
from synod.bus.declarations import method
from synod.bus.limits import UserLimit
from synod.bus.server import printable
from synod.bus.service import Interface, Service
from synod.client.errors import LimitExceededError
from synod.host.held_sockets import SocketFile, bind
from synod.host.systemd.shim import Variant
from synod.loop.tasks import spawn
from synod.model.events.records import parse_cursor
from synod.model.inhibitors import USER_INHIBITORS_MAX

READS_MAX: Final = 16
"""The calls of ReadEvents that a user may have waiting. Each has a connection to the agent."""

_Batch = tuple[list[dict[str, Variant]], str]


class Recovery(Interface):
    """Events and recovery inhibitors."""

    NAME = "org.synod1.Recovery"

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self._reads = UserLimit("waiting calls of ReadEvents", READS_MAX)
        self._changes = UserLimit("unanswered calls about inhibitors", USER_INHIBITORS_MAX)

    @method("s cursor, t timeout_usec", "aa{sv} events, s next")
    async def read_events(self, call: Call, cursor: str, timeout_usec: int) -> _Batch:
        """Return the next events, or none after the timeout."""
        loop, origin = asyncio.get_running_loop(), parse_cursor(cursor).origin
        line: EventBatch | None = None
        until = loop.time() + min(timeout_usec / USEC_PER_SEC, REQUEST_SEC)
        stream = self.service.agent.stream(methods.EVENTS, CursorParams(cursor=cursor))
        with self._reads.held(call.uid), suppress(TimeoutError):
            async with aclosing(stream), asyncio.timeout(REQUEST_SEC) as limit:
                watch: asyncio.Task[None] | None = None
                try:
                    async for line in stream:
                        # A new reader gets its cursor at once: repeating "now" after an error skips events.
                        is_new = parse_cursor(line["cursor"]).origin != origin
                        if line["events"] or is_new or call.gone.done():
                            break
                        limit.reschedule(until)
                        # Not before the first line: a request in the agent's queue must count for its user.
                        watch = watch or spawn(_expire_when_gone(call, limit))
                finally:
                    if watch is not None:
                        watch.cancel()
        if line is None:
            raise NoAgentError("the agent of this node does not answer; see: systemctl status synod.service")
        return list(map(_with_types, line["events"])), line["cursor"]

    @method("s who, s why, t delay_usec", "h fd, s id, s cursor")
    async def inhibit(self, call: Call, who: str, why: str, delay_usec: int) -> tuple[int, str, str]:
        """Add an inhibitor, which lasts until the descriptor is closed."""
        with self._changes.held(call.uid):
            name = secrets.token_hex(8)
            params = InhibitParams(id=name, uid=call.uid, who=who, why=why, delay_usec=delay_usec)
            await authorize(self.service, call, methods.INHIBIT, params)
            held = _create_socket(self.service.paths.inhibitors / name)
            try:
                status, text, data = await self.service.agent.request(methods.INHIBIT, params)
                if isinstance(data, dict) and data["is_limit_exceeded"]:
                    raise LimitExceededError(text)
                if status or not isinstance(data, str):
                    raise from_status(status, text)
                return os.dup(held), name, data
            finally:
                os.close(held)

    @method("s id, t index")
    async def acknowledge_fencing(self, call: Call, name: str, index: int) -> None:
        """Let the takeovers up to an event continue."""
        params = FencingAcknowledgmentParams(id=name, uid=call.uid, index=index)
        with self._changes.held(call.uid):
            await self.service.agent.ask(methods.ACKNOWLEDGE_FENCING, params)


async def _expire_when_gone(call: Call, limit: asyncio.Timeout) -> None:
    """End the call of a program that has exited, so that it does not count against its successor."""
    await asyncio.wait([call.gone])
    if not limit.expired():
        limit.reschedule(0)


def _with_types(event: EventInfo) -> dict[str, Variant]:
    return {
        name: Variant("s", printable(value)) if isinstance(value, str) else Variant("t", value)
        for name, value in event.items()
    }


def _create_socket(path: Path) -> int:
    """Return a new socket, after removing the files of closed sockets. Raises StorageError."""
    try:
        for old in path.parent.iterdir():
            with closing(SocketFile(old)) as file:
                if not file.is_held():
                    old.unlink()
        return bind(path, 0o666)  # the agent lacks CAP_DAC_OVERRIDE; the directory keeps other users out
    except OSError as error:
        raise StorageError(f"cannot create '{path}': {error.strerror}") from None
