# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends a request to this node's agent and receives the reply.

A failure is classified for the caller: there is no agent, nothing was changed, or the outcome is unknown.
This module neither interprets requests nor formats replies.

The client sends one line of JSON. The agent sends any number of ``{"status": TEXT}`` lines and a final
``{"exit": INT, "text": TEXT, "data": ANY}`` line, and then closes the stream.
"""

import json
import socket
import struct
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import Final

from synod.base.errors import IndefiniteError, NoAgentError, NotPermittedError, SynodError, TimedOutError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.host.paths import Paths
from synod.host.public_methods import CHANGES, NEEDS_ROOT, QUERIES

ANSWER_BYTES_MAX: Final = 64 << 20
"""Far more than the rows of ten thousand units need, and small enough not to exhaust the client's memory."""

QUERY_USEC: Final = Usec(10 * USEC_PER_SEC)
"""Queries are answered from memory. An agent that takes longer is hung, and WatchdogSec= will end it."""
CHANGE_USEC: Final = Usec(60 * USEC_PER_SEC)
"""A change waits for the log, which may have to elect a leader first. The agent gives up after 10 s."""
UNITS_USEC: Final = Usec(7 * 86400 * USEC_PER_SEC)
"""The agent enforces DependencyTimeoutSec= on a request that waits for units. Its maximum is a week."""

BAD_REPLY: Final = "cannot parse the agent's reply; the agent may run a different version"
_CHUNK_BYTES: Final = 1 << 16
_EXIT_MAX: Final = 255


