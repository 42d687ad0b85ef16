# SPDX-License-Identifier: LGPL-2.1-or-later
"""The join protocol and its messages: a node authenticates the cluster, and then itself to the cluster.

This module defines the order of the exchange, all of which is inside TLS. The agent's ``authorize`` decides
whether a node may join, and spends the token through the log.

1. The node connects to a member's port and requests ``synod-join/1`` by ALPN. It has no certificate and
   cannot verify any, so the other end is not authenticated yet.
2. The member sends the certificate of its authority. The node compares its SHA-256 with the token's
   fingerprint, and checks that this authority issued the certificate of the handshake. That proves that the
   other end is a member: a man in the middle has no key for such a certificate.
3. An *issuer*, a member that has the authority's key, proves that with a signature in the same message. Any
   other member lists some issuers instead, and the node begins again with those. The list need not be
   trusted, because each issuer must pass the same checks. A member that forwarded the request would see
   the token's secret and the authority's key.
4. Only now does the node send the token's secret, its name and its certificate signing request.
5. The issuer replies with the certificate and the list of members, or with the reason for a refusal.

A node that loses the connection after step 4 cannot know whether the token is spent, and its user repeats
the command. The node then sends the same request, and ``authorize`` accepts it again. Both ends remember the
request only in memory, so that works with the same issuer, and until either agent restarts.

Limit: a removed issuer still has the authority's key and could act as a man in the middle, because a joining
node cannot consult the log. Tokens therefore expire, and are spent by their first use.
"""

import asyncio
import contextlib
import dataclasses
import datetime
import ipaddress
import secrets
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.base.errors import (
    IndefiniteError,
    PeerError,
    RefusedError,
    SynodError,
    from_status,
)
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, is_node_name
from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.authority import cluster_of, fingerprint, matches_key, verify_issuer, verify_peer
from synod.net.channel import FAILURES, Channel, Encoding
from synod.net.settings import JOIN_USEC, USER_TIMEOUT_USEC
from synod.net.sockets import connect, explain
from synod.net.tls import ALPN_JOIN, joining_context
from synod.net.tokens import Token

MEMBERS_MAX: Final = 16_000
"""The most members in a reply."""

JOIN_BYTES_MAX: Final = 8 << 20
"""The largest reply, which has 500 bytes for each of MEMBERS_MAX members."""

ISSUERS_MAX: Final = 5
"""The most issuers that a node tries. If none answers, the join still ends before synodctl's timeout."""

REQUEST_BYTES_MAX: Final = 16 << 10
"""The largest request. It is small because the sender is not authenticated yet."""

UNIT_LIST_BYTES_MAX: Final = 12 << 10
"""The part of a request that may name units: about 500 of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Issuer:
    """The IP address and the port of a member that has the authority's key."""

    address: str
    port: int

    def __post_init__(self) -> None:
        ipaddress.ip_address(self.address)
        if not 1 <= self.port <= 0xFFFF:
            raise ValueError(f"{self.port} is not a valid port number")


@dataclass(frozen=True, slots=True, kw_only=True)
class Greeting:
    """The member's first message, which identifies the cluster."""

    authority_pem: bytes
    version: int = 1
    proof: bytes = b""
    """The result of ``authority.prove_issuer``; empty if the member is not an issuer."""
    issuers: tuple[Issuer, ...] = ()
    """Without a proof, the members that the node should ask instead, in this order."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRequest:
    """A node's request to join. Repeating it unchanged must be harmless."""

    token_id: str
    secret: str = field(repr=False)
    node: NodeName
    request_pem: bytes
    """Certificate signing request."""
    address: str
    """The address on which the node will listen; "" means the source address of the connection."""
    port: int
    role: str = ""
    """"voter", "satellite" or "witness"; "" lets the cluster decide."""
    version: int = 1
    log: str = "embedded"
    """The log backend that the node's settings specify."""
    level: int = 1
    """The feature level that the node's agent supports."""
    running: str = ""
    """The result of unit_list() for the units that run on the node. It may differ in a repeated request."""


