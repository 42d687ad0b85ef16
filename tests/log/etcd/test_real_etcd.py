# SPDX-License-Identifier: LGPL-2.1-or-later
"""Nodes on a real etcd whose members are killed and restarted, under the checker of the fuzz runs."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from synod.log.etcd.election import PROMISE_LEVEL
from synod.log.etcd.keys import Keys
from synod.log.etcd.requests import COMPACTION, TXN, compaction, read, txn
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import ReadIndexRequest, SetLevel, TransferLeadership
from tests.log.etcd.checks import SafetyChecker
from tests.log.etcd.members import Member, until
from tests.log.etcd.servers import Servers, running

pytestmark = pytest.mark.real_clock

KEYS = Keys("/synod/test")


@contextlib.asynccontextmanager
async def members(servers: Servers, names: str = "abc") -> AsyncIterator[list[Member]]:
    """Have nodes that know a leader for the time of a block; at its end all have come to the same state."""
    checker = SafetyChecker()
    found = [Member(f"node-{name}", servers, checker) for name in names]
    try:
        for member in found:
            member.compact()
        await agreed(found)
        yield found
        await agreed(found)
        await delivered(found, [member.propose() for member in found])
        assert len({(member.applied, member.state) for member in found}) == 1
    finally:
        for member in found:
            await member.stop()


async def agreed(found: list[Member]) -> None:
    await until(
        lambda: (
            len({member.log.leader for member in found} - {None}) == 1
            and all(member.log.leader and member.log.quorate for member in found)
        ),
        "one leader",
    )


def leader(found: list[Member]) -> Member:
    return next(member for member in found if member.log.leader == member.name)


async def delivered(nodes: list[Member], reqs: list[ReqId]) -> None:
    await until(lambda: all(set(reqs) <= set(node.committed) for node in nodes), "all entries everywhere")


async def test_they_agree_and_keep_on_through_the_death_of_each_member(guarded: Servers) -> None:
    async with members(guarded) as nodes:
        for number in range(3):
            reqs = [node.propose() for node in nodes for _ in range(50)]
            guarded.kill(number)
            reqs += [node.propose() for node in nodes for _ in range(50)]
            await delivered(nodes, reqs)
            guarded.start(number)
            guarded.wait()


async def test_a_late_node_begins_with_the_snapshot_whoever_forgot_the_history(etcd: Servers) -> None:
    async with members(etcd, "ab") as nodes:
        for count in (1, 2):
            for _ in range(40):  # each is a batch of its own
                await delivered(nodes, [nodes[0].propose()])
            leader(nodes).compact()
            await until(lambda: snapshots(etcd) == count, "a snapshot")  # noqa: B023
        kept = etcd.ask(TXN, txn(read(KEYS.entries, KEYS.successor)))["responses"][0]["response_range"][
            "count"
        ]
        assert int(kept) < 80
        revision = int(etcd.ask(TXN, txn(read(KEYS.anchor)))["header"]["revision"])
        assert "error" not in etcd.ask(COMPACTION, compaction(revision))
        late = Member("node-late", etcd, nodes[0].checker)
        late.compact()
        await until(lambda: late.applied == nodes[0].applied, "the late node has caught up")
        assert late.state == nodes[0].state
        assert late.checker.installs == 1
        await late.stop()


def snapshots(etcd: Servers) -> int:
    """Return how many have been written."""
    found = etcd.ask(TXN, txn(read(KEYS.anchor)))["responses"][0]["response_range"].get("kvs")
    return int(found[0]["version"]) if found else 0


async def test_who_leads_may_hand_over_or_vanish(etcd: Servers) -> None:
    async with members(etcd, "abc") as nodes:
        old = leader(nodes)
        successor = next(node for node in nodes if node is not old)
        old.feed(TransferLeadership(to=successor.name))
        await until(lambda: successor.log.leader == successor.name, "the successor leads")
        term = successor.log.term
        nodes.remove(successor)
        await successor.stop()
        await until(lambda: nodes[0].log.leader not in (None, successor.name), "somebody else leads")
        assert nodes[0].log.term > term
        successor.checker.forget(successor.name)
        nodes[0].feed(ReadIndexRequest(token=1))
        await until(lambda: nodes[0].checker.reads, "a read")


async def test_all_of_etcd_may_be_away_for_a_while(tmp_path: Path) -> None:
    with running(tmp_path, 1) as servers:
        async with members(servers, "ab") as nodes:
            await delivered(nodes, [nodes[0].propose()])
            servers.kill(0)
            await until(lambda: not any(node.log.quorate for node in nodes), "no quorum")
            req = nodes[0].propose()
            servers.start(0)
            servers.wait()
            await delivered(nodes, [req])


async def test_a_full_etcd_is_leaderless_until_its_alarm_is_disarmed(tmp_path: Path) -> None:
    alarm = {"alarm": "NOSPACE", "memberID": "1"}
    with running(tmp_path, 1) as etcd:
        async with members(etcd) as nodes:
            for node in nodes:
                node.feed(SetLevel(level=PROMISE_LEVEL))
            nodes.remove(first := leader(nodes))
            etcd.ask("maintenance/alarm", {"action": "ACTIVATE", **alarm})
            await first.stop()
            await until(lambda: all(node.log.is_leaderless for node in nodes), "any node may confirm")
            etcd.ask("maintenance/alarm", {"action": "DEACTIVATE", **alarm})
            await agreed(nodes)
            assert not any(node.log.is_leaderless for node in nodes)
