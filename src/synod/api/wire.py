# SPDX-License-Identifier: LGPL-2.1-or-later
"""The lines on the sockets of the agent and of the fence daemon. Each is a JSON object.

A connection carries one request, ``{"method": NAME, "params": OBJECT}``. The agent sends any number of lines
``{"status": TEXT}``, or the lines of a stream. Then it sends ``{"exit": INT, "text": TEXT, "data": ANY}``
and closes the connection. fenced/protocol.py describes the greeting and the replies of the fence daemon.

libexec/synod-ocf-program reads the final line without a parser, so the order of its keys and its blanks
are part of the format.
"""

import json
from collections.abc import Mapping
from typing import Any, Final, Generic, NamedTuple, TypeVar

from synod.base.errors import UsageError

REPLY_BYTES_MAX: Final = 64 << 20
"""Far more than the rows of ten thousand units need, and small enough not to exhaust a client's memory."""
_EXIT_MAX: Final = 255

_DataT_co = TypeVar("_DataT_co", covariant=True)


class Reply(NamedTuple, Generic[_DataT_co]):
    """The agent's final line."""

    status: int
    """An exit status of synodctl(1). If it is not 0, any data describes the problem."""
    text: str
    """A message for the user, which may be empty."""
    data: _DataT_co


def encode(message: Mapping[str, object]) -> bytes:
    """Return a line, in ASCII."""
    return json.dumps(message).encode() + b"\n"


def decode(line: bytes | str) -> dict[str, Any]:
    """Reverse encode(). Raises ValueError for anything but a JSON object."""
    try:
        message = json.loads(line)
    except RecursionError:
        raise ValueError("the line is nested too deeply") from None
    if not isinstance(message, dict):
        raise ValueError("the line is not a JSON object")
    return message


def encode_request(method: str, params: Mapping[str, object]) -> bytes:
    """Return the line of a request."""
    return encode({"method": method, "params": params})


def parse_request(message: Mapping[str, object]) -> tuple[str, dict[str, Any]]:
    """Return the method's name and its unchecked parameters, which may be omitted. Raises UsageError."""
    method, params = message.get("method"), message.get("params", {})
    if not isinstance(method, str) or not isinstance(params, dict):
        raise UsageError("malformed request")
    return method, params


def encode_status(text: str) -> bytes:
    """Return a line that says why a request waits."""
    return encode({"status": text})


def parse_status(message: Mapping[str, object]) -> str:
    """Return the text of a status line. Raises ValueError for any other line."""
    if "status" not in message:
        raise ValueError("the line is neither a status nor a reply")
    return _text(message["status"])


def encode_reply(reply: Reply[object]) -> bytes:
    """Return the final line."""
    return encode({"exit": reply.status, "text": reply.text, "data": reply.data})


def parse_reply(message: Mapping[str, object]) -> Reply[object] | None:
    """Return the final line with unchecked data, or None for an earlier line. Raises ValueError."""
    if "exit" not in message:
        return None
    status = message["exit"]
    if type(status) is not int or not 0 <= status <= _EXIT_MAX:
        raise ValueError("the reply has no valid exit status")
    return Reply(status, _text(message.get("text")), message.get("data"))


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""
