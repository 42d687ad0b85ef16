# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-ocf-promoted@.service with Debian's Stateful and pgsqlms. An example covers pgsql."""

from collections.abc import Iterator

import pytest

from harness import pgsqlms
from harness.cluster import NODES, Cluster, join_all
from tests.nodes.labs import needs

pytestmark = [
    pytest.mark.system,
    needs(image="pacemaker", daemons=("postgresql",)),
    needs(varying=("runtime_attributes",)),
]

BASE, ROLE = "synod-ocf@s.service", "synod-ocf-promoted@s.service"
DB, DB_ROLE = "synod-ocf@db.service", "synod-ocf-promoted@db.service"
MONITOR = "synod-monitor.service"
CLONE = "[X-Synod]\nInstances=all\n[X-OCF]\nPromotable=yes\nNotify=yes\nMonitorIntervalSec=2\n"
FILES = {
    f"{BASE}.d/r.conf": CLONE + "Agent=ocf:heartbeat:Recorded\nParameter=state=/run/state\n",
    f"{DB}.d/r.conf": pgsqlms.drop_in("17") + "MonitorIntervalSec=2\n",
}
RECORDED = """#!/bin/sh
name=$OCF_RESKEY_CRM_meta_notify_type-$OCF_RESKEY_CRM_meta_notify_operation
[ $1 = notify ] || name=$1
[ $1 = monitor ] || [ $1 = meta-data ] || echo $(date +%s%N) $name $(crm_node -n) >>/run/actions
if [ -e /run/fault-$1 ]; then . /run/fault-$1; fi
[ $1 = notify ] || $OCF_ROOT/resource.d/heartbeat/Stateful $1 || exit
[ $1 != start ] || crm_master -l reboot -v $(crm_node -n | tr -dc 0-9)0
"""
PREPARE = """set -e
install /dev/stdin /usr/lib/ocf/resource.d/heartbeat/Recorded
systemctl mask pacemaker corosync
systemctl kill -s KILL pacemaker corosync || true
"""


