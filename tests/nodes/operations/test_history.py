# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl history`` and ``report`` after a power loss. The tests share a lab, and run in order."""

import json
import tarfile
from base64 import b64encode

import pytest

from harness.cluster import NODES, Cluster, clock, join_all
from synod.base.exits import ExitStatus
from tests.nodes.labs import OLD_RELEASE, needs

pytestmark = [pytest.mark.system, OLD_RELEASE, needs(in_order=True)]

DB = """[X-Synod]
Prefer=node1:10 node2:5
[Service]
Environment=KEY=hunter2 hunter2
ExecStart=/bin/sh -c 'echo hunter2; exec sleep infinity'
"""


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    join_all(cluster)
    cluster.install(db_service=DB)
    cluster.ok("node3", "systemctl", "start", "db")
    cluster.wait(lambda: events(cluster, "node3", "unit-started"), "the start is recorded")
    cluster.cut_power("node1")
    cluster.wait(lambda: len(events(cluster, "node3", "unit-started")) > 1, "a takeover", 60, poll=1)
    return cluster


def events(cluster: Cluster, node: str, kind: str = "") -> list[dict]:
    return [one for one in cluster.request(node, "history")["events"] if one["kind"].startswith(kind)]


def test_every_user_sees_the_takeover_and_its_cause(trio: Cluster) -> None:
    text = trio.ok("node3", "runuser", "-u", "nobody", "--", "synodctl", "history", "db", "--since=-1h")
    (lost,) = [line for line in trio.ok("node3", "synodctl", "history").splitlines() if "node-lost" in line]
    assert [line.split(maxsplit=2)[2] for line in text.splitlines()] == [
        "start db.service (cause: job of systemd; by node3)",
        "db.service has started on node1 (cause: request to start db.service; by node3)",
        f"db.service has ended with node1 (cause: loss of node1; lost since {lost.split()[0]})",
        "db.service moves from node1 to node2 (cause: loss of node1)",
        "db.service has started on node2 (cause: loss of node1)",
    ]


def test_a_report_names_the_missing_node_and_has_no_secret(trio: Cluster) -> None:
    token = trio.ok("node2", "synodctl", "token")
    done = trio.run("node3", "synodctl", "report", "/root/report.tar.gz")
    with tarfile.open(trio.path("node3", "/root/report.tar.gz")) as archive:
        files = {one.name.partition("/")[2]: archive.extractfile(one).read().decode() for one in archive}
    assert not [text for name, text in files.items() if name.endswith("errors.txt")]
    assert (done.returncode, done.stderr.count("is missing")) == (1, 1), done.stderr
    assert "node1 is missing" in files["summary.txt"]
    assert "node1 is fenced" in files["history.txt"]
    assert "Started db.service" in files["node2/journal.txt"]
    assert "Prefer=node1:10" in files["node2/units.txt"]
    assert json.loads(files["node2/status.json"])["node"] == "node2"
    for secret in ("hunter2", "PRIVATE KEY", token.split(".")[1]):
        assert not [name for name, text in files.items() if secret in text]
    assert "exists" in trio.run("node3", "synodctl", "report", "/root/report.tar.gz").stderr


def test_a_node_that_returns_after_a_compaction_has_the_events_of_its_absence(trio: Cluster) -> None:
    (fenced,) = events(trio, "node3", "node-fenced")
    for number in range(12):
        text = "[Unit]\n" + f"# {number:078}\n" * 600
        files = dict.fromkeys([f"filler{one}.target" for one in range(3)], b64encode(text.encode()).decode())
        assert trio.ask("node2", "set-files", files=files)[0] == 0
    returned = clock()
    trio.power_on()
    trio.settle()
    # Until then, node1 shows the state of its old log, in which all nodes are online.
    trio.wait(lambda: trio.status("node1")["is_current"], "node1 has caught up")
    assert (
        json.loads(trio.ok("node1", "synodctl", "cluster-log", "check", "--json"))["after"] > fenced["index"]
    )
    trio.wait(lambda: not trio.request("node1", "history")["warnings"], "node1 has copied", poll=1)
    assert events(trio, "node1", "node-fenced") == [fenced]
    assert fenced["time"] < returned


def test_all_nodes_name_the_user_of_a_request(trio: Cluster) -> None:
    trio.ok("node3", "synodctl", "drain", "node2", "--wait")
    last = "db.service has started on node1 (cause: drain of node2; by root@node3)"
    for node in NODES:
        trio.wait(lambda node=node: last in trio.ok(node, "synodctl", "history", "node1", "-n", "2"), last)
    trio.ok("node3", "synodctl", "undrain", "node2")


def test_a_stop_without_a_quorum_comes_with_a_warning(trio: Cluster) -> None:
    warning, starts = "The cluster had no quorum from", len(events(trio, "node3", "unit-started"))
    assert warning not in trio.run("node3", "synodctl", "history").stderr
    with trio.isolated(NODES):
        trio.wait(lambda: not trio.active("db.service"), "db stops")
        trio.wait(lambda: events(trio, "node3", "quorum-lost"), "the loss of the quorum is recorded", poll=1)
    trio.settle()
    trio.wait(lambda: len(events(trio, "node3", "unit-started")) > starts, "db returns", 60, poll=1)
    for verb in ("history", "critical-chain", "plot"):
        assert warning in trio.run("node3", "synodctl", verb, "db").stderr, events(trio, "node3")


def test_bad_input_and_old_data_are_named(trio: Cluster) -> None:
    trio.lab.write("node3", "/etc/synod/synod.conf", "[Agent]\nHistorySec=5s\n")
    trio.ok("node3", "systemctl", "restart", "synod.service")
    trio.settle()
    for argument, status, text in (
        ("--since=soon", ExitStatus.USAGE, "'soon' is not a time"),
        ("node9", ExitStatus.NO_SUCH_UNIT, "'node9' is neither a unit nor a node"),
        ("--until=-1min", ExitStatus.NO_SUCH_UNIT, "no longer kept"),
    ):
        done = trio.run("node3", "synodctl", "history", argument)
        assert (done.returncode, done.stdout, done.stderr.count("\n")) == (status, "", 1)
        assert text in done.stderr
    with trio.isolated(["node2"]):
        trio.wait(lambda: not trio.is_quorate("node2"), "node2 has no quorum")
        assert (
            "no quorum, so recent events may be missing" in trio.run("node2", "synodctl", "history").stderr
        )
    trio.ok("node3", "systemctl", "stop", "synod.service")
    assert "The report has only this node" in trio.run("node3", "synodctl", "report").stderr
