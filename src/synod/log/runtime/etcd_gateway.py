# SPDX-License-Identifier: LGPL-2.1-or-later
"""The client for etcd's JSON gateway: sends requests, and reports the outcome of each.

The client selects the etcd member and decides whether an outcome is definite. It does not interpret
requests.

It uses one member for as long as that member responds. Then it moves to the next, and closes all connections
to the first, including a watch, because a machine without power closes no connection. Such a machine does
not refuse connections either, so the next member is tried in parallel when a connection is slow.

A request that was sent and got no response has an unknown outcome. It is not sent to the next member,
because only the caller knows whether to repeat it. There are two exceptions, which are safe because all of
Synod's requests to etcd are repeatable:

- A request is sent again if a reused connection turns out to be closed.
- All pending requests are sent again when a response shows that etcd has a new leader, because a member
  never responds to the writes that it forwarded to the lost leader. A shorter timeout would take a slow disk
  for a dead member.
"""

import asyncio
import contextlib
import json
import logging
import re
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final, NamedTuple, TypeVar

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.log.etcd.responses import EXHAUSTED
from synod.log.protocol.effects import Ask
from synod.log.protocol.events import Answered, Outcome
from synod.log.runtime.http import HttpConnection, Response
from synod.loop.tasks import spawn
from synod.net.settings import USER_TIMEOUT_USEC
from synod.net.sockets import connect, explain

ANSWER_BYTES_MAX: Final = 64 << 20
"""The largest response that is read: several times a full page of the largest entries."""

CONNECT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The timeout for connecting, and again for the TLS handshake. It allows for a busy machine."""

NEXT_MEMBER_USEC: Final = Usec(150 * USEC_PER_MSEC)
"""The delay after which the next member is tried in parallel. The first to connect is used from then on.

It can be short because a kernel accepts a connection immediately, however busy the machine is.
"""

SILENT_USEC: Final = Usec(3 * USEC_PER_SEC)
"""How long a member that did not respond at all is tried last.

This covers an election in etcd, during which the other members return errors. It is no longer because the
member may be back, and a member that returns errors may be partitioned permanently.
"""

FIELDS: Final = {"Content-Type": "application/json", "Grpc-Metadata-hasleader": "true"}
"""HTTP headers. The second makes a member without a leader return an error, even on a watch, and not wait.
"""

WATCH: Final = "watch"
IDLE_MAX: Final = 4
"""The most idle connections that are kept. More requests are rarely pending at the same time."""

_DEFINITE: Final = (3, 5, 6, 7, 9, 11, 12, 16)
"""The gRPC status codes which mean that etcd did nothing, because the request is invalid or not allowed.