def unit_list(units: Iterable[str]) -> str:
    """Join unit names by spaces. If they do not fit, omit the longest, such as the mounts of containers."""
    text = " ".join(sorted(units, key=len))
    return text if len(text) <= UNIT_LIST_BYTES_MAX else text[:UNIT_LIST_BYTES_MAX].rpartition(" ")[0]


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """The details of a member that a joining node needs."""

    name: NodeName
    address: str
    port: int
    role: str
    certificate_fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinReply:
    """The node is a member from now on."""

    certificate_pem: bytes
    authority_pem: bytes
    authority_key_pem: bytes | None = field(repr=False)
    """The authority's private key. A satellite or a witness does not get it."""
    role: str
    members: tuple[Member, ...]
    log_moves: int = 0
    """The number of times that the cluster's log has been migrated."""
    generation: int = 0
    """The time of the cluster's last recovery in microseconds since 1970, or 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinRefusal:
    """The node was not admitted. ``text`` is the message for its administrator."""

    text: str
    exit_status: int


MEMBER_CODEC: Final = Codec(
    {1: Greeting, 3: JoinReply, 4: JoinRefusal}, max_bytes=JOIN_BYTES_MAX, max_items=MEMBERS_MAX
)
"""The codec for a member's messages."""

NODE_CODEC: Final = Codec({2: JoinRequest}, max_bytes=REQUEST_BYTES_MAX, max_items=32)
"""The codec for a joining node's request. Its limits are tight because the sender is not authenticated."""

_MEMBER_ENCODING: Final = Encoding(
    sent=MEMBER_CODEC, received=NODE_CODEC, frame_bytes_max=REQUEST_BYTES_MAX + 1
)
_NODE_ENCODING: Final = Encoding(sent=NODE_CODEC, received=MEMBER_CODEC, frame_bytes_max=JOIN_BYTES_MAX)

Authorize = Callable[[JoinRequest], Awaitable[JoinReply]]
"""Makes a node a member, durably, or raises SynodError with a reason that the user sees verbatim."""

REACH_USEC: Final = Usec(5 * USEC_PER_SEC)
"""The timeout for connecting to a member and receiving its greeting."""
BUSY_USEC: Final = Usec(20 * USEC_PER_SEC)
"""For how long a node retries while members are busy, as they are when many nodes join at once."""
BUSY_DELAY_USEC_MAX: Final = Usec(1 * USEC_PER_SEC)
"""The longest delay between those attempts. It is random, so that the nodes do not retry together."""

_HINT: Final = "; check the address, that the port is open, and that a member's agent runs there"


def error_of(exit_status: int, text: str) -> SynodError:
    """Return the error that another machine has reported with this status."""
    if exit_status == ExitStatus.NO_AGENT:  # the user would take it for this node's agent
        return RefusedError(text)
    return from_status(exit_status, text, default=RefusedError)


class _BusyError(SynodError):
    """A member accepted the connection, but closed it or did not greet in time. The secret was not sent."""


