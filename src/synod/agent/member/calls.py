# SPDX-License-Identifier: LGPL-2.1-or-later
"""Calls: a member asks another for data that would delay a stream, such as its journal.

A call is a TLS connection with the protocol ``synod-call/1``. The client sends a Call. The server sends its
Clock at once, and later a Result. Both ends must be members. A call changes nothing, and needs no quorum.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final, TypeVar

from synod.agent.local.clock import wall_clock
from synod.agent.member.membership import Member
from synod.agent.member.streams import Streams
from synod.base.codec import Codec, MalformedError
from synod.base.errors import NoSuchObjectError, PeerError, RefusedError, SynodError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.base.usec import USEC_PER_SEC
from synod.net.frames import encode_frame
from synod.net.join import JOIN_KIND, read_frame
from synod.net.keys import TlsIdentity
from synod.net.settings import HANDSHAKE_USEC, USER_TIMEOUT_USEC
from synod.net.sockets import connect
from synod.net.tls import ALPN_CALL, SERVER_NAME, client_context, peer_of

DATA_BYTES_MAX: Final = 4 << 20
"""The limit on arguments and on a result."""
CALL_SEC: Final = 28.0
"""Just below the time after which net/server.py ends a connection that is not a stream."""
_FRAME_BYTES_MAX: Final = DATA_BYTES_MAX + 4096
_FAILURES: Final = (OSError, EOFError, MalformedError, PeerError)


@dataclass(frozen=True, slots=True)
class Call:
    """The name of a handler, and its encoded arguments."""

    method: str
    arguments: bytes


@dataclass(frozen=True, slots=True)
class Clock:
    """The server's time of day, in microseconds since 1970."""

    usec: int


@dataclass(frozen=True, slots=True)
class Result:
    """The handler's data, or the reason why there is none."""

    data: bytes = b""
    error: str = ""


@dataclass(frozen=True, slots=True)
class Answer:
    """A result, and the server's clock minus the client's, give or take ``error_usec`` (RFC 5905, 8)."""

    data: bytes
    offset_usec: int = 0
    error_usec: int = 0


CALLS: Final = Codec({1: Call, 2: Clock, 3: Result}, max_bytes=_FRAME_BYTES_MAX - 1)
Handler = Callable[[Member, bytes], Awaitable[bytes]]
"""Gets the caller and the arguments. It may raise SynodError or MalformedError."""
_Message = TypeVar("_Message", Call, Clock, Result)


class Calls:
    """The client and the server of calls."""

    def __init__(self, identity: TlsIdentity, streams: Streams) -> None:
        self._authority_pem = identity.authority_pem
        self._context = client_context(identity, ALPN_CALL)
        self._streams = streams
        self.handlers: Final[dict[str, Handler]] = {}
        streams.pool.server.handlers[ALPN_CALL] = self._serve

    async def call(self, node: NodeName, method: str, arguments: bytes) -> Answer:
        """Call another member, on the first link that works. Raises SynodError."""
        member = self._streams.member(node)
        if member is None:
            raise NoSuchObjectError(f"'{node:.80}' is not a node of this cluster; see: synodctl list-nodes")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CALL_SEC):
                for address in split_addresses(member.address):
                    with contextlib.suppress(*_FAILURES):
                        return await self._call_at(member, address, Call(method, arguments))
        raise PeerError(f"the agent of '{node}' does not answer")

    async def _call_at(self, member: Member, address: str, call: Call) -> Answer:
        async with asyncio.timeout(HANDSHAKE_USEC / USEC_PER_SEC):
            connection = await connect(address, member.port, USER_TIMEOUT_USEC)
            reader, writer = await asyncio.open_connection(
                sock=connection, ssl=self._context, server_hostname=SERVER_NAME
            )
        try:
            if self._identify(writer).name != member.name:
                raise PeerError("another member has this address")
            sent = wall_clock()
            _send(writer, call)
            clock, received = await _receive(reader, Clock), wall_clock()
            result = await _receive(reader, Result)
        finally:
            writer.transport.abort()
        if result.error:
            raise RefusedError(f"'{member.name}' reports: {result.error:.300}")
        return Answer(result.data, clock.usec - (sent + received) // 2, (received - sent) // 2)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(*_FAILURES):
            try:
                async with asyncio.timeout(CALL_SEC):
                    caller = self._identify(writer)
                    call = await _receive(reader, Call)
                    _send(writer, Clock(wall_clock()))
                    _send(writer, await self._handle(caller, call))
                    await reader.read(1)  # the client disconnects when it has the result
            finally:
                writer.transport.abort()

    async def _handle(self, caller: Member, call: Call) -> Result:
        if call.method not in self.handlers:
            return Result(error=f"this version has no method '{call.method:.40}'")
        try:
            return Result(data=await self.handlers[call.method](caller, call.arguments))
        except (SynodError, MalformedError) as error:
            return Result(error=f"{error!s:.300}")

    def _identify(self, writer: asyncio.StreamWriter) -> Member:
        if (stream := writer.get_extra_info("ssl_object")) is None:
            raise ConnectionResetError
        name, fingerprint = peer_of(stream, self._authority_pem)
        member = self._streams.member(name)
        if member is None or member.fingerprint != fingerprint:
            raise PeerError(f"'{name}' is not a member")
        return member


def _send(writer: asyncio.StreamWriter, message: Call | Clock | Result) -> None:
    if writer.is_closing():  # uvloop would raise RuntimeError
        raise ConnectionResetError
    writer.write(encode_frame(JOIN_KIND, CALLS.encode(message), _FRAME_BYTES_MAX))


async def _receive(reader: asyncio.StreamReader, kind: type[_Message]) -> _Message:
    message = CALLS.decode(await read_frame(reader, _FRAME_BYTES_MAX))
    if not isinstance(message, kind):
        raise MalformedError(f"expected a {kind.__name__}")
    return message
