# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a node may change its address, and who gets an answer to an inquiry."""

from dataclasses import replace

import pytest

from synod.agent.member.discovery import address_obstacle
from synod.agent.member.inquiry import Inquiries, Party, Report
from synod.net.tls import ALPN_INQUIRY
from tests.net.conftest import FOREIGN, LOOPBACK, QUICK, Node, new_identity

REPORT = Report(generation=7, is_quorate=False)


@pytest.mark.parametrize(
    ("voters", "answering", "may_change"),
    [
        ("a", "", True), ("b", "", False), ("b", "b", True), ("ab", "", False), ("ab", "b", True),
        ("abc", "bs", False), ("abc", "bc", True), ("bcd", "b", False), ("bcd", "bc", True),
        ("abcde", "bc", False), ("abcde", "bcd", True),
    ],
)  # fmt: skip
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
