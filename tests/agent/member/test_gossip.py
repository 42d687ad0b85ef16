# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's gossip service, with real sockets on loopback. The tests simulate the streams."""

import asyncio
import io
import random
import socket
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from synod import __version__
from synod.agent.member.gossip import GossipKeyring, GossipService
from synod.base.errors import SynodError
from synod.base.ids import NodeName
from synod.engine.protocol.effects import SetStreams
from synod.engine.protocol.events import (
    Event,
    OwnLinkChanged,
    PeerAnsweredProbe,
    PeerFacts,
    PeerRoundTrip,
    PeerStatusChanged,
)
from synod.gossip.members import Status
from synod.host.journal import Journal
from synod.net.keychain import new_key
from synod.net.sealed import PACKET_BYTES_MAX, Keyring, Opened, Rejection, Sealer, new_session
from synod.net.streams import PeerAddress

LOOPBACK = "127.0.0.1"
WAIT_SEC = 20.0
KEYRING = Keyring(label="prod.1", keys=(new_key(),))
A, B, C = NodeName("a"), NodeName("b"), NodeName("c")


class Node:
    """A gossip service, the events that it passed to its node, and the streams that it believes to have."""

    def __init__(self, name: NodeName, root: Path) -> None:
        self.name = name
        self.journal = io.StringIO()
        self.told: list[Event] = []
        self.streams: dict[NodeName, float] = {}
        self.connected: dict[NodeName, Node] = {}
        self.keys = GossipKeyring(name, KEYRING)
        self.gossip_service = GossipService(
            node=name,
            keys=self.keys,
            heard=self.streams.get,
            send_frame=self._send_frame,
            feed=self._feed,
            journal=Journal(root / "no-journal", fallback=self.journal),
            facts={"version": __version__},
        )
        self._changed = asyncio.Event()
        self.gossip_service.start(LOOPBACK, 0)

    def _feed(self, event: Event) -> None:
        self.told.append(event)
        self.look()

    def _send_frame(self, peer: NodeName, _: int, data: bytes) -> None:
        asyncio.get_running_loop().call_soon(self.connected[peer].gossip_service.receive, self.name, data)

    def look(self) -> None:
        """Let whoever waits for something look again."""
        self._changed.set()

    @property
    def address(self) -> PeerAddress:
        return PeerAddress(host=LOOPBACK, port=self.gossip_service.port)

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(WAIT_SEC):
            while not condition():
                self._changed.clear()
                await self._changed.wait()

    async def hears(self, event: Event) -> None:
        await self.until(lambda: event in self.told)

    def thinks(self, peer: NodeName) -> Status:
        words = [event for event in self.told if isinstance(event, PeerStatusChanged) and event.peer == peer]
        return words[-1].status if words else Status.ALIVE


Make = Callable[..., list[Node]]


@pytest.fixture
async def make(tmp_path: Path) -> AsyncIterator[Make]:
    made: list[Node] = []

    def make_all(*names: NodeName) -> list[Node]:
        made.extend(Node(name, tmp_path) for name in names)
        introduce(made)
        return made

    yield make_all
    for node in made:
        node.gossip_service.stop()


def introduce(nodes: list[Node]) -> None:
    for node in nodes:
        node.gossip_service.members_are({one.name: one.address for one in nodes})


async def test_what_a_node_says_of_itself_reaches_everyone(make: Make) -> None:
    nodes = make(A, B, C)
    for node in nodes:
        for other in nodes:
            await node.hears(PeerFacts(peer=other.name, facts=(("version", __version__),)))


async def test_who_falls_silent_is_suspected_by_all_and_refutes_when_it_is_back(make: Make) -> None:
    a, b, c = make(A, B, C)
    for node in (a, b):
        await node.hears(PeerFacts(peer=C, facts=(("version", __version__),)))
    port = c.gossip_service.port
    c.gossip_service.endpoint.stop()
    for node in (a, b):
        await node.until(lambda node=node: node.thinks(C) is Status.SUSPECT)  # type: ignore[misc]
    c.gossip_service.endpoint.start(LOOPBACK, port)
    for node in (a, b):
        await node.until(lambda node=node: node.thinks(C) is Status.ALIVE)  # type: ignore[misc]


async def test_a_departure_is_not_taken_for_a_failure(make: Make) -> None:
    a, b, c = make(A, B, C)
    await a.hears(PeerFacts(peer=C, facts=(("version", __version__),)))
    c.gossip_service.stop()
    for node in (a, b):
        await node.until(lambda node=node: node.thinks(C) is Status.LEFT)  # type: ignore[misc]


async def test_a_node_whose_stream_is_lost_answers_a_probe_at_once(make: Make) -> None:
    a, *_ = make(A, B, C)
    await a.hears(PeerFacts(peer=B, facts=(("version", __version__),)))
    before = asyncio.get_running_loop().time()
    a.gossip_service.stream_ended(B)
    await a.hears(PeerAnsweredProbe(peer=B))
    # Below the failure detector's SILENT_USEC; the first period alone takes 1 s.
    assert asyncio.get_running_loop().time() - before < 0.9


async def test_a_stream_that_is_heard_keeps_its_peer_from_being_accused(make: Make) -> None:
    a, b = make(A, B)
    b.gossip_service.endpoint.stop()

    def beat() -> None:
        a.streams[B] = asyncio.get_running_loop().time()
        a.look()
        asyncio.get_running_loop().call_later(0.2, beat)

    beat()
    # After three questions that only the stream answered the admin is told, and nobody is suspected.
    await a.until(lambda: "do not pass between this node and 'b'" in a.journal.getvalue())
    assert a.thinks(B) is Status.ALIVE


