# SPDX-License-Identifier: LGPL-2.1-or-later
"""The blocking client of the agent.

A failure is classified for the caller: there is no agent, nothing was changed, or the outcome is unknown.
This module neither interprets requests nor formats replies.
"""

import socket
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from os import PathLike, fspath
from typing import Final, Generic

from synod.api import wire
from synod.api.access import NEEDS_ROOT
from synod.api.methods import Method, ReplyT
from synod.api.shapes import ShapeError
from synod.api.validation import ParamsT
from synod.api.wire import REPLY_BYTES_MAX, Reply
from synod.base.errors import IndefiniteError, NoAgentError, NotPermittedError, SynodError, TimedOutError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, Usec, format_span

BAD_REPLY: Final = "cannot parse the agent's reply; the agent may run a different version"
_CHUNK_BYTES: Final = 1 << 16


class AgentError(SynodError):
    """The agent replied with an error. ``status`` is the exit status that the agent chose."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status


def status_of(error: SynodError) -> int:
    """Return the exit status for an error, whether it is the agent's or the client's."""
    return error.status if isinstance(error, AgentError) else error.exit_status


class BadReplyError(SynodError):
    """The agent's reply to a query cannot be parsed. Nothing was changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Question(Generic[ParamsT, ReplyT]):
    """A request and its timeout. ``is_query`` is true if the request changes nothing."""

    method: Method[ParamsT, ReplyT]
    params: ParamsT
    timeout_usec: Usec
    is_query: bool = False


def connect(path: PathLike[str] | str, timeout_usec: Usec) -> socket.socket:
    """Return a connection for one request. Raises NoAgentError or NotPermittedError, which are definite."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    # A socket with a Python timeout does not block in connect(2), and then a full backlog is an error.
    seconds, rest = divmod(timeout_usec, USEC_PER_SEC)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("@ll", seconds, rest))
    try:
        connection.connect(fspath(path))
    except PermissionError:
        connection.close()
        raise NotPermittedError(NEEDS_ROOT) from None
    except OSError as error:
        connection.close()
        raise unreachable(error) from None
    return connection


def unreachable(error: OSError) -> NoAgentError:
    """Return the error for a failure to connect."""
    if isinstance(error, FileNotFoundError | ConnectionRefusedError):
        text = "the agent of this node is not running; start it with: systemctl start synod.service"
        return NoAgentError(text)
    return NoAgentError(
        f"the agent of this node cannot be reached: {error.strerror or str(error) or 'no answer'}"
    )


def ask(
    connection: socket.socket,
    question: Question[ParamsT, ReplyT],
    progress: Callable[[str], None] = lambda _: None,
) -> Reply[ReplyT]:
    """Send a request and wait for the reply, passing status lines to ``progress``.

    A nonzero status means that a query was answered, but that its data reports a problem.

    Raises AgentError if the agent refused the request. After TimedOutError or IndefiniteError the outcome of
    a change is unknown. A query raises NoAgentError if the agent closes the connection, and BadReplyError if
    the reply is not of the method's type.
    """
    name, deadline = question.method.name, time.monotonic() + question.timeout_usec / USEC_PER_SEC
    status = ""
    try:
        _send(connection, question)
        for message in map(wire.decode, _lines(connection, deadline)):
            if (reply := wire.parse_reply(message)) is not None:
                _raise_refusal(question, reply)
                return Reply(reply.status, reply.text, question.method.check_reply(reply.data))
            status = wire.parse_status(message)
            progress(status)
    except TimeoutError:
        span = format_span(question.timeout_usec)
        raise timed_out(name, span, status, is_query=question.is_query) from None
    except ValueError as error:
        raise bad_reply(name, is_query=question.is_query, cause=error) from error
    raise broken_off(name, is_query=question.is_query)


def stream(connection: socket.socket, question: Question[ParamsT, ReplyT]) -> Iterator[ReplyT]:
    """Yield the lines of a streaming query. The timeout applies only to the first line.

    A stream ends only with an error: one of those of ask(), or AgentError for the agent's final reply.
    """
    with connection.makefile("rb") as lines:
        connection.settimeout(question.timeout_usec / USEC_PER_SEC)
        try:
            _send(connection, question)
            while (line := lines.readline(REPLY_BYTES_MAX)).endswith(b"\n"):
                connection.settimeout(None)
                message = wire.decode(line)
                if (reply := wire.parse_reply(message)) is not None:
                    _raise_refusal(question, reply)
                    break
                yield question.method.check_reply(message)
        except TimeoutError:
            raise TimedOutError("no answer from the agent; see: systemctl status synod.service") from None
        except ValueError as error:
            raise bad_reply(question.method.name, is_query=True, cause=error) from error
        except ConnectionError:
            pass
    raise NoAgentError("the agent has closed the connection; see: systemctl status synod.service")


def _send(connection: socket.socket, question: Question[ParamsT, ReplyT]) -> None:
    try:
        connection.sendall(wire.encode_request(question.method.name, question.params), socket.MSG_NOSIGNAL)
    except (BrokenPipeError, ConnectionResetError):
        pass  # the agent may have sent a reason before it closed the connection
    except BlockingIOError:  # SO_SNDTIMEO
        raise TimeoutError from None


def _lines(connection: socket.socket, deadline: float) -> Iterator[bytes]:
    """Yield complete lines until the peer closes the stream. Raises ValueError beyond REPLY_BYTES_MAX."""
    pending, total = bytearray(), 0
    while total <= REPLY_BYTES_MAX:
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
    raise ValueError("the reply is too long")


def _raise_refusal(question: Question[ParamsT, ReplyT], reply: Reply[object]) -> None:
    if reply.status != ExitStatus.SUCCESS and (reply.data is None or not question.is_query):
        text = reply.text or f"the agent refused '{question.method.name}' without a reason"
        raise AgentError(text, reply.status)


def timed_out(method: str, span: str, status: str, *, is_query: bool) -> TimedOutError:
    """Return the error for a request without a reply after ``span``. ``status`` is the last status line."""
    if status:
        rest = "" if is_query else "; it goes on, and its outcome is unknown; see: synodctl status"
        return TimedOutError(f"'{method}' has not finished within {span} ({status}){rest}")
    hint = "systemctl status synod.service" if is_query else "synodctl status"
    effect = "" if is_query else f"; '{method}' may still take effect"
    return TimedOutError(f"no answer from the agent within {span}{effect}; see: {hint}")


def broken_off(method: str, *, is_query: bool) -> SynodError:
    """Return the error for a connection that has ended before the reply."""
    if is_query:
        return NoAgentError(
            "the agent closed the connection without a reply; see: systemctl status synod.service"
        )
    return IndefiniteError(
        f"the agent closed the connection without a reply; '{method}' may have taken effect "
        "or may still take effect; see: synodctl status"
    )


def bad_reply(method: str, *, is_query: bool, cause: ValueError | None = None) -> SynodError:
    """Return the error for a reply that is malformed, or not of its method's type."""
    if is_query:
        field = f" ({cause})" if isinstance(cause, ShapeError) else ""
        return BadReplyError(f"{BAD_REPLY}{field}; try: systemctl restart synod.service")
    return IndefiniteError(
        f"cannot parse the agent's reply; '{method}' may have taken effect; see: synodctl status"
    )
