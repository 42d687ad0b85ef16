# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each release has stored opens whole, and says what that release has reported."""

import asyncio
import datetime
import socket
from dataclasses import replace

import pytest

from synod.agent.history.store import Query, Store
from synod.agent.member.membership import Member, MembershipFiles
from synod.agent.recovery.backup import decode_backup
from synod.agent.recovery.stored_versions import require_known
from synod.host import unit_files
from synod.log.wal import inspect, times
from synod.log.wal.wal import Wal
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import digest
from synod.net.authority import NODE_DAYS, cluster_of, fingerprint, matches_key, validity
from synod.net.keychain import PRIVATE, load_ring
from synod.net.keys import load_authority, load_identity
from tests.agent.member.test_certificate import Agent, deliver, exchange, until
from tests.net.conftest import LOOPBACK
from tests.stored.archives import COMMITS, NODES, PRERELEASE, unpack

CASES = [(commit, stage) for commit in COMMITS for stage in ("log", "snapshot")]
LATER = [case for case in CASES if case[0] != PRERELEASE]
"""The prerelease had no history, no backups and no distributed files."""
READ_FILES = {
    *("membership.json", "log/wal", "log/wal.snapshot", "log/wal.times", "history/events.db"),
    *("tls/authority.key", "tls/authority.pem", "tls/gossip.key", "tls/node.pem"),
    *("files-installed.json", "files-undo.lock"),
}
every_release = pytest.mark.parametrize("stored", CASES, indirect=True, ids="-".join)
later_releases = pytest.mark.parametrize("stored", LATER, indirect=True, ids="-".join)


@pytest.fixture
def stored(request, tmp_path):
    return unpack(*request.param, tmp_path)


def test_the_releases_so_far_have_data():
    assert {PRERELEASE, "7dd7443c", "784dc62c"} <= set(COMMITS)


@every_release
def test_these_tests_know_every_file(stored):
    for state in (stored.paths(node).state for node in NODES):
        assert {str(path.relative_to(state)) for path in state.rglob("*") if path.is_file()} <= READ_FILES


@every_release
def test_the_log_opens_as_for_an_agent_and_nothing_is_rewritten(stored, request):
    before, status = stored.digests(), stored.reported("status")
    for node in NODES:
        paths = stored.paths(node)
        require_known(paths)
        wal, recovered = Wal.open(paths.log / "wal", stored.membership(node).log_identity)
        wal.close()
        summary = inspect.check(paths.log / "wal")
        assert (recovered.torn_bytes, summary.last.index) == (0, status["applied_index"])
        assert (summary.snapshot is not None) == ("snapshot" in request.node.name)
        assert times.moment_of(paths.log / "wal", summary.last.index) is not None
    assert stored.digests() == before


@every_release
def test_the_members_are_those_reported(stored):
    status = stored.reported("status")
    listed = [(one["name"], one["address"], one["port"]) for one in status["nodes"]]
    for node in NODES:
        found = stored.membership(node)
        assert (found.cluster, found.cluster_id, found.node) == ("stored", status["cluster_id"], node)
        assert [(one.name, one.address, one.port) for one in found.members] == listed
        assert [one.role for one in found.members] == ["automatic", "automatic", "voter", "satellite"]
        assert found.members == tuple(map(Member.of, stored.state(node).nodes.values()))
        MembershipFiles(stored.paths(node)).save(found)
        assert stored.membership(node) == found


