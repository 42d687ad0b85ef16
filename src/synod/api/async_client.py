# SPDX-License-Identifier: LGPL-2.1-or-later
"""The asynchronous client of the agent's restricted socket.

Each request has a connection of its own. The agent sees a cancelled request as a client that has gone.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Final, cast

from synod.api import wire
from synod.api.access import CALLER_UID
from synod.api.client import bad_reply, broken_off, timed_out, unreachable
from synod.api.methods import Method, ReplyT
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.errors import NoAgentError, from_status

SHORT_REPLY_BYTES: Final = 16 << 10
"""The longest reply without data. The kernel delivers so little in one piece."""
REQUEST_SEC: Final = 20.0
"""Longer than the agent waits for a commit, and shorter than the timeout of most bus clients."""


class AgentSocket:
    """Sends requests to the agent. All methods raise NoAgentError (definite) if it does not listen."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def _lines(self, method: str, params: Mapping[str, object]) -> AsyncGenerator[bytes, None]:
        try:
            reader, writer = await asyncio.open_unix_connection(self._path, limit=wire.REPLY_BYTES_MAX)
        except OSError as error:
            raise unreachable(error) from None
        try:
            writer.write(wire.encode_request(method, params))
            while (line := await reader.readline()).endswith(b"\n"):
                yield line
        except OSError:
            return
        finally:
            writer.close()

    async def stream(self, method: Method[ParamsT, ReplyT], params: ParamsT) -> AsyncGenerator[ReplyT, None]:
        """Yield the lines of a stream until the connection ends. Use it with contextlib.aclosing().

        Raises the exception for the exit status of a final reply, or BadReplyError.
        """
        try:
            async with aclosing(self._lines(method.name, params)) as lines:
                async for line in lines:
                    message = wire.decode(line)
                    if (reply := wire.parse_reply(message)) is not None:
                        raise from_status(reply.status, reply.text)
                    yield method.check_reply(message)
        except ValueError as error:
            raise bad_reply(method.name, is_query=True) from error

    async def request(
        self,
        method: Method[ParamsT, ReplyT],
        params: ParamsT,
        *,
        uid: int | None = None,
        timeout_sec: float | None = REQUEST_SEC,
        progress: Callable[[str], None] = lambda _: None,
    ) -> Reply[ReplyT | None]:
        """Return the final reply, whatever its status. A failed request may lack its data.

        ``uid`` is the user whom polkit has authorized. Raises IndefiniteError without a valid reply in time.
        """
        name, sent = method.name, params if uid is None else {**params, CALLER_UID: uid}
        last = ""
        try:
            async with asyncio.timeout(timeout_sec), aclosing(self._lines(name, sent)) as lines:
                async for line in lines:
                    message = wire.decode(line)
                    if (reply := wire.parse_reply(message)) is not None:
                        status, text, data = reply
                        is_refusal = status and data is None
                        return Reply(status, text, None if is_refusal else method.check_reply(data))
                    last = wire.parse_status(message)
                    progress(last)
        except TimeoutError:
            raise timed_out(name, f"{timeout_sec:g} s", last, is_query=False) from None
        except ValueError as error:
            raise bad_reply(name, is_query=False) from error
        raise broken_off(name, is_query=False)

    async def ask(
        self,
        method: Method[ParamsT, ReplyT],
        params: ParamsT,
        *,
        uid: int | None = None,
        timeout_sec: float | None = REQUEST_SEC,
    ) -> ReplyT:
        """Return the data of a successful request, or raise the exception for its exit status."""
        reply = await self.request(method, params, uid=uid, timeout_sec=timeout_sec)
        if reply.status:
            raise from_status(reply.status, reply.text)
        return cast(ReplyT, reply.data)

    async def descriptor(self, method: Method[ParamsT, None], params: ParamsT) -> int:
        """Return the descriptor that the agent passes with its reply, or raise as ask() does.

        Such a request ends with its descriptor, so every error is definite.
        """
        loop, is_ready = asyncio.get_running_loop(), asyncio.Event()
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
            try:
                connection.connect(str(self._path))
                connection.sendall(wire.encode_request(method.name, params))
                loop.add_reader(connection, is_ready.set)
                await asyncio.wait_for(is_ready.wait(), REQUEST_SEC)
                line, descriptors, _, _ = socket.recv_fds(connection, SHORT_REPLY_BYTES, 1)
            except OSError as error:
                raise unreachable(error) from None
            finally:
                loop.remove_reader(connection)
        if descriptors:
            return descriptors[0]
        with suppress(ValueError):
            if (reply := wire.parse_reply(wire.decode(line))) is not None and reply.status:
                raise from_status(reply.status, reply.text)
        raise NoAgentError("the agent of this node has not passed a descriptor; try again")
