# SPDX-License-Identifier: LGPL-2.1-or-later
"""The JSON gateway of an etcd: carries questions there, and says of each what became of it.

Decides which member is asked, and whether an outcome is definite. Refuses to know what is asked. One member
is asked for as long as it answers, else the next one, and then nothing is expected of the first any more, no
news of a watch either: a machine without power closes no connection. Nor does it refuse one, so the next is
tried beside a member that takes its time. A question that was sent and not
answered has an unknown outcome, also if the next member would answer: only the asker knows whether to repeat
it. What goes over a connection that was used before may find it closed; it is sent once more, for every
question to etcd of ours may be repeated. So is all that is open when an answer shows that etcd has a new
leader: a member says nothing of the writes that it has passed on to the lost one.
"""

import asyncio
import contextlib
import json
import logging
import re
import socket
import ssl
from collections.abc import Callable, Coroutine, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final, NamedTuple, TypeVar

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.log.protocol.effects import Ask
from synod.log.protocol.events import Answered, Outcome
from synod.log.runtime.http import HttpConnection, Response
from synod.net.settings import USER_TIMEOUT_USEC
from synod.net.sockets import connect, explain

ANSWER_BYTES_MAX: Final = 64 << 20
"""Largest answer that is read: several times a full page of the largest entries."""

CONNECT_USEC: Final = Usec(1 * USEC_PER_SEC)
"""Room for a connection, and as much for its handshake, on a busy machine."""

COMPANY_USEC: Final = Usec(150 * USEC_PER_MSEC)
"""After so long the next member is tried as well, and the first that answers is asked from then on. Kernels
answer a caller at once, however busy their machines are.
"""

SILENT_USEC: Final = Usec(3 * USEC_PER_SEC)
"""For so long a member that did not answer at all is asked last: an election of etcd's, in which the others
answer with errors. No longer, for it may be back, and who answers with errors may be cut off for good.
"""

FIELDS: Final = {"Content-Type": "application/json", "Grpc-Metadata-hasleader": "true"}
"""The second lets a member that is cut off from the others say so, also on a watch, instead of waiting."""

WATCH: Final = "watch"
IDLE_MAX: Final = 4
"""Connections that are kept for the next questions: rarely more are under way."""

_DEFINITE: Final = frozenset((3, 5, 6, 7, 8, 9, 11, 12, 16))
"""Status codes of gRPC with which etcd has done nothing: the question is at fault, or etcd is full."""

_TERM: Final = re.compile("[0-9]{1,20}")
_ResultT = TypeVar("_ResultT")
_logger = logging.getLogger(__name__)


class Endpoint(NamedTuple):
    """Where one member of etcd listens for clients."""

    host: str
    port: int


class _NobodyError(Exception):
    """No member could be reached: nothing was asked."""


class Gateway:
    """All that one node says to its etcd."""

    def __init__(
        self, endpoints: Sequence[Endpoint], tls: ssl.SSLContext | None, answered: Callable[[Answered], None]
    ) -> None:
        """Ask one of ``endpoints``, in clear if ``tls`` is None; nothing is connected yet."""
        self._endpoints = list(endpoints)
        self._tls = tls
        self._answered = answered
        self._idle: list[HttpConnection] = []
        self._open: dict[HttpConnection, Endpoint] = {}
        self._asking: set[HttpConnection] = set()
        self._term = 0
        """Of etcd's own leader, by the newest answer."""
        self._tasks: set[asyncio.Task[Any]] = set()
        self._watching: asyncio.Task[None] | None = None
        self._problems: dict[Endpoint, str] = {}
        self._silent: dict[Endpoint, float] = {}
        """Until when, by the loop's clock, a member is asked last: to ask it may cost a second."""

    def ask(self, effect: Ask) -> None:
        """Send a question; Answered follows in any case."""
        if effect.path != WATCH:
            self._spawn(self._ask(effect))
            return
        if self._watching is not None:
            self._watching.cancel()
        self._watching = self._spawn(self._watch(effect))

    def _spawn(self, work: Coroutine[None, None, _ResultT]) -> asyncio.Task[_ResultT]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def stop(self) -> None:
        """Hang up; what is under way is not answered any more."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for endpoint in self._endpoints:
            self._hang_up(endpoint)

    def _say(self, effect: Ask, status: Outcome, body: Mapping[str, object]) -> None:
        self._answered(Answered(call=effect.call, status=status, body=body))

    # Questions with one answer

    async def _ask(self, effect: Ask) -> None:
        endpoint, sent = self._endpoints[0], 0
        question = json.dumps(effect.body).encode()
        connection: HttpConnection | None = None
        try:
            async with asyncio.timeout(effect.timeout_usec / USEC_PER_SEC):
                response: Response | None = None
                while response is None:
                    is_fresh = not self._idle
                    connection = self._idle.pop() if self._idle else await self._connect_surely()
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
        if status is Outcome.UNKNOWN:  # perhaps it is this member that is cut off from the others
            self._avoid(endpoint, str(body["message"]), is_silent=False)
        elif status is Outcome.REFUSED and sent > 1:  # an earlier copy may have been done
            status = Outcome.UNKNOWN
        self._keep(connection)
        self._note_term(body)
        return self._say(effect, status, body)

    async def _send(
        self, connection: HttpConnection, path: str, question: bytes, *, is_fresh: bool
    ) -> Response | None:
        """Return the answer, or None when the question is to be sent once more."""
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
        """Call back the open questions if etcd has elected since its last answer."""
        header = body.get("header")
        said = str(header.get("raft_term")) if isinstance(header, dict) else ""
        if not _TERM.fullmatch(said):
            return
        before, self._term = self._term, int(said)
        while self._asking and 0 < before < self._term:
            self._close(self._asking.pop())

    def _keep(self, connection: HttpConnection | None) -> None:
        """Keep a connection for the next question, if it goes to the member that is asked now."""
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

    async def _connect_surely(self) -> HttpConnection:
        """Connect; should the asker not wait for it, whoever asks next has the connection."""
        task = self._spawn(self._connect())
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            task.add_done_callback(self._keep_late)
            raise

    def _keep_late(self, task: asyncio.Task[HttpConnection]) -> None:
        if not task.cancelled() and task.exception() is None:
            self._keep(task.result())

    async def _connect(self) -> HttpConnection:
        """Connect to the first member that can be reached, and stay with it."""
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
        """Return the member whose kernel answers first, if the one that is asked now does not do so soon."""
        untried, waiting = list(self._endpoints), dict[asyncio.Task[socket.socket], Endpoint]()
        try:
            while untried or waiting:
                if untried:
                    endpoint = untried.pop(0)
                    waiting[self._spawn(_dial(endpoint))] = endpoint
                timeout_usec = COMPANY_USEC / USEC_PER_SEC if untried else None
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
        """Ask the next member from now on, the silent ones last; say once what is wrong with this one."""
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
        """Close all connections to a member; whoever waits for an answer there notices it."""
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
    """Say what an answer means for the question; an error that is none of etcd's leaves it open."""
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
    return (Outcome.REFUSED if code in _DEFINITE else Outcome.UNKNOWN), {"message": message}