@pytest.fixture(scope="module")
def nodes(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.wait_sec = 60
    cluster.everywhere("sh", "-c", PREPARE, stdin=RECORDED)
    pgsqlms.prepare(cluster)
    join_all(cluster, is_fast=False)
    cluster.write_units(FILES)
    cluster.wait_reported([BASE, DB])
    return cluster


def shell(nodes: Cluster, node: str, script: str) -> str:
    return nodes.ok(node, "sh", "-c", script)


def promoted(nodes: Cluster) -> list[str]:
    return [node for node in nodes.on() if "master" in nodes.run(node, "cat", "/run/state").stdout]


def wait_promoted(nodes: Cluster, *candidates: str) -> None:
    def is_done() -> bool:
        return (found := promoted(nodes)) in ([one] for one in candidates) and nodes.active(ROLE) == found

    nodes.wait(is_done, f"one of {candidates} is promoted", poll=0.3)


def actions(nodes: Cluster) -> list[tuple[str, str]]:
    """Take the recorded actions in their order, each with the nodes that ran it in a row."""
    texts = (
        shell(nodes, node, "touch /run/actions; cat /run/actions; : >/run/actions") for node in nodes.on()
    )
    steps: list[tuple[str, list[str]]] = []
    for _, name, node in sorted(line.split() for text in texts for line in text.splitlines()):
        if not steps or steps[-1][0] != name:
            steps.append((name, []))
        steps[-1][1].append(node[-1])
    return [(name, "".join(sorted(numbers))) for name, numbers in steps]


@pytest.fixture
def started(nodes: Cluster) -> Iterator[None]:
    """Start the clone. node3 has the highest score, and the slowest start."""
    shell(nodes, "node3", "echo 'sleep 1' >/run/fault-start")
    nodes.ok("node1", "systemctl", "start", ROLE)
    assert promoted(nodes) == ["node3"]
    actions(nodes)
    yield
    nodes.repair()
    nodes.everywhere("sh", "-c", "rm -f /run/fault-*")
    nodes.stop(ROLE)
    nodes.stop(BASE)


@pytest.mark.usefixtures("started")
class TestStateful:
    def test_a_switchover_notifies_all_instances_in_order(self, nodes: Cluster) -> None:
        nodes.everywhere("systemctl", "restart", "synod.service")
        nodes.settle()
        nodes.ok("node1", "synodctl", "move", "--wait", ROLE, "node1")
        assert actions(nodes) == [
            ("pre-demote", "123"),
            ("demote", "3"),
            ("post-demote", "123"),
            ("pre-promote", "123"),
            ("promote", "1"),
            ("post-promote", "123"),
        ]
        nodes.ok("node2", "systemctl", "restart", BASE)
        assert actions(nodes) == [
            ("pre-stop", "123"),
            ("stop", "2"),
            ("post-stop", "13"),
            ("pre-start", "13"),
            ("start", "2"),
            ("post-start", "123"),
        ]

    def test_a_node_without_a_quorum_demotes_and_is_not_reset(self, nodes: Cluster) -> None:
        before = nodes.invocation("node3", BASE)
        with nodes.isolated(["node3"]):
            wait_promoted(nodes, "node2")
        names = [name for name, _ in actions(nodes)]
        assert names.index("demote") < names.index("promote")
        nodes.wait(lambda: "post-promote" in shell(nodes, "node3", "cat /run/actions"), "node3 is notified")
        assert nodes.invocation("node3", BASE) == before
        assert "post-demote" not in shell(nodes, "node1", "cat /run/actions")

    @pytest.mark.parametrize("fate", ["is masked", "hangs"])
    def test_the_roles_change_without_the_monitor(self, nodes: Cluster, fate: str) -> None:
        def runs() -> list[str]:
            return [nodes.invocation(node, BASE) for node in NODES]

        before, restore = runs(), "unmask" if fate == "is masked" else "thaw"
        nodes.everywhere("systemctl", *(("mask", "--now") if fate == "is masked" else ("freeze",)), MONITOR)
        try:
            with nodes.isolated(["node3"]):
                wait_promoted(nodes, "node2")
            nodes.ok("node1", "synodctl", "move", "--wait", ROLE, "node1")
        finally:
            nodes.everywhere("sh", "-c", f"systemctl {restore} {MONITOR}; systemctl start {MONITOR}")
        changes = [one for one in actions(nodes) if "-" not in one[0]]
        assert changes[:2] == [("demote", "3"), ("promote", "2")]
        assert (changes[-1], promoted(nodes), runs()) == (("promote", "1"), ["node1"], before)

    def test_a_failed_promotion_goes_to_another_node(self, nodes: Cluster) -> None:
        shell(nodes, "node3", "echo 'exit 1' >/run/fault-start")  # else it is recovered, and promoted again
        shell(nodes, "node2", "echo 'exit 0' >/run/fault-promote")
        nodes.ok("node3", "systemctl", "kill", "-s", "KILL", BASE)
        wait_promoted(nodes, "node1")
        assert "monitor after promote exited with 0" in nodes.journal("node2", "-u", ROLE)

    def test_an_instance_that_stays_promoted_blocks_the_role(self, nodes: Cluster) -> None:
        shell(nodes, "node3", "echo 'exit 0' >/run/fault-demote")
        nodes.ok("node1", "synodctl", "move", ROLE, "node1")
        nodes.wait(lambda: "cannot be stopped" in str(nodes.status()["alarms"]), "node3 raises an alarm")
        assert promoted(nodes) == ["node3"]
        assert "may still be promoted" in nodes.journal("node3", "-u", ROLE)
        shell(nodes, "node3", "rm /run/state")
        wait_promoted(nodes, "node1")

    def test_a_crashed_primary_and_a_second_one_are_recovered(self, nodes: Cluster) -> None:
        shell(nodes, "node1", "echo master >/run/state")
        wait_promoted(nodes, "node3")
        shell(nodes, "node3", "rm /run/state")
        wait_promoted(nodes, *NODES)


def test_pgsqlms(nodes: Cluster) -> None:
    def sql(node: str, text: str) -> str:
        return pgsqlms.query(nodes, node, text)

    def wait_for_standby(node: str) -> None:
        def score() -> str:
            rows = nodes.request("node3", "list-nodes")
            return next(row["attributes"].get("master-db") for row in rows if row["name"] == node)

        nodes.wait(lambda: score() == pgsqlms.STANDBY_SCORE, f"{node} is a good standby", poll=0.5)

    nodes.ok("node3", "synodctl", "start", "--wait", DB_ROLE)
    assert sql("node1", "CREATE TABLE t AS SELECT 7 AS n") == "SELECT 1"
    wait_for_standby("node2")
    nodes.ok("node3", "synodctl", "move", "--wait", DB_ROLE, "node2")
    assert "shutdown checkpoint" in nodes.journal("node2", "-u", DB), "it has recognized the switchover"
    wait_for_standby("node1")
    assert (sql("node1", "TABLE t"), sql("node1", "INSERT INTO t VALUES (8)")) == ("7", "")
    before = nodes.invocation("node2", DB_ROLE)
    shell(nodes, "node2", f"kill -9 $(head -1 {pgsqlms.parameters('17')['datadir']}/postmaster.pid)")
    nodes.wait(lambda: nodes.invocation("node2", DB_ROLE) != before and nodes.active(DB_ROLE), "a recovery")
    assert sql("node2", "UPDATE t SET n = 9") == "UPDATE 1", "the crashed primary is promoted again"
    assert "This is a master recovery" in nodes.journal("node2", "-u", DB)
    nodes.wait(lambda: sql("node1", "TABLE t") == "9", "the standby follows", poll=0.5)
    wait_for_standby("node1")
    nodes.cut_power("node2")
    nodes.wait(lambda: sql("node1", "INSERT INTO t VALUES (8)"), "node1 takes writes", poll=0.5)
    nodes.power_on()
    nodes.wait(lambda: nodes.property("node2", DB, "ActiveState") == "failed", "the old primary stays down")
    assert "has probably crashed" in nodes.journal("node2", "-u", DB)
    assert not sql("node2", "SELECT 1")