EXHAUSTED is not among them: etcd stores some of the writes that it answers with "database space exceeded".
"""

_TERM: Final = re.compile("[0-9]{1,20}")
_ResultT = TypeVar("_ResultT")
_logger = logging.getLogger(__name__)


class Endpoint(NamedTuple):
    """The client address of an etcd member."""

    host: str
    port: int


class _NobodyError(Exception):
    """No member could be reached."""


class Gateway:
    """A node's client for etcd."""

    def __init__(
        self, endpoints: Sequence[Endpoint], tls: ssl.SSLContext | None, answered: Callable[[Answered], None]
    ) -> None:
        """Prepare to use ``endpoints``, without encryption if ``tls`` is None. Does not connect yet."""
        self._endpoints = list(endpoints)
        self._tls = tls
        self._answered = answered
        self._idle: list[HttpConnection] = []
        self._open: dict[HttpConnection, Endpoint] = {}
        self._asking: set[HttpConnection] = set()
        self._term = 0
        """The Raft term of etcd itself, from the latest response."""
        self._tasks: set[asyncio.Task[Any]] = set()
        self._watching: asyncio.Task[None] | None = None
        self._problems: dict[Endpoint, str] = {}
        self._silent: dict[Endpoint, float] = {}
        """The loop time until which each member is tried last, because trying it may cost a second."""

    def ask(self, effect: Ask) -> None:
        """Send a request. Answered follows in any case."""
        if effect.path != WATCH:
            self._track(spawn(self._ask(effect)))
            return
        if self._watching is not None:
            self._watching.cancel()
        self._watching = self._track(spawn(self._watch(effect)))

    def _track(self, task: asyncio.Task[_ResultT]) -> asyncio.Task[_ResultT]:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def cancel(self) -> None:
        """Close all connections. Pending requests get no Answered, and a later request connects again."""
        for task in self._tasks:
            task.cancel()
        for endpoint in self._endpoints:
            self._hang_up(endpoint)

    async def stop(self) -> None:
        """Like cancel(), but also wait until the pending requests have ended."""
        self.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self.cancel()  # a request may have kept a connection that was opened just before

    def _say(self, effect: Ask, status: Outcome, body: Mapping[str, object]) -> None:
        self._answered(Answered(call=effect.call, status=status, body=body))

    # Requests with a single response

    async def _ask(self, effect: Ask) -> None:
        endpoint, sent = self._endpoints[0], 0
        question = json.dumps(effect.body).encode()
        connection: HttpConnection | None = None
        try:
            async with asyncio.timeout(effect.timeout_usec / USEC_PER_SEC):
                response: Response | None = None
                while response is None:
                    is_fresh = not self._idle
                    connection = self._idle.pop() if self._idle else await self._connect_shielded()
                    endpoint, sent = self._open.get(connection, endpoint), sent + 1
                    response = await self._send(connection, effect.path, question, is_fresh=is_fresh)
        except _NobodyError:
            status = Outcome.UNKNOWN if sent else Outcome.REFUSED
            return self._say(effect, status, {"message": self._trouble})
        except (OSError, TimeoutError) as error:
            if connection is not None:
                self._close(connection)
            reason = explain(error) if str(error) else "no answer in time"
            self._avoid(endpoint, reason)
            return self._say(effect, Outcome.UNKNOWN if sent else Outcome.REFUSED, {"message": reason})
        status, body = _judge(response)
        if status is Outcome.UNKNOWN and body.get("code") != EXHAUSTED:  # this member may be partitioned
            self._avoid(endpoint, str(body["message"]), is_silent=False)
        elif status is Outcome.REFUSED and sent > 1:  # an earlier copy may have been executed
            status = Outcome.UNKNOWN
        self._keep(connection)
        self._note_term(body)
        return self._say(effect, status, body)

    async def _send(
        self, connection: HttpConnection, path: str, question: bytes, *, is_fresh: bool
    ) -> Response | None:
        """Return the response, or None if the request must be sent again."""
        self._asking.add(connection)
        try:
            return await connection.ask(f"/v3/{path}", question)
        except ConnectionError:
            if is_fresh and connection in self._asking:
                raise
            self._close(connection)
            return None
        finally:
            self._asking.discard(connection)

    def _note_term(self, body: Mapping[str, object]) -> None:
        """Make the pending requests retry, by closing their connections, if etcd's term has increased."""
        header = body.get("header")
        said = str(header.get("raft_term")) if isinstance(header, dict) else ""
        if not _TERM.fullmatch(said):
            return
        before, self._term = self._term, int(said)
        while self._asking and 0 < before < self._term:
            self._close(self._asking.pop())

    def _keep(self, connection: HttpConnection | None) -> None:
        """Keep a connection for the next request if it leads to the current member, or close it."""
        is_of_use = connection is not None and connection.is_reusable and len(self._idle) < IDLE_MAX
        if connection is not None and is_of_use and self._open.get(connection) == self._endpoints[0]:
            self._idle.append(connection)
        elif connection is not None:
            self._close(connection)

    # Watches

    async def _watch(self, effect: Ask) -> None:
        connection: HttpConnection | None = None
        reason = "the watch has ended"
        try:
            connection = await self._connect()
            stream = connection.stream(f"/v3/{effect.path}", json.dumps(effect.body).encode())
            async with contextlib.aclosing(stream) as lines:
                async for line in lines:
                    status, body = _judge(line)
                    if status is Outcome.UNKNOWN:
                        endpoint = self._open.get(connection, self._endpoints[0])
                        self._avoid(endpoint, str(body["message"]), is_silent=False)
                    self._say(effect, status, body)
                    if status is not Outcome.DONE:
                        return
        except _NobodyError:
            reason = self._trouble
        except OSError as error:
            reason = explain(error)
        finally:
            if connection is not None:
                self._close(connection)
        self._say(effect, Outcome.UNKNOWN, {"message": reason})

    # Members

    async def _connect_shielded(self) -> HttpConnection:
        """Connect. If the caller is cancelled, keep the connection for the next request."""
        task = self._track(asyncio.ensure_future(self._connect()))
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            task.add_done_callback(self._keep_late)
            raise

    def _keep_late(self, task: asyncio.Task[HttpConnection]) -> None:
        if not task.cancelled() and task.exception() is None:
            self._keep(task.result())

    async def _connect(self) -> HttpConnection:
        """Connect to the first reachable member, and keep using that member."""
        for _ in range(len(self._endpoints)):
            endpoint, line = await self._reach()
            try:
                async with asyncio.timeout(CONNECT_USEC / USEC_PER_SEC):
                    connection = await HttpConnection.open(
                        line, *endpoint, self._tls, fields=FIELDS, bytes_max=ANSWER_BYTES_MAX
                    )
            except (OSError, TimeoutError) as error:
                self._avoid(endpoint, _explain(error))
            else:
                self._problems.pop(endpoint, None)
                self._silent.pop(endpoint, None)
                self._open[connection] = endpoint
                return connection
        raise _NobodyError

    async def _reach(self) -> tuple[Endpoint, socket.socket]:
        """Connect by TCP to the current member, or to a later member whose kernel responds sooner."""
        untried, waiting = list(self._endpoints), dict[asyncio.Task[socket.socket], Endpoint]()
        try:
            while untried or waiting:
                if untried:
                    endpoint = untried.pop(0)
                    waiting[self._track(asyncio.ensure_future(_dial(endpoint)))] = endpoint
                timeout_usec = NEXT_MEMBER_USEC / USEC_PER_SEC if untried else None
                done, _ = await asyncio.wait(
                    waiting, timeout=timeout_usec, return_when=asyncio.FIRST_COMPLETED
                )
                for task in done:
                    endpoint, error = waiting.pop(task), task.exception()
                    if error is not None:
                        self._avoid(endpoint, _explain(error))
                        continue
                    for slower in [end for other, end in waiting.items() if not other.done()]:
                        self._avoid(slower, "no answer")
                    return endpoint, task.result()
        finally:
            for task in waiting:
                task.cancel()
                task.add_done_callback(_close_late)
        raise _NobodyError

    def _avoid(self, endpoint: Endpoint, reason: str, *, is_silent: bool = True) -> None:
        """Prefer other members from now on, with silent members last. Log each new reason once."""
        if self._problems.get(endpoint) != reason:
            self._problems[endpoint] = reason
            _logger.warning("etcd at %s port %d: %s", *endpoint, reason)
        now = asyncio.get_running_loop().time()
        if is_silent:
            self._silent[endpoint] = now + SILENT_USEC / USEC_PER_SEC
        if self._endpoints[0] == endpoint:
            self._endpoints.append(self._endpoints.pop(0))
        self._endpoints.sort(key=lambda one: now < self._silent.get(one, now))
        if is_silent or self._endpoints[0] != endpoint:
            self._hang_up(endpoint)

    def _hang_up(self, endpoint: Endpoint) -> None:
        """Close all connections to a member, which fails the requests that wait on them."""
        for connection in [one for one, end in self._open.items() if end == endpoint]:
            self._close(connection)

    def _close(self, connection: HttpConnection) -> None:
        connection.close()
        self._open.pop(connection, None)
        if connection in self._idle:
            self._idle.remove(connection)

    @property
    def _trouble(self) -> str:
        return "; ".join(f"{host} port {port}: {reason}" for (host, port), reason in self._problems.items())


