# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a node may change its address, how others find it, and who gets an answer to an inquiry."""

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

import pytest

from synod.agent.member.discovery import HINTS_MAX, Discovery, address_obstacle
from synod.agent.member.inquiry import Inquiries, Party, Report
from synod.agent.member.link_monitor import LinkMonitor
from synod.agent.member.membership import Member, Membership
from synod.agent.member.streams import Streams
from synod.engine.cluster.suspicion import ADDRESS
from synod.engine.node import Node as Engine
from synod.engine.protocol.effects import SetStreams
from synod.engine.protocol.events import PeerFacts
from synod.log.raft.machine import Raft
from synod.loop.clock import SystemEntropy, now
from synod.net.authority import fingerprint
from synod.net.keys import TlsIdentity
from synod.net.tls import ALPN_INQUIRY
from tests.net.conftest import FOREIGN, LOOPBACK, QUICK, Node, new_identity

REPORT = Report(generation=7, is_quorate=False)


@pytest.mark.parametrize(
    ("voters", "answering", "may_change"),
    [
        ("a", "", True),
        ("b", "", False),
        ("b", "b", True),
        ("ab", "", False),
        ("ab", "b", True),
        ("abc", "bs", False),
        ("abc", "bc", True),
        ("bcd", "b", False),
        ("bcd", "bc", True),
        ("abcde", "bc", False),
        ("abcde", "bcd", True),
    ],
)
def test_an_original_must_have_no_majority_left(voters: str, answering: str, *, may_change: bool) -> None:
    assert (not address_obstacle("a", b"own", list(voters), dict.fromkeys(answering, REPORT))) == may_change


@pytest.mark.parametrize(("process", "may_change"), [(b"own", True), (b"other", False)])
def test_any_member_that_hears_the_original_prevents_the_change(process: bytes, *, may_change: bool) -> None:
    reports = {"s": Report(generation=0, is_quorate=True, connected_process=process)}
    assert (not address_obstacle("a", b"own", ["a"], reports)) == may_change


async def test_only_a_certificate_of_the_cluster_gets_a_report() -> None:
    heard = []

    def note(party: Party, report: Report) -> None:
        heard.append((party.node, report))

    identity = new_identity("a")
    pool = Node(identity, QUICK, {}).pool
    pool.server.handlers[ALPN_INQUIRY] = Inquiries(identity, lambda _: REPORT, note).serve
    pool.start(LOOPBACK, 0)
    stranger = replace(new_identity("x", FOREIGN), authority_pem=identity.authority_pem)
    try:
        for client in (stranger, new_identity("b")):
            await Inquiries(client, lambda _: REPORT, note).ask(LOOPBACK, pool.server.port)
    finally:
        await pool.stop()
    assert heard == [("b", REPORT), ("a", REPORT)]


@dataclass
class Owner:
    membership: Membership
    node: Engine


@contextlib.asynccontextmanager
async def discovering(
    others: list[TlsIdentity], port: int
) -> AsyncIterator[tuple[Discovery, Streams, Engine]]:
    """Run node 'a', which has recorded an outdated address for each other member."""
    members = tuple(
        Member(name=one.node, address="127.0.0.9", port=port, fingerprint=fingerprint(one.certificate_pem))
        for one in others
    )
    own = Membership(
        cluster="prod", cluster_id="1", node="a", address=LOOPBACK, port=1, is_founder=False, members=members
    )
    log, identity = Raft(name="a", entropy=SystemEntropy()), new_identity("a")
    engine = Engine(name="a", boot="1", agent=1, log_core=log, is_booting=False, gates={}, up_files=())
    streams = Streams(identity, members, None, lambda _: None, lambda: False)
    link = LinkMonitor(LOOPBACK, lambda _: None)
    streams.start(LOOPBACK, 0)
    try:
        yield Discovery(Owner(own, engine), identity, streams, link, "", pytest.fail), streams, engine
    finally:
        await streams.stop()


def moved(identity: TlsIdentity) -> Inquiries:
    report = replace(REPORT, address=LOOPBACK, address_serial=1)
    return Inquiries(identity, lambda _: report, lambda *_: None)


@pytest.mark.parametrize(
    ("fact", "is_member", "is_found"),
    [(f"127.0.0.8 {LOOPBACK}", True, True), (LOOPBACK, False, False), ("", True, False)],
)
async def test_a_gossiped_address_is_used_only_if_the_member_answers_there(
    fact: str, *, is_member: bool, is_found: bool
) -> None:
    identity = new_identity("b")
    pool = Node(identity, QUICK, {}).pool
    pool.server.handlers[ALPN_INQUIRY] = moved(identity).serve
    pool.start(LOOPBACK, 0)
    member = identity if is_member else new_identity("b")
    try:
        async with discovering([member], pool.server.port) as (discovery, streams, engine):
            engine.step(PeerFacts(peer="b", facts=((ADDRESS, fact),)), now())
            assert ("b" in await discovery.survey()) == is_found
            assert streams.pool.hosts_of("b") == (LOOPBACK if is_found else "127.0.0.9",)
    finally:
        await pool.stop()


async def test_a_report_has_only_the_hints_of_the_mesh_and_the_newest_others() -> None:
    names = [f"n{number}" for number in range(HINTS_MAX + 2)]
    others = [new_identity(name) for name in names]
    async with discovering(others, 1) as (discovery, streams, _):
        streams.set_wanted(SetStreams(mesh=("n0",)))
        for identity in others:
            assert await moved(identity).ask(LOOPBACK, streams.pool.server.port)
        assert [hint.node for hint in discovery.report.hints] == ["n0", *names[3:]]
