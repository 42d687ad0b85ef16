# SPDX-License-Identifier: LGPL-2.1-or-later
"""Calls: a single request to a node that administers another site, on a connection of its own.

The client sends the request only after the server has proved that it has its authority's key, as in
net/join.py. Every error up to then is definite.
"""

import asyncio
from contextlib import closing
from typing import Final

from synod.agent.sites.directory import Directory
from synod.agent.sites.wire import (
    MESSAGE_BYTES_MAX,
    MESSAGES,
    OPEN_SEC,
    Application,
    Call,
    OpenCall,
    Result,
    open_channel,
    reason_of,
)
from synod.base.errors import IndefiniteError, NoSuchObjectError, PeerError, RefusedError, SynodError
from synod.model.sites.registry import Site, no_such_site
from synod.net.authority import fingerprint, verify_issuer
from synod.net.channel import FAILURES, Channel
from synod.net.join import Greeting, error_of
from synod.net.tls import ALPN_SITE, joining_context
from synod.net.tokens import Token

CALL_SEC: Final = 120.0
"""The timeout for a result. A push waits for a daemon-reload on every node."""
JOIN: Final = "join"
"""The only method of a client without a certificate."""


async def call(directory: Directory, site: str, request: Call) -> bytes:
    """Send a request to the first node of a site that can serve it, and return the result's payload.

    Raises the server's error, SynodError if no node was reached, and IndefiniteError if the result is lost.
    """
    if (known := directory.sites.get(site)) is None:
        raise NoSuchObjectError(no_such_site(site))
    reason = "it has no address"
    for endpoint in directory.endpoints(site):
        try:
            channel = await asyncio.wait_for(directory.connect(site, endpoint), OPEN_SEC)
            with closing(channel):
                _require_issuer(await _greeting(channel), channel, known.ca)
                return await _exchange(channel, request, f"the site '{site}'")
        except FAILURES as error:
            reason = f"{endpoint.host}: {reason_of(error)}"
    raise SynodError(f"cannot reach the site '{site}' ({reason}); see: synodctl list-sites")


async def request_join(host: str, port: int, token: Token, site: Site) -> bytes:
    """Ask the token's site to admit ``site``, and return the encoded registry. Raises as call() does."""
    place = f"{host} port {port}"
    payload = MESSAGES.encode(Application(token_id=token.id, secret=token.secret, site=site))
    try:
        channel = await asyncio.wait_for(open_channel(host, port, joining_context(ALPN_SITE)), OPEN_SEC)
        with closing(channel):
            greeting = await _greeting(channel)
            if not token.is_for(fingerprint(greeting.authority_pem)):
                raise RefusedError(f"the token is not from the site at {place}; name a node of its site")
            _require_issuer(greeting, channel, greeting.authority_pem)
            return await _exchange(channel, Call(method=JOIN, payload=payload), place)
    except (*FAILURES, UnicodeError) as error:  # the resolver cannot encode a name with an empty label
        raise SynodError(
            f"cannot join through {place}: {reason_of(error)}; check that the port is open, and that "
            "this is the node that printed the token"
        ) from None


async def _greeting(channel: Channel) -> Greeting:
    channel.send(OpenCall())
    return await asyncio.wait_for(channel.receive(Greeting), OPEN_SEC)


def _require_issuer(greeting: Greeting, channel: Channel, authority: bytes) -> None:
    if not greeting.proof:
        raise PeerError("the node has no quorum, or may not administer its cluster")
    verify_issuer(greeting.proof, channel.certificate, authority)


async def _exchange(channel: Channel, request: Call, place: str) -> bytes:
    channel.send(request)
    try:
        result = await asyncio.wait_for(channel.receive(Result, MESSAGE_BYTES_MAX), CALL_SEC)
    except FAILURES as error:
        text = f"{place} did not reply ({reason_of(error)}); the {request.method} may have taken effect"
        raise IndefiniteError(text) from None
    if result.status:
        raise error_of(result.status, result.text)
    return result.payload
