# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages of ``synod-site/1``, the protocol between the nodes of different sites.

The client's first message selects one of two exchanges:

- a link (links.py): OpenLink, LinkReply, and then the engines' messages in both directions;
- a call (calls.py): OpenCall, Greeting, Call, Result.
"""

import ipaddress
import ssl
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from synod.base.codec import Codec
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.model.sites.registry import Site
from synod.net.channel import Channel, Encoding
from synod.net.join import REQUEST_BYTES_MAX, Greeting
from synod.net.settings import USER_TIMEOUT_USEC
from synod.net.sockets import connect_repeatedly, explain

MESSAGE_BYTES_MAX: Final = 8 << 20
"""The largest message of an authenticated site: far above a snapshot of the registry, or a push."""
OPEN_SEC: Final = 4.0
"""The timeout for the three round trips up to the server's first message, with room for a lost packet."""
REDIAL_USEC: Final = Usec(450 * USEC_PER_MSEC)
"""The time between two SYNs. It exceeds the round trip between continents."""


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


Message = OpenLink | LinkReply | OpenCall | Greeting | Call | Result | Application
"""All that MESSAGES encodes; tools/fuzz draws its inputs from this type."""
MESSAGES: Final = Codec(
    {1: OpenLink, 2: LinkReply, 3: OpenCall, 4: Greeting, 5: Call, 6: Result, 7: Application},
    max_bytes=MESSAGE_BYTES_MAX - 1,
    max_items=128,
)
ENCODING: Final = Encoding(sent=MESSAGES, received=MESSAGES, frame_bytes_max=REQUEST_BYTES_MAX)
"""The limit is that for a stranger. A receiver raises it once the other end is authenticated."""


def reason_of(error: Exception) -> str:
    """Describe one of a channel's FAILURES in a few words."""
    if isinstance(error, TimeoutError):
        return "no answer"
    if isinstance(error, EOFError):
        return "the other end closed the connection"
    return explain(error) if isinstance(error, OSError) else str(error)


async def open_channel(host: str, port: int, context: ssl.SSLContext) -> Channel:
    """Connect to an agent of another site. Raises OSError, and has no timeout."""
    connection = await connect_repeatedly(host, port, USER_TIMEOUT_USEC, REDIAL_USEC)
    return await Channel.open(connection, context, ENCODING)
