# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages of ``synod-site/1``, the protocol between the nodes of different sites.

The client's first message selects one of two exchanges:

- a link (links.py): OpenLink, LinkReply, and then the engines' messages in both directions;
- a call (calls.py): OpenCall, Greeting, Call, Result.
"""

import asyncio
import ipaddress
import ssl
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias, TypeVar

from synod.base.codec import Codec, MalformedError
from synod.base.errors import PeerError
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.model.sites.registry import Site
from synod.net.frames import encode_frame
from synod.net.join import JOIN_KIND, REQUEST_BYTES_MAX, Greeting, read_frame
from synod.net.settings import USER_TIMEOUT_USEC
from synod.net.sockets import connect_repeatedly, explain
from synod.net.tls import SERVER_NAME

MESSAGE_BYTES_MAX: Final = 8 << 20
"""The largest message of an authenticated site: far above a snapshot of the registry, or a push."""
OPEN_SEC: Final = 4.0
"""The timeout for the three round trips up to the server's first message, with room for a lost packet."""
REDIAL_USEC: Final = Usec(450 * USEC_PER_MSEC)
"""The time between two SYNs. It exceeds the round trip between continents."""
FAILURES: Final = (OSError, EOFError, MalformedError, PeerError)
"""The errors that the network or the other end can cause. A timeout is an OSError."""

_MessageT = TypeVar("_MessageT")


class Endpoint(NamedTuple):
    """An address of a node that may speak for its site, and the fingerprint of that node's key."""

    host: str
    port: int
    fingerprint: str

    @property
    def text(self) -> str:
        """The form in ``Site.addresses``."""
        return f"{self.host} {self.port} {self.fingerprint}"


def parse_endpoints(texts: tuple[str, ...]) -> list[Endpoint]:
    """Parse the addresses that a site has stated, and leave out those that are invalid."""
    endpoints = []
    for text in texts:
        try:
            host, port, fingerprint = text.split(" ")
            endpoint = Endpoint(str(ipaddress.ip_address(host)), int(port), fingerprint)
        except ValueError:
            continue
        if 0 < endpoint.port <= 0xFFFF and "%" not in host:  # a zone has no meaning at another site
            endpoints.append(endpoint)
    return endpoints


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenLink:
    """A leader asks for a link. ``term`` is that of its own cluster, and ``serial`` counts its attempts."""

    term: int
    serial: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkReply:
    """The server's term if it accepts the link. Otherwise 0, and the endpoints of its leader, if any."""

    term: int = 0
    leader: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenCall:
    """Asks for a Greeting, which has a proof if the server can serve a call."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A request to another site."""

    method: str
    payload: bytes = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The reply to a Call: a payload, or the exit status and the text of an error."""

    payload: bytes = b""
    status: int = 0
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Application:
    """The payload with which a cluster asks to become a site."""

    token_id: str
    secret: str = field(repr=False)
    site: Site


Message: TypeAlias = OpenLink | LinkReply | OpenCall | Greeting | Call | Result | Application
MESSAGES: Final = Codec(
    {1: OpenLink, 2: LinkReply, 3: OpenCall, 4: Greeting, 5: Call, 6: Result, 7: Application},
    max_bytes=MESSAGE_BYTES_MAX - 1,
    max_items=128,
)


def decode(kind: type[_MessageT], data: bytes) -> _MessageT:
    """Decode a message that must be of one type. Raises MalformedError."""
    message = MESSAGES.decode(data)
    if not isinstance(message, kind):
        raise MalformedError(f"expected {kind.__name__}, found {type(message).__name__}")
    return message


def reason_of(error: Exception) -> str:
    """Describe one of FAILURES in a few words."""
    if isinstance(error, TimeoutError):
        return "no answer"
    if isinstance(error, EOFError):
        return "the other end closed the connection"
    return explain(error) if isinstance(error, OSError) else str(error)


class Channel:
    """A TLS connection after its handshake. Its coroutines raise FAILURES, and have no timeouts."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        tls = None if writer.is_closing() else writer.get_extra_info("ssl_object")
        self.certificate: bytes = (tls and tls.getpeercert(binary_form=True)) or b""
        """The other end's certificate in DER; empty if it has presented none."""

    @classmethod
    async def open(cls, host: str, port: int, context: ssl.SSLContext) -> "Channel":
        """Connect to an agent."""
        connection = await connect_repeatedly(host, port, USER_TIMEOUT_USEC, REDIAL_USEC)
        return cls(*await asyncio.open_connection(sock=connection, ssl=context, server_hostname=SERVER_NAME))

    def write(self, payload: bytes) -> None:
        """Queue a frame. Close the connection instead if the other end has stopped reading."""
        if self.writer.is_closing():
            return
        if self.writer.transport.get_write_buffer_size() > MESSAGE_BYTES_MAX:
            self.close()
        else:
            self.writer.write(encode_frame(JOIN_KIND, payload))

    def send(self, message: Message) -> None:
        """Queue a message."""
        self.write(MESSAGES.encode(message))

    async def send_last(self, message: Message) -> None:
        """Send a message, and wait until the client has read it and disconnected."""
        self.send(message)
        await self.reader.read(1)

    async def receive(self, kind: type[_MessageT], bytes_max: int = REQUEST_BYTES_MAX) -> _MessageT:
        """Return the next message, which must be of this type."""
        return decode(kind, await read_frame(self.reader, bytes_max))

    def close(self) -> None:
        """Close the connection, and discard the queued frames."""
        self.writer.transport.abort()