@every_release
def test_the_state_is_that_reported(stored):
    status, state = stored.reported("status"), stored.state("node1")
    assert (state.applied, state.properties["Strategy"]) == (status["applied_index"], "balanced")
    for one in status["nodes"]:
        row = state.nodes[one["name"]]
        assert row.attributes == one["attributes"]
        assert ("drained" if row.is_drained else row.state) == one["state"]
    for one in status["units"]:
        assert (state.rows[one["unit"]].desired or "stopped") == one["desired"]
    for path in (stored.directory / "reported").glob("show-*.json"):
        shown = stored.reported(path.stem)
        row = state.rows[shown["unit"]]
        assert (row.revision, dict(row.reports)) == (shown["revision"], shown["reports"])
        assert [(one.node, one.epoch) for one in row.grants.values()] == [
            (one["node"], one["epoch"]) for one in shown["grants"]
        ]
        assert {node: one.count for node, one in row.fail_counts.items()} == shown["failures"]
        assert (row.failure is None) == (shown["failure"] is None)
        assert {digest(row.spec)} == set(shown["reports"].values())


@every_release
def test_all_nodes_have_the_same_state_and_a_new_snapshot_keeps_it(stored):
    (data,) = {encode_state(stored.state(node)) for node in NODES}
    assert encode_state(decode_state(data)) == data


@every_release
def test_the_keys_are_the_cluster_s(stored):
    rings = set()
    for node in NODES:
        keys = stored.paths(node).keys
        identity, authority = load_identity(keys), load_authority(keys)
        assert identity.node == node
        assert cluster_of(identity.authority_pem).id == stored.reported("status")["cluster_id"]
        assert (authority is None) == (node == "node4")
        assert authority is None or matches_key(identity.authority_pem, authority.key_pem)
        rings.add(load_ring(keys))
    (ring,) = rings
    assert ring.generation != PRIVATE


def local(stored, node):
    """Return a node as the other one of the pair lists it, with a port of this machine."""
    listed = stored.membership("node1" if node == "node4" else "node4").members
    with socket.create_server((LOOPBACK, 0)) as free:
        return replace(listed[NODES.index(node)], address=LOOPBACK, port=free.getsockname()[1])


@every_release
async def test_a_voter_and_a_satellite_connect_before_and_after_renewals(stored):
    voter, satellite = local(stored, "node1"), local(stored, "node4")
    begin, _ = validity(load_identity(stored.paths("node4").keys).certificate_pem)
    for renewals in range(1, 4):
        a = Agent(stored.paths("node1").keys, voter, satellite)
        b = Agent(stored.paths("node4").keys, satellite, voter)
        try:
            await until(lambda: a.streams.connected and b.streams.connected)  # noqa: B023
            await deliver(a, b)
            before = a.saved, b.saved
            a.now = b.now = begin + datetime.timedelta(days=renewals * NODE_DAYS)
            await a.renewal.check()
            await exchange(a, b)
            for old, new in zip(before, (a.saved, b.saved), strict=True):
                assert old.certificate_pem != new.certificate_pem
                assert fingerprint(old.certificate_pem) == fingerprint(new.certificate_pem)
        finally:
            await asyncio.gather(a.streams.stop(), b.streams.stop())


@later_releases
def test_the_history_is_that_reported(stored):
    events = [(one["time"], one["kind"], one["text"]) for one in stored.reported("history")["events"]]
    found = Store(stored.paths("node1").history).find(Query(lines=1000)).records
    assert any("r7" in text for _, _, text in events)
    assert {event[1:] for event in events} <= {(one.kind, one.text) for one in found}


@later_releases
def test_the_distributed_file_is_kept(stored):
    assert b"77777" in stored.state("node3").files.contents["spread.service"]
    for node in NODES:
        assert set(unit_files.read_installed(stored.paths(node))) <= {"spread.service"}


@later_releases
def test_the_backup_has_the_state(stored):
    backup, saved = decode_backup((stored.directory / "node1/root/cluster.backup").read_bytes())
    state = stored.state("node1")
    assert backup.authority_pem == load_identity(stored.paths("node1").keys).authority_pem
    assert (saved.properties, saved.files.contents) == (state.properties, state.files.contents)
    assert (saved.nodes["node2"].attributes, saved.nodes["node3"].is_drained) == ({"rack": "r7"}, True)
    assert {unit: row.desired for unit, row in saved.rows.items()} == {
        unit: row.desired for unit, row in state.rows.items()
    }