class JoinService:
    """The member's side of the protocol. Pass ``serve`` to the stream server."""

    def __init__(
        self, greet: Callable[[], Greeting], authorize: Authorize, refused: Callable[[str, str], None]
    ) -> None:
        """``refused`` is called with the address and the reason for each request that is refused."""
        self._refused = refused
        self._greet = greet
        self._authorize = authorize

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one node; the caller limits the time. Raises OSError when the connection breaks."""
        channel = Channel(reader, writer, _MEMBER_ENCODING)
        try:
            greeting = self._greet()
            if not greeting.proof:
                # The node closes the connection, because it needs the handshake's certificate until then.
                with contextlib.suppress(OSError):
                    await asyncio.wait_for(channel.send_last(greeting), REACH_USEC / USEC_PER_SEC)
                return
            channel.send(greeting)
            await self._serve_request(channel)
            await writer.drain()
            writer.close()
            with contextlib.suppress(OSError):  # the node disconnects as soon as it has read the reply
                await writer.wait_closed()
        except (MalformedError, EOFError) as error:
            raise ConnectionAbortedError(f"the peer violated the protocol: {error}") from None
        finally:
            channel.close()

    async def _serve_request(self, channel: Channel) -> None:
        async with asyncio.timeout(REACH_USEC / USEC_PER_SEC):
            request = await channel.receive(JoinRequest)
        answer: JoinReply | JoinRefusal
        try:
            answer = await self._answer(request, channel.address)
        except SynodError as error:
            self._refused(channel.address, str(error))
            answer = JoinRefusal(text=str(error), exit_status=error.exit_status)
        channel.send(answer)

    async def _answer(self, request: JoinRequest, caller: str) -> JoinReply:
        if not is_node_name(request.node):
            raise RefusedError(f"'{request.node:.80}' is not a valid node name; use the short host name")
        if not 1 <= request.port <= 0xFFFF:
            raise RefusedError(f"{request.port} is not a valid port number")
        return await self._authorize(dataclasses.replace(request, address=request.address or caller))


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class JoinParameters:
    """The token, request and key with which a node joins."""

    token: Token
    request: JoinRequest
    key_pem: bytes = dataclasses.field(repr=False)
    """The key that ``request.request_pem`` was made with."""
    unanswered: list[Issuer] = dataclasses.field(default_factory=list)
    """The issuers at which this request has an unknown outcome. join() adds to them, and asks them first."""


async def join(
    host: str,
    port: int,
    parameters: JoinParameters,
    *,
    reach: Usec = REACH_USEC,
    timeout_usec: Usec = JOIN_USEC,
    busy_usec: Usec = BUSY_USEC,
    now: datetime.datetime | None = None,
) -> JoinReply:
    """Join the cluster of the member at ``host``, and return the reply of an issuer.

    Raises SynodError with a one-line message if no member is reached within ``reach``, if the other end is
    not a member of the token's cluster, or if the cluster refuses (with the cluster's message and exit
    status). Raises IndefiniteError if there is no reply within ``timeout_usec``: the node may have been
    added.
    """
    attempt = _Attempt(parameters, reach, timeout_usec, now)
    loop = asyncio.get_running_loop()
    end = loop.time() + busy_usec / USEC_PER_SEC
    while True:
        try:
            return await attempt.run(host, port)
        except _BusyError:
            if loop.time() >= end:
                raise
        await asyncio.sleep(secrets.randbelow(BUSY_DELAY_USEC_MAX) / USEC_PER_SEC)


@dataclass(frozen=True, slots=True)
class _Attempt:
    """One pass over a member and the issuers that it lists. The fields are the arguments of join()."""

    parameters: JoinParameters
    reach: Usec
    timeout_usec: Usec
    now: datetime.datetime | None

    async def run(self, host: str, port: int) -> JoinReply:
        answer = await self._exchange(host, port)
        if isinstance(answer, Greeting):
            answer = await self._follow(answer.issuers, f"{host} port {port}")
        if isinstance(answer, JoinRefusal):
            raise error_of(answer.exit_status, answer.text)
        return answer

    async def _follow(self, issuers: tuple[Issuer, ...], place: str) -> JoinReply | JoinRefusal:
        """Ask one issuer after the other, until one of them decides or may have decided."""
        unanswered = self.parameters.unanswered
        failure = SynodError("join through a node that is neither a satellite nor a witness")
        busy: _BusyError | None = None
        for issuer in list(dict.fromkeys((*unanswered, *issuers)))[:ISSUERS_MAX]:
            try:
                answer = await self._exchange(issuer.address, issuer.port)
            except IndefiniteError:
                unanswered.insert(0, issuer)
                raise
            except _BusyError as error:
                if issuer in unanswered:
                    raise  # any other issuer may find the token spent
                busy = error
            except SynodError as error:
                failure = error
            else:
                if not isinstance(answer, Greeting):
                    return answer
        text = f"{place} cannot admit nodes, and knows no member that can admit this node now: {failure}"
        raise busy or type(failure)(text)

    async def _exchange(self, host: str, port: int) -> JoinReply | JoinRefusal | Greeting:
        """Return the cluster's decision, or the greeting of a member that is not an issuer."""
        place, parameters, connection = f"{host} port {port}", self.parameters, None
        with contextlib.ExitStack() as stack:
            try:
                async with asyncio.timeout(self.reach / USEC_PER_SEC):
                    connection = await _connect(host, port, place)
                    channel = stack.enter_context(contextlib.closing(await _handshake(connection, place)))
                    greeting = await _hear_greeting(channel, place)
            except TimeoutError:
                failure = SynodError if connection is None else _BusyError
                raise failure(f"no answer from {place}{_HINT}") from None
            _check_cluster(greeting, parameters.token, channel.certificate, place, self.now)
            if not greeting.proof:
                return greeting
            answer = await _ask(channel, parameters.request, self.timeout_usec, place)
        if isinstance(answer, JoinReply):
            _check_reply(answer, greeting, parameters, place)
        elif answer.exit_status in (ExitStatus.OUTCOME_UNKNOWN, ExitStatus.NOT_QUORATE):
            raise error_of(answer.exit_status, answer.text)  # not a decision
        return answer