async def test_a_node_whose_own_link_is_down_accuses_nobody(make: Make) -> None:
    a, b, c = make(A, B, C)
    b.gossip_service.endpoint.stop()
    a.gossip_service.own_link_changed(is_up=False)
    await c.until(lambda: c.thinks(B) is Status.SUSPECT)
    assert OwnLinkChanged(is_up=False) in a.told
    said = [
        event for event in (*a.told, *c.told) if isinstance(event, PeerStatusChanged) and event.peer == B
    ]
    assert all(A not in event.accusers for event in said)


async def test_who_was_removed_is_not_heard_any_more(make: Make) -> None:
    a, b, c = make(A, B, C)
    await a.hears(PeerFacts(peer=C, facts=(("version", __version__),)))
    a.gossip_service.members_are({B: b.address})
    c.gossip_service.stream_ended(A)
    await c.until(lambda: PeerAnsweredProbe(peer=A) in c.told or c.thinks(A) is Status.SUSPECT)
    assert figure(a, "unknown sender") > 0


def figure(node: Node, name: str) -> int:
    rejected = node.gossip_service.figures["rejected"]
    assert isinstance(rejected, dict)
    return rejected.get(name, 0)


async def test_a_port_that_is_taken_is_one_line(make: Make, tmp_path: Path) -> None:
    (a,) = make(A)
    other = GossipService(
        node=B,
        keys=GossipKeyring(B, KEYRING),
        heard=lambda _: None,
        feed=lambda _: None,
        journal=Journal(tmp_path),
        send_frame=lambda *_: None,
        facts={},
    )
    with pytest.raises(SynodError, match="cannot use UDP"):
        other.start(LOOPBACK, a.gossip_service.port)
    other.stop()


# Two tiers


def attach(child: Node, parent: Node) -> None:
    parent.gossip_service.set_streams(SetStreams(mesh=()))
    child.gossip_service.set_streams(SetStreams(mesh=(), parents=(parent.name,), candidates=(parent.name,)))
    for one, other in ((child, parent), (parent, child)):
        one.connected[other.name] = other
        one.gossip_service.stream_began(other.name)


async def test_a_child_learns_the_load_of_its_parent_and_the_round_trip(make: Make) -> None:
    a, b = make(A, B)
    attach(b, a)
    a.gossip_service.publish("children", "1")
    await b.hears(PeerFacts(peer=A, facts=(("children", "1"), ("version", __version__))))
    await b.until(lambda: any(isinstance(event, PeerRoundTrip) and event.peer == A for event in b.told))


async def test_a_node_whose_clock_was_set_back_is_accepted_without_a_stream(make: Make) -> None:
    a, b, c = make(A, B, C)
    earlier_run = Sealer(KEYRING, C, b"\xff" * 16)
    b.keys.opener.open(earlier_run.seal(B, b""))
    assert b.keys.opener.open(c.keys.sealer.seal(B, b"")) is Rejection.OLD_SESSION
    attach(b, a)
    attach(c, a)
    await b.hears(PeerFacts(peer=C, facts=(("version", __version__),)))
    assert isinstance(b.keys.opener.open(c.keys.sealer.seal(B, b"")), Opened)


# The entry


async def test_no_datagram_does_more_than_be_counted(make: Make) -> None:
    """Garbage, truncated, damaged, repeated, sealed with a wrong key, sealed but senseless: 2000 of them."""
    a, b = make(A, B)
    rng = random.Random(7)
    stranger = Sealer(Keyring(label="prod.1", keys=(new_key(),)), B, new_session())
    elsewhere = Sealer(Keyring(label="other.2", keys=KEYRING.keys), B, new_session())
    insider = Sealer(KEYRING, B, new_session())
    good = insider.seal(A, b"\x92\x01\x91\x92\x02\x05")
    makers: tuple[Callable[[], bytes], ...] = (
        lambda: rng.randbytes(rng.randrange(PACKET_BYTES_MAX + 200)),
        lambda: good[: rng.randrange(len(good))],
        lambda: good,
        lambda: flipped(good, rng),
        lambda: stranger.seal(A, rng.randbytes(50)),
        lambda: elsewhere.seal(A, rng.randbytes(50)),
        lambda: insider.seal(C, rng.randbytes(50)),
        lambda: insider.seal(A, rng.randbytes(rng.randrange(200))),
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as noise:
        for number in range(2000):
            noise.sendto(makers[number % len(makers)](), (LOOPBACK, a.gossip_service.port))
            if number % 50 == 0:
                a.gossip_service.endpoint.drain()
    a.gossip_service.endpoint.drain()
    figures = a.gossip_service.figures["rejected"]
    assert isinstance(figures, dict)
    assert {"malformed", "unknown key", "forged", "replayed", "not understood"} <= figures.keys()
    # One of the same session was believed, and what garbage decodes to by chance is a message like another.
    assert sum(figures.values()) >= 1900
    assert a.thinks(B) is Status.ALIVE
    a.gossip_service.stream_began(B)  # or the insider's session, which is newer, would count
    b.gossip_service.stream_ended(A)
    await b.hears(PeerAnsweredProbe(peer=A))


def flipped(packet: bytes, rng: random.Random) -> bytes:
    place = rng.randrange(len(packet))
    return packet[:place] + bytes([packet[place] ^ 1 << rng.randrange(8)]) + packet[place + 1 :]
