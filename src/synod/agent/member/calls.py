# SPDX-License-Identifier: LGPL-2.1-or-later
"""Calls: a member asks another for data that would delay a stream, such as its journal.

A call is a TLS connection with the protocol ``synod-call/1``. The client sends a Call. The server sends its
Clock at once, and later a Result. Both ends must be members. A call changes nothing, and needs no quorum.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from synod.agent.local.clock import wall_clock
from synod.agent.member.membership import Member
from synod.agent.member.streams import Streams
from synod.base.codec import Codec, MalformedError
from synod.base.errors import NoSuchObjectError, PeerError, RefusedError, SynodError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.base.usec import USEC_PER_SEC
from synod.net.channel import FAILURES, Channel, Encoding
from synod.net.keys import TlsIdentity
from synod.net.settings import HANDSHAKE_USEC, USER_TIMEOUT_USEC
from synod.net.sockets import connect
from synod.net.tls import ALPN_CALL, client_context, peer_of

DATA_BYTES_MAX: Final = 4 << 20
"""The limit on arguments and on a result."""
CALL_SEC: Final = 28.0
"""Just below the time after which net/server.py ends a connection that is not a stream."""
_FRAME_BYTES_MAX: Final = DATA_BYTES_MAX + 4096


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
_ENCODING: Final = Encoding(sent=CALLS, received=CALLS, frame_bytes_max=_FRAME_BYTES_MAX)
Handler = Callable[[Member, bytes], Awaitable[bytes]]
"""Gets the caller and the arguments. It may raise SynodError or MalformedError."""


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
                    with contextlib.suppress(*FAILURES):
                        return await self._call_at(member, address, Call(method, arguments))
        raise PeerError(f"the agent of '{node}' does not answer")

    async def _call_at(self, member: Member, address: str, call: Call) -> Answer:
        async with asyncio.timeout(HANDSHAKE_USEC / USEC_PER_SEC):
            connection = await connect(address, member.port, USER_TIMEOUT_USEC)
            channel = await Channel.open(connection, self._context, _ENCODING)
        with contextlib.closing(channel):
            if self._identify(channel).name != member.name:
                raise PeerError("another member has this address")
            sent = wall_clock()
            channel.send(call)
            clock, received = await channel.receive(Clock), wall_clock()
            result = await channel.receive(Result)
        if result.error:
            raise RefusedError(f"'{member.name}' reports: {result.error:.300}")
        return Answer(result.data, clock.usec - (sent + received) // 2, (received - sent) // 2)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        channel = Channel(reader, writer, _ENCODING)
        with contextlib.closing(channel), contextlib.suppress(*FAILURES):
            async with asyncio.timeout(CALL_SEC):
                caller = self._identify(channel)
                call = await channel.receive(Call)
                channel.send(Clock(wall_clock()))
                await channel.send_last(await self._handle(caller, call))

    async def _handle(self, caller: Member, call: Call) -> Result:
        if call.method not in self.handlers:
            return Result(error=f"this version has no method '{call.method:.40}'")
        try:
            return Result(data=await self.handlers[call.method](caller, call.arguments))
        except (SynodError, MalformedError) as error:
            return Result(error=f"{error!s:.300}")

    def _identify(self, channel: Channel) -> Member:
        name, fingerprints = peer_of(channel.certificate, self._authority_pem)
        member = self._streams.member(name)
        if member is None or member.fingerprint not in fingerprints:
            raise PeerError(f"'{name}' is not a member")
        return member
