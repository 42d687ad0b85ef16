# SPDX-License-Identifier: LGPL-2.1-or-later
"""Members renew their certificates over real streams, and none can replace the certificate of another."""

import asyncio
import datetime
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member.certificate import CertificateRenewal
from synod.agent.member.membership import Member
from synod.agent.member.streams import CERTIFICATE_KIND, RENEWAL_KIND, Streams
from synod.base.ids import NodeName
from synod.engine.protocol.effects import SetStreams
from synod.engine.protocol.events import Event, PeerConnected, PeerLost
from synod.model.commands import RequestedRole
from synod.net.authority import NODE_DAYS, fingerprint, renew, renewal_due
from synod.net.keys import TlsIdentity, load_identity, save_authority_key, save_identity
from tests.net.conftest import AUTHORITY, FOREIGN, LOOPBACK, WAIT_SEC, new_identity

A, B = NodeName("a"), NodeName("b")
NOW = datetime.datetime.now(datetime.UTC)
EXPIRED = NOW + datetime.timedelta(days=NODE_DAYS + 100)
PROBE_KIND = 255


class Agent:
    """The streams and the renewal of a member whose clock the test sets."""

    def __init__(self, directory: Path, me: Member, peer: Member, *others: Member) -> None:
        self.directory, self.name, self.now = directory, me.name, NOW
        self.events: list[Event] = []
        identity = load_identity(directory)
        self.streams = Streams(identity, (peer, *others), None, self.events.append, lambda: False)
        self.renewal = CertificateRenewal(directory, identity, self.streams, self.clock)
        self.probes: list[bytes] = []
        self.streams.receive_frames(PROBE_KIND, lambda _, data: self.probes.append(data))
        self.streams.start(LOOPBACK, me.port)
        self.streams.set_wanted(SetStreams(mesh=None))

    def clock(self) -> datetime.datetime:
        return self.now

    @property
    def saved(self) -> TlsIdentity:
        return load_identity(self.directory)


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(WAIT_SEC):
        while not condition():  # noqa: ASYNC110 (the streams signal nothing that a test could wait for)
            await asyncio.sleep(0.005)


async def deliver(sender: Agent, receiver: Agent) -> None:
    """Wait until everything that was sent so far has arrived."""
    receiver.probes.clear()
    sender.streams.send_frame(receiver.name, PROBE_KIND, b"")
    await until(lambda: receiver.probes)


async def exchange(a: Agent, b: Agent) -> None:
    await b.renewal.check()
    await deliver(b, a)
    await deliver(a, b)
    await b.renewal.check()


def member(name: NodeName, directory: Path) -> Member:
    identity = new_identity(name)
    save_identity(directory / name, identity)
    with socket.create_server((LOOPBACK, 0)) as free:
        port = free.getsockname()[1]
    return Member(name=name, address=LOOPBACK, port=port, fingerprint=fingerprint(identity.certificate_pem))


@pytest.fixture
async def pair(tmp_path: Path) -> AsyncIterator[tuple[Agent, Agent]]:
    """Two connected members, of which only a has the authority's key."""
    first, second = member(A, tmp_path), member(B, tmp_path)
    save_authority_key(tmp_path / A, AUTHORITY)
    a, b = Agent(tmp_path / A, first, second), Agent(tmp_path / B, second, first)
    await until(lambda: a.events and b.events)
    yield a, b
    await asyncio.gather(a.streams.stop(), b.streams.stop())


