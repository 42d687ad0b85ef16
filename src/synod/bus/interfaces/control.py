# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Control: gives synodctl a socket for one request, if its user may not open the agent's.

The socket has the agent's protocol, so each verb prints the same for every user. The request begins when
synodctl writes to the socket. So a command that ends at the password prompt has changed nothing.
"""

import asyncio
import socket
from contextlib import ExitStack, suppress
from typing import Final

from synod.api import wire
from synod.api.access import NEEDS_ROOT, Access
from synod.api.methods import METHODS, Method, ReplyT
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.errors import NotPermittedError, SynodError, UsageError
from synod.bus.callers import Call
from synod.bus.changes import authorize
from synod.bus.declarations import method
from synod.bus.limits import UserLimit
from synod.bus.service import Interface, Service
from synod.loop.tasks import spawn

SOCKETS_MAX: Final = 32
"""The open sockets of a user. Each may buffer a reply, or wait in the message bus for its receiver."""
_CHUNK_BYTES: Final = 1 << 16


class Control(Interface):
    """Relays the requests of synodctl."""

    NAME = "org.synod1.Control"

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self._limit = UserLimit("running synodctl commands", SOCKETS_MAX)

    @method("s method, s parameters", "h socket")
    async def open_request(self, call: Call, name: str, parameters: str) -> int:
        """Authorize a request, whose parameters are a JSON object, and return its socket."""
        try:
            given = wire.decode(parameters)
        except ValueError:
            raise UsageError("the parameters are not a JSON object") from None
        if (asked := METHODS.get(name)) is None or not asked.access.is_relayed:
            raise NotPermittedError(NEEDS_ROOT)
        params = await authorize(self.service, call, asked, given)
        with ExitStack() as stack:
            stack.enter_context(self._limit.held(call.uid))
            ours, theirs = socket.socketpair()
            spawn(self._serve(ours, call.uid, asked, params, stack.pop_all()))
        return theirs.detach()

    async def _serve(
        self, ours: socket.socket, uid: int, asked: Method[ParamsT, ReplyT], params: ParamsT, held: ExitStack
    ) -> None:
        """Relay the request until the client closes the socket. What it writes is ignored."""
        with held, suppress(OSError):
            reader, writer = await asyncio.open_unix_connection(sock=ours)
            held.callback(writer.transport.abort)
            if await reader.read(_CHUNK_BYTES):
                relay = spawn(self._relay(writer, uid, asked, params))
                held.callback(relay.cancel)
                if asked.access is Access.ANYONE:
                    await relay  # a cancelled query would stay in the agent's queue, outside the limits
                while await reader.read(_CHUNK_BYTES):
                    pass

    async def _relay(
        self, writer: asyncio.StreamWriter, uid: int, asked: Method[ParamsT, ReplyT], params: ParamsT
    ) -> None:
        def progress(text: str) -> None:
            writer.write(wire.encode_status(text))

        if asked.access is Access.ANYONE:
            reply = await self.service.cache.query(uid, asked, params)
        else:
            try:
                reply = await self.service.agent.request(
                    asked, params, uid=uid, timeout_sec=None, progress=progress
                )
            except SynodError as error:
                reply = Reply(status=error.exit_status, text=str(error), data=None)
            await self.service.cache.refresh()
        writer.write(wire.encode_reply(reply))
