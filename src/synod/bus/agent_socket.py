# SPDX-License-Identifier: LGPL-2.1-or-later
"""The asynchronous client of the agent's restricted socket; agent/local/control_socket.py has the protocol.

Each request has a connection of its own. The agent sees a cancelled request as a client that has gone.
"""

import asyncio
import json
import socket
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from synod.base.errors import IndefiniteError, NoAgentError, TimedOutError
from synod.client.errors import from_status

LINE_BYTES_MAX: Final = 64 << 20
"""Far more than the rows of ten thousand units need."""
SHORT_REPLY_BYTES: Final = 16 << 10
"""The longest reply without data. The kernel delivers so little in one piece."""
REQUEST_SEC: Final = 20.0
"""Longer than the agent waits for a commit, and shorter than the timeout of most bus clients."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """The agent's final line. ``status`` is an exit status of synodctl(1)."""

    status: int
    text: str
    data: Any


class AgentSocket:
    """Sends requests to the agent. All methods raise NoAgentError (definite) if it does not listen."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def stream(self, method: str, params: Mapping[str, Any]) -> AsyncGenerator[dict[str, Any], None]:
        """Yield each line of the reply, until the connection ends. Use it with contextlib.aclosing()."""
        try:
            reader, writer = await asyncio.open_unix_connection(self._path, limit=LINE_BYTES_MAX)
        except OSError as error:
            raise _unreachable(error) from None
        try:
            writer.write(json.dumps({"method": method, "params": params}).encode() + b"\n")
            while (line := await reader.readline()).endswith(b"\n"):
                yield json.loads(line)
        except OSError:
            return
        finally:
            writer.close()

    async def request(
        self,
        method: str,
        params: Mapping[str, Any],
        *,
        timeout_sec: float | None = REQUEST_SEC,
        progress: Callable[[str], None] = lambda _: None,
    ) -> Reply:
        """Return the final reply, whatever its status. Raises IndefiniteError if there is none in time."""
        try:
            async with asyncio.timeout(timeout_sec), aclosing(self.stream(method, params)) as lines:
                async for line in lines:
                    if "exit" in line:
                        return Reply(status=line["exit"], text=line["text"], data=line["data"])
                    progress(line.get("status", ""))
        except TimeoutError:
            text = f"no answer from the agent within {timeout_sec:g} s; '{method}' may still take effect"
            raise TimedOutError(text) from None
        raise IndefiniteError(
            f"the agent closed the connection without a reply; '{method}' may have taken effect "
            "or may still take effect; see: synodctl status"
        )

    async def ask(
        self, method: str, params: Mapping[str, Any], *, timeout_sec: float | None = REQUEST_SEC
    ) -> Any:
        """Return the data of a successful request, or raise the exception for its exit status."""
        reply = await self.request(method, params, timeout_sec=timeout_sec)
        if reply.status:
            raise from_status(reply.status, reply.text)
        return reply.data

    async def descriptor(self, method: str, params: Mapping[str, Any]) -> int:
        """Return the descriptor that the agent passes with its reply, or raise as ask() does.

        Such a request ends with its descriptor, so every error is definite.
        """
        loop, is_ready = asyncio.get_running_loop(), asyncio.Event()
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
            try:
                connection.connect(str(self._path))
                connection.sendall(json.dumps({"method": method, "params": params}).encode() + b"\n")
                loop.add_reader(connection, is_ready.set)
                await asyncio.wait_for(is_ready.wait(), REQUEST_SEC)
                line, descriptors, _, _ = socket.recv_fds(connection, SHORT_REPLY_BYTES, 1)
            except OSError as error:
                raise _unreachable(error) from None
            finally:
                loop.remove_reader(connection)
        if descriptors:
            return descriptors[0]
        if line.endswith(b"\n") and (reply := json.loads(line))["exit"]:
            raise from_status(reply["exit"], reply["text"])
        raise NoAgentError("the agent of this node has not passed a descriptor; try again")


def _unreachable(error: OSError) -> NoAgentError:
    if isinstance(error, FileNotFoundError | ConnectionRefusedError):
        text = "the agent of this node is not running; start it with: systemctl start synod.service"
        return NoAgentError(text)
    return NoAgentError(f"the agent of this node cannot be reached: {error.strerror or 'no answer'}")