async def cluster_at(host: str, port: int) -> str:
    """Return the cluster id that the agent at an address claims, unverified; "" without an answer in 5 s."""
    with contextlib.suppress(TimeoutError, SynodError):
        async with asyncio.timeout(REACH_USEC / USEC_PER_SEC):
            with contextlib.closing(await _handshake(await _connect(host, port, host), host)) as channel:
                return cluster_of((await _hear_greeting(channel, host)).authority_pem).id
    return ""


async def _connect(host: str, port: int, place: str) -> socket.socket:
    try:
        return await connect(host, port, USER_TIMEOUT_USEC)
    except OSError as error:
        raise SynodError(f"cannot reach {place}: {explain(error)}{_HINT}") from None


async def _handshake(connection: socket.socket, place: str) -> Channel:
    try:
        return await Channel.open(connection, joining_context(), _NODE_ENCODING)
    except ssl.SSLError:
        raise _no_member(place) from None
    except OSError:  # this also happens if the member has too many connections
        raise _BusyError(f"{place} closed the connection; check address and port, and try again") from None


async def _hear_greeting(channel: Channel, place: str) -> Greeting:
    if channel.protocol != ALPN_JOIN:
        raise _no_member(place)
    try:
        return await channel.receive(Greeting)
    except FAILURES:
        raise _no_member(place) from None


def _check_cluster(
    greeting: Greeting, token: Token, certificate: bytes, place: str, now: datetime.datetime | None
) -> None:
    """Raise unless the other end is a member of the token's cluster, and its proof, if any, is valid."""
    try:
        is_ours = token.is_for(fingerprint(greeting.authority_pem))
        cluster = cluster_of(greeting.authority_pem)
    except PeerError:
        raise _no_member(place) from None
    if not is_ours:
        raise RefusedError(
            f"the token is for another cluster, not for '{cluster.name}' at {place}; "
            "run 'synodctl token' on a node of the cluster to join"
        )
    try:
        verify_peer(certificate, greeting.authority_pem, at=now or datetime.datetime.now(datetime.UTC))
        if greeting.proof:
            verify_issuer(greeting.proof, certificate, greeting.authority_pem)
    except PeerError as error:
        raise RefusedError(f"{place} cannot prove that it belongs to '{cluster.name}': {error}") from None


async def _ask(
    channel: Channel, request: JoinRequest, timeout_usec: Usec, place: str
) -> JoinReply | JoinRefusal:
    unknown = IndefiniteError(f"{place} did not reply, but may have added this node; repeat the command")
    try:
        async with asyncio.timeout(timeout_usec / USEC_PER_SEC):
            channel.send(request)
            answer = await channel.receive(object)
    except FAILURES:
        raise unknown from None
    if not isinstance(answer, (JoinReply, JoinRefusal)):
        raise unknown
    return answer


def _check_reply(reply: JoinReply, greeting: Greeting, parameters: JoinParameters, place: str) -> None:
    try:
        verify_peer(reply.certificate_pem, greeting.authority_pem, expected=parameters.request.node)
        is_whole = reply.authority_pem == greeting.authority_pem and matches_key(
            reply.certificate_pem, parameters.key_pem
        )
    except PeerError:
        is_whole = False
    if not is_whole:
        raise RefusedError(f"{place} sent a certificate that is not for this node; see the journal there")


def _no_member(place: str) -> SynodError:
    return SynodError(f"{place} is not a Synod node; check address and port")
