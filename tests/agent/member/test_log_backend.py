# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local copy of a log in etcd, which an agent keeps across restarts. These tests run without etcd."""

import logging
from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member.log_backend import Log, open_log
from synod.agent.member.membership import Membership, MembershipFiles
from synod.base.ids import Index, NodeName, Term
from synod.config.schema import ETCD
from synod.config.settings import load_settings
from synod.host.paths import Paths
from synod.log.protocol.effects import Committed, Effect, Persist
from synod.log.protocol.entries import Entry, ReqId
from synod.log.protocol.events import Tick
from synod.log.wal.wal import FILE
from synod.loop.clock import now

ENTRY = Entry(
    index=Index(1), term=Term(3), payload=b"a decision", req=ReqId(client=NodeName("b"), boot="1", seq=1)
)
MEMBERSHIP = Membership(
    cluster="demo",
    cluster_id="1234",
    node=NodeName("a"),
    address="",
    port=1,
    is_founder=False,
    members=(),
    log=ETCD,
    moves=1,
)


def started(root: Path, membership: Membership = MEMBERSHIP) -> Log:
    settings = replace(load_settings(root).settings, log=ETCD, endpoints="http://127.0.0.1:1")
    files = MembershipFiles(Paths(root=root))
    return open_log(settings, files, membership, lambda _: None, is_new=False)


async def told(root: Path, membership: Membership = MEMBERSHIP) -> list[Effect]:
    """Start an agent's log; return what it tells the host before etcd has answered."""
    log = started(root, membership)
    effects = [effect for effect in log.core.step(Tick(), now()) if isinstance(effect, Committed)]
    await log.close()
    return effects


@pytest.fixture
async def root(tmp_path: Path) -> Path:
    """Return the root of a machine that has read one entry."""
    assert await told(tmp_path) == []
    log = started(tmp_path)
    log.perform(Persist(seq=1, hard_state=None, truncate_from=None, entries=(ENTRY,)))
    await log.close()
    return tmp_path


async def test_it_is_there_after_a_restart(root: Path, caplog: pytest.LogCaptureFixture) -> None:
    (entry,) = await told(root)
    assert isinstance(entry, Committed)
    assert entry.payload == ENTRY.payload
    assert caplog.records == []


@pytest.mark.parametrize("membership", [replace(MEMBERSHIP, moves=3), replace(MEMBERSHIP, cluster_id="5")])
async def test_that_of_another_log_is_none(
    root: Path, membership: Membership, caplog: pytest.LogCaptureFixture
) -> None:
    assert await told(root, membership) == []
    (record,) = caplog.records
    assert record.getMessage().startswith("Discarding the local cache of the etcd log: '")
    assert record.getMessage().endswith(f"of '{membership.cluster_id}/{membership.moves}'")
    assert await told(root, membership) == []
    assert len(caplog.records) == 1


async def test_a_damaged_one_is_none_and_said_in_one_line(
    root: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = MembershipFiles(Paths(root=root)).record / FILE
    data = bytearray(path.read_bytes())
    data[-3] ^= 1
    path.write_bytes(data)
    assert await told(root) == []
    (record,) = caplog.records
    assert "is damaged at offset" in record.getMessage()
    assert "leave" not in record.getMessage()  # nothing is lost


async def test_a_disk_that_takes_nothing_stops_nobody(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    record = MembershipFiles(Paths(root=tmp_path)).record
    record.parent.mkdir(parents=True)
    record.parent.joinpath(record.name).write_text("in the way")
    assert await told(tmp_path) == []
    assert [record.levelno for record in caplog.records] == [logging.WARNING] * 2
    assert caplog.records[1].getMessage().startswith("Cannot create the local cache of the etcd log, ")