class AgentError(SynodError):
    """The agent replied with an error. ``status`` is the exit status that the agent chose."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status


class BadReplyError(SynodError):
    """The agent's reply to a query cannot be parsed. Nothing was changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A request and its timeout. ``is_query`` is true if the request changes nothing."""

    method: str
    params: Mapping[str, object]
    timeout_usec: Usec
    is_query: bool = False
    may_ask_password: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The agent's reply: a message for the user, which may be empty, and data.

    A nonzero ``status`` means that a query was answered, but that its data reports a problem.
    """

    status: int
    text: str
    data: object


def ask(
    question: Question, progress: Callable[[str], None], waiting: AbstractContextManager[None] | None = None
) -> Answer:
    """Send a request to the agent and wait for the reply, passing status lines to ``progress``.

    ``waiting`` is entered after any password prompt, which its messages would disturb.

    Raises NoAgentError or NotPermittedError if the request could not be sent, and AgentError if the agent
    refused it. After TimedOutError or IndefiniteError the outcome of a change is unknown. A query raises
    NoAgentError if the agent closes the connection, and BadReplyError if the reply cannot be parsed.
    """
    with _open(question) as connection, waiting or nullcontext():
        deadline = time.monotonic() + question.timeout_usec / USEC_PER_SEC
        try:
            for message in _messages(question, connection, deadline):
                if "exit" in message:
                    return _answer(question, message)
                progress(_text(message.get("status")))
        except TimeoutError:
            text = f"no answer from the agent within {format_span(question.timeout_usec)}"
            raise TimedOutError(
                f"{text}; see: systemctl status synod.service"
                if question.is_query
                else f"{text}; '{question.method}' may still take effect; see: synodctl status"
            ) from None
    raise _broken_off(question)


def stream(question: Question) -> Iterator[Mapping[str, object]]:
    """Yield the lines of a streaming query. The timeout applies only to the first line.

    A stream ends only with an error: one of those of ask(), or AgentError for the agent's final reply.
    """
    request = json.dumps({"method": question.method, "params": question.params}).encode() + b"\n"
    with _connect(question.timeout_usec) as connection, connection.makefile("rb") as lines:
        connection.settimeout(question.timeout_usec / USEC_PER_SEC)
        try:
            connection.sendall(request, socket.MSG_NOSIGNAL)
            while (line := lines.readline(ANSWER_BYTES_MAX)).endswith(b"\n"):
                connection.settimeout(None)
                if (message := _parse(line, question.method)) is None:
                    raise _bad_reply(question)
                if "exit" in message:
                    _answer(question, message)
                    break
                yield message
        except TimeoutError:
            raise TimedOutError("no answer from the agent; see: systemctl status synod.service") from None
        except ConnectionError:
            pass
    raise NoAgentError("the agent has closed the connection; see: systemctl status synod.service")


def _open(question: Question) -> socket.socket:
    """Connect to the agent: directly, or through org.synod1 if this user may not."""
    try:
        return _connect(question.timeout_usec)
    except NotPermittedError:
        if question.method not in QUERIES and question.method not in CHANGES:
            raise
    from synod.cli.common.unprivileged import open_request  # root's commands start faster without it

    seconds, is_interactive = question.timeout_usec / USEC_PER_SEC, question.may_ask_password
    return open_request(question.method, question.params, seconds, is_interactive=is_interactive)


def _connect(timeout_usec: Usec) -> socket.socket:
    path = Paths.from_environment().agent_socket
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    # A socket with a Python timeout does not block in connect(2), and then a full backlog is an error.
    seconds, rest = divmod(timeout_usec, USEC_PER_SEC)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("@ll", seconds, rest))
    try:
        connection.connect(str(path))
    except PermissionError:
        connection.close()
        raise NotPermittedError(NEEDS_ROOT) from None
    except OSError as error:
        connection.close()
        if isinstance(error, FileNotFoundError | ConnectionRefusedError):
            text = "the agent of this node is not running; start it with: systemctl start synod.service"
        else:
            text = f"the agent of this node cannot be reached: {error.strerror or error}"
        raise NoAgentError(text) from None
    return connection


def _messages(
    question: Question, connection: socket.socket, deadline: float
) -> Iterator[Mapping[str, object]]:
    line = json.dumps({"method": question.method, "params": question.params}).encode() + b"\n"
    try:
        connection.sendall(line, socket.MSG_NOSIGNAL)
    except (BrokenPipeError, ConnectionResetError):
        pass  # the agent may have sent a reason before it closed the connection
    except BlockingIOError:  # SO_SNDTIMEO
        raise TimeoutError from None
    for answer in _lines(connection, deadline):
        message = _parse(answer) if answer is not None else None
        if message is None:
            raise _bad_reply(question)
        yield message


def _lines(connection: socket.socket, deadline: float) -> Iterator[bytes | None]:
    """Yield complete lines until the peer closes the stream; yield None beyond ANSWER_BYTES_MAX."""
    pending, total = bytearray(), 0
    while total <= ANSWER_BYTES_MAX:
        left = deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError
        connection.settimeout(left)
        try:
            chunk = connection.recv(_CHUNK_BYTES)
        except ConnectionResetError:
            return
        if not chunk:
            return
        total += len(chunk)
        # Search only the new bytes. Otherwise the time would be quadratic in the length of a line.
        *complete, rest = chunk.split(b"\n")
        for part in complete:
            yield bytes(pending + part)
            pending.clear()
        pending += rest
    yield None


def _parse(line: bytes, interim: str = "status") -> Mapping[str, object] | None:
    """Parse a line of a reply; return None if it is malformed. All lines but the last have ``interim``."""
    try:
        message = json.loads(line)
    except (ValueError, RecursionError):
        return None
    if not isinstance(message, dict) or not ("exit" in message or interim in message):
        return None
    status = message.get("exit", 0)
    is_status = isinstance(status, int) and not isinstance(status, bool) and 0 <= status <= _EXIT_MAX
    return message if is_status else None


def _answer(question: Question, message: Mapping[str, object]) -> Answer:
    status, text, data = message["exit"], _text(message.get("text")), message.get("data")
    assert isinstance(status, int)
    if status != ExitStatus.SUCCESS and (data is None or not question.is_query):
        raise AgentError(text or f"the agent refused '{question.method}' without a reason", status)
    return Answer(status=status, text=text, data=data)


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""


def _broken_off(question: Question) -> SynodError:
    if question.is_query:
        return NoAgentError(
            "the agent closed the connection without a reply; see: systemctl status synod.service"
        )
    return IndefiniteError(
        f"the agent closed the connection without a reply; '{question.method}' may have taken effect "
        "or may still take effect; see: synodctl status"
    )


def _bad_reply(question: Question) -> SynodError:
    if question.is_query:
        return BadReplyError(f"{BAD_REPLY}; try: systemctl restart synod.service")
    return IndefiniteError(
        f"cannot parse the agent's reply; '{question.method}' may have taken effect; see: synodctl status"
    )