async def _dial(endpoint: Endpoint) -> socket.socket:
    async with asyncio.timeout(CONNECT_USEC / USEC_PER_SEC):
        return await connect(*endpoint, USER_TIMEOUT_USEC)


def _close_late(task: asyncio.Task[socket.socket]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().close()


def _explain(error: BaseException) -> str:
    return explain(error) if isinstance(error, OSError) and str(error) else "no answer"


def _judge(response: Response) -> tuple[Outcome, Mapping[str, object]]:
    """Return the outcome and the body of a response. An error that is not etcd's has an unknown outcome."""
    try:
        body = json.loads(response.body)
    except ValueError:
        return Outcome.UNKNOWN, {"message": f"HTTP status {response.status} without a JSON body"}
    if not isinstance(body, dict):
        return Outcome.UNKNOWN, {"message": "the response is not a JSON object"}
    error = body.get("error")
    if error is None and response.status == HTTPStatus.OK:
        result = body.get("result", body)
        return Outcome.DONE, result if isinstance(result, dict) else {}
    details = error if isinstance(error, dict) else body
    code = details.get("code", details.get("grpc_code"))
    message = details.get("message", f"HTTP status {response.status}")
    return (Outcome.REFUSED if code in _DEFINITE else Outcome.UNKNOWN), {"message": message, "code": code}
