# SPDX-License-Identifier: LGPL-2.1-or-later
"""Links and calls between the nodes of two sites, with real TLS on loopback."""

import asyncio
import datetime
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from dataclasses import replace

import pytest

from synod.agent.sites import calls
from synod.agent.sites.directory import Directory
from synod.agent.sites.links import LinkPool
from synod.agent.sites.server import Method, SiteServer
from synod.agent.sites.wire import (
    MESSAGES,
    Application,
    Call,
    Endpoint,
    LinkReply,
    OpenLink,
    open_channel,
    parse_endpoints,
)
from synod.base.errors import IndefiniteError, RefusedError, SynodError
from synod.model.sites.registry import Site
from synod.net.authority import create_authority, fingerprint, prove_issuer
from synod.net.channel import FRAME_KIND, Channel
from synod.net.frames import encode_frame
from synod.net.join import Greeting
from synod.net.settings import StreamSettings
from synod.net.tls import ALPN_INQUIRY, ALPN_PEER, ALPN_SITE, client_context, joining_context
from synod.net.tokens import new_token
from tests.net.conftest import LOOPBACK, WAIT_SEC, Node, new_identity

# The certificates of one site have expired, and those of the other are not valid yet.
YEARS = {"north": 1990, "south": 2090}
CLOCKS = {site: datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for site, year in YEARS.items()}
AUTHORITIES = {site: create_authority(site, now=now) for site, now in CLOCKS.items()}


class SiteNode(Node):
    """A node such as north1, with the parts that SiteService connects."""

    def __init__(self, name: str) -> None:
        self.site = name[:-1]
        self.identity = new_identity(name, AUTHORITIES[self.site], CLOCKS[self.site])
        super().__init__(self.identity, StreamSettings(), {})
        self.directory = Directory(self.identity)
        self.links = LinkPool(self.directory, lambda event: self.log.note(repr(event)))
        self.methods: dict[str, Method] = {}
        self.term = 0
        self.follows: tuple[str, ...] = ()
        self.proof = prove_issuer(AUTHORITIES[self.site], self.identity.certificate_pem)
        self.server = SiteServer(self.directory, self.links, self)
        self.pool.server.handlers[ALPN_SITE] = self.server.serve
        self.pool.start(LOOPBACK, 0)
        self.endpoint = Endpoint(LOOPBACK, self.pool.server.port, fingerprint(self.identity.certificate_pem))

    def lists(self, *nodes: "SiteNode") -> None:
        ca, addresses = nodes[0].identity.authority_pem, tuple(node.endpoint.text for node in nodes)
        self.pool.server.trust((ca,))
        changed = self.directory.update([Site(name=nodes[0].site, ca=ca, addresses=addresses)])
        self.links.update(self.site, self.term, changed)

    def lead(self, term: int) -> None:
        self.term = term
        self.links.update(self.site, term)

    def greeting(self) -> Greeting:
        return Greeting(authority_pem=self.identity.authority_pem, proof=self.proof)

    def leader(self) -> tuple[str, ...]:
        return self.follows

    async def admit(self, application: Application) -> bytes:
        self.log.note(f"secret {application.secret}")
        return b"registry"

    def refused(self, address: str, reason: str) -> None:
        self.pool.refused(address, reason)

    async def reaches(self, other: "SiteNode") -> None:
        line = f"SiteReceived(site='{self.site}', data=b'{self.name}')"
        async with asyncio.timeout(WAIT_SEC):
            while line not in other.log.lines:
                self.links.send(other.site, self.name.encode())
                await asyncio.sleep(0.01)

    async def asks(self, other: "SiteNode", term: int) -> tuple[Channel, LinkReply]:
        """Ask for a link, and then stay silent."""
        channel = await self.directory.connect(other.site, other.endpoint)
        channel.send(OpenLink(term=term, serial=0))
        return channel, await channel.receive(LinkReply)


Nodes = list[SiteNode]


@pytest.fixture
async def nodes() -> AsyncIterator[Nodes]:
    made = [SiteNode(name) for name in ("north1", "north2", "south1", "south2")]
    for node in made:
        node.lists(*(other for other in made if other.site != node.site))
    yield made
    for node in made:
        node.lead(0)
        node.server.stop()
        await node.pool.stop()


async def test_leaders_that_dial_at_once_keep_the_same_connection(nodes: Nodes) -> None:
    north1, north2, south1, south2 = nodes
    north2.lead(7)
    south1.lead(3)
    await north2.reaches(south1)
    await south1.reaches(north2)
    assert north1.links.connected == south2.links.connected == []


async def test_a_new_leader_replaces_its_predecessor_for_good(nodes: Nodes) -> None:
    north1, north2, south1, _ = nodes
    north1.lead(1)  # it never learns that it was deposed
    south1.lead(1)
    await north1.reaches(south1)
    north2.lead(2)
    await south1.reaches(north2)
    channel, reply = await north1.asks(south1, term=1)
    with closing(channel):
        assert not reply.term