@pytest.mark.parametrize("days", [NODE_DAYS * 3 // 4, NODE_DAYS + 100, 30 * 365, -50 * 365])
async def test_both_renew_and_the_stream_stays(pair: tuple[Agent, Agent], days: int) -> None:
    """The times are in the last third, after the expiry, after the authority's, and before the issue."""
    a, b = pair
    a.now = b.now = now = NOW + datetime.timedelta(days=days)
    await a.renewal.check()
    await exchange(a, b)
    for agent in pair:
        assert not renewal_due(agent.saved.certificate_pem, now)
        assert agent.renewal.expiry > now
        assert agent.renewal.warning == ""
        assert [type(event) for event in agent.events] == [PeerConnected]


async def test_nothing_is_renewed_early(pair: tuple[Agent, Agent]) -> None:
    a, b = pair
    before = a.saved, b.saved
    await a.renewal.check()
    await exchange(a, b)
    assert (a.saved, b.saved) == before


async def test_a_peer_that_missed_the_renewal_accepts_the_new_certificate(tmp_path: Path) -> None:
    first, second = member(A, tmp_path), member(B, tmp_path)
    save_authority_key(tmp_path / A, AUTHORITY)
    a = Agent(tmp_path / A, first, second)
    a.now = EXPIRED
    await a.renewal.check()
    b = Agent(tmp_path / B, second, first)
    await until(lambda: a.events and b.events)
    assert not renewal_due(a.saved.certificate_pem, EXPIRED)
    assert not any(isinstance(event, PeerLost) for event in b.events)
    await asyncio.gather(a.streams.stop(), b.streams.stop())


async def test_a_failed_write_keeps_the_old_certificate_and_is_repeated(pair: tuple[Agent, Agent]) -> None:
    a, _ = pair
    a.now, before = EXPIRED, a.saved
    (a.directory / "node.pem.new").mkdir()
    await a.renewal.check()
    assert a.saved == before
    assert "could not be renewed yet: cannot write" in a.renewal.warning
    (a.directory / "node.pem.new").rmdir()
    await a.renewal.check()
    assert not renewal_due(a.saved.certificate_pem, EXPIRED)
    assert a.renewal.warning == ""


async def test_an_issuer_whose_clock_disagrees_is_reported(pair: tuple[Agent, Agent]) -> None:
    a, b = pair
    b.now, before = EXPIRED, b.saved
    await exchange(a, b)
    await exchange(a, b)
    assert b.saved == before
    assert b.renewal.warning.endswith("and that the clocks agree")


async def test_a_member_gets_only_its_own_certificate_renewed(pair: tuple[Agent, Agent]) -> None:
    a, b = pair
    replies: list[bytes] = []
    b.streams.receive_frames(CERTIFICATE_KIND, lambda _, data: replies.append(data))
    others = (a.saved, new_identity("b"), new_identity("b", FOREIGN))
    for data in (*(other.certificate_pem for other in others), b"text", b.saved.certificate_pem):
        b.streams.send_frame(A, RENEWAL_KIND, data)
    await deliver(b, a)
    await deliver(a, b)
    assert list(map(fingerprint, replies)) == [fingerprint(b.saved.certificate_pem)]


async def test_a_member_takes_only_a_certificate_for_its_own_name_and_key(pair: tuple[Agent, Agent]) -> None:
    a, b = pair
    b.now, before = EXPIRED, b.saved
    a.streams.receive_frames(RENEWAL_KIND, lambda *_: None)
    await b.renewal.check()
    for data in (
        renew(AUTHORITY, a.saved.certificate_pem, EXPIRED),
        new_identity("b", now=EXPIRED).certificate_pem,
        renew(FOREIGN, before.certificate_pem, EXPIRED),
        b"text",
    ):
        a.streams.send_frame(B, CERTIFICATE_KIND, data)
    await exchange(a, b)
    assert b.saved == before


@pytest.mark.parametrize("is_member", [True, False])
async def test_a_witness_forwards_the_renewal_of_a_member(tmp_path: Path, is_member: bool) -> None:
    """The node b has a stream only to the witness."""
    first, second = member(A, tmp_path), replace(member(B, tmp_path), role=RequestedRole.SATELLITE)
    third = replace(member(NodeName("w"), tmp_path), role=RequestedRole.WITNESS)
    save_authority_key(tmp_path / A, AUTHORITY)
    a = Agent(tmp_path / A, first, third, *([replace(second, port=1)] if is_member else []))
    b, witness = Agent(tmp_path / B, second, third), Agent(tmp_path / "w", third, first, second)
    await until(lambda: a.events and b.events and witness.streams.connected == (A, B))
    a.now = b.now = EXPIRED
    await b.renewal.check()
    for sender, receiver in ((b, witness), (witness, a), (a, witness), (witness, b)):
        await deliver(sender, receiver)
    await b.renewal.check()
    assert renewal_due(b.saved.certificate_pem, EXPIRED) is not is_member
    await asyncio.gather(a.streams.stop(), b.streams.stop(), witness.streams.stop())