@pytest.mark.slow
async def test_a_silent_link_ends(nodes: Nodes) -> None:
    north1, _, south1, _ = nodes
    south1.lead(1)
    channel, reply = await north1.asks(south1, term=1)
    with closing(channel):
        assert reply.term
        await south1.log.has("SiteLinkLost")


async def test_leaders_that_neither_registry_lists_are_found_by_referral(nodes: Nodes) -> None:
    north1, north2, south1, south2 = nodes
    for node in nodes:
        node.lists(south1 if node.site == "north" else north1)
    north1.follows, south1.follows = (north2.endpoint.text,), (south2.endpoint.text,)
    north2.lead(1)
    south2.lead(1)
    await north2.reaches(south2)


async def test_a_removed_node_loses_its_link_and_cannot_speak_again(nodes: Nodes) -> None:
    north1, north2, south1, south2 = nodes
    north1.lead(1)
    south1.lead(1)
    await north1.reaches(south1)
    south1.lists(north2)
    south2.lists(north2)
    assert south1.links.connected == []
    channel, reply = await north1.asks(south1, term=99)
    with closing(channel):
        assert not reply.term
    with pytest.raises(SynodError, match="cannot reach the site 'south'"):
        await calls.call(north1.directory, "south", Call(method="echo", payload=b""))
    assert "may not speak for the site 'north'" in south2.log.lines[-1]


@pytest.mark.parametrize("protocol", [ALPN_PEER, ALPN_INQUIRY])
async def test_another_site_is_no_member(nodes: Nodes, protocol: str) -> None:
    north1, _, south1, _ = nodes
    context = client_context(replace(north1.identity, authority_pem=south1.identity.authority_pem), protocol)
    with closing(await open_channel(LOOPBACK, south1.endpoint.port, context)):
        await south1.log.has("refused")
    assert "not issued by the cluster's authority" in south1.log.lines[0]


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\0\1\0\0", "the limit is 16384"),
        (encode_frame(FRAME_KIND, b"\xc1"), "not MessagePack"),
        (
            encode_frame(FRAME_KIND, MESSAGES.encode(OpenLink(term=9, serial=0))),
            "no certificate of another site",
        ),
    ],
)
async def test_a_stranger_is_refused(nodes: Nodes, data: bytes, reason: str) -> None:
    nodes[0].lead(1)
    channel = await open_channel(LOOPBACK, nodes[0].endpoint.port, joining_context(ALPN_SITE))
    with closing(channel):
        channel.writer.write(data)
        with suppress(ConnectionResetError):
            assert await channel.reader.read() == b""
    assert reason in nodes[0].log.lines[0]


async def test_a_call_reaches_a_node_that_can_serve_it(nodes: Nodes) -> None:
    async def echo(site: str, payload: bytes) -> bytes:
        return site.encode() + payload

    north1, _, south1, south2 = nodes
    south1.proof, south2.methods["echo"], data = b"", echo, bytes(1 << 20)
    assert await calls.call(north1.directory, "south", Call(method="echo", payload=data)) == b"north" + data
    with pytest.raises(RefusedError, match="does not know 'other'"):
        await calls.call(north1.directory, "south", Call(method="other", payload=b""))


async def test_a_call_without_a_result_is_not_repeated_and_has_an_unknown_outcome(nodes: Nodes) -> None:
    async def stop(site: str, payload: bytes) -> bytes:
        nodes[2].server.stop()
        return await asyncio.Future[bytes]()

    nodes[2].methods["push"] = stop
    with pytest.raises(IndefiniteError, match="the push may have taken effect"):
        await calls.call(nodes[0].directory, "south", Call(method="push", payload=b""))


async def test_only_an_issuer_of_the_token_s_site_gets_the_secret(nodes: Nodes) -> None:
    north1, north2, south1, _ = nodes
    token, site = new_token(fingerprint(north1.identity.authority_pem)), Site(name="west")
    north2.proof = north1.proof
    for node, reason in ((south1, "the token is not from the site"), (north2, "signature")):
        with pytest.raises(SynodError, match=reason):
            await calls.request_join(LOOPBACK, node.endpoint.port, token, site)
    assert await calls.request_join(LOOPBACK, north1.endpoint.port, token, site) == b"registry"
    assert [node for node in nodes if f"secret {token.secret}" in node.log.lines] == [north1]


def test_invalid_addresses_are_left_out() -> None:
    texts = ("", "example.org 1 f", "::1 65536 f", "::1 x f", "fe80::1%\0 1 f", "::1 8470 f")
    assert parse_endpoints(texts) == [Endpoint("::1", 8470, "f")]
