# SPDX-License-Identifier: LGPL-2.1-or-later
"""backup, restore and recover, from a mistake to the loss of all nodes. The tests build on each other."""

import pytest

from harness.cluster import NODES, Cluster
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(nodes=4, in_order=True)]

UNIT = "[X-Synod]\nPrefer=node2:100\n[Service]\nExecStart=/bin/sleep infinity\n"
UNITS = {"store.service": UNIT, "idle.service": UNIT}
SPARE = "node4"
BACKUP = "/root/backup"


def join(cluster: Cluster, node: str, member: str, *options: str) -> None:
    token = cluster.ok(member, "synodctl", "token")
    cluster.ok(node, "synodctl", "join", member, "--token", token, *options)


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    """Two nodes and the witness node3, with store on node2; and a spare machine with a backup."""
    cluster = module_lab
    cluster.ok("node1", "synodctl", "init", "--name", "test")
    join(cluster, "node2", "node1")
    join(cluster, "node3", "node1", "--role", "witness")
    cluster.wait(lambda: len(cluster.status()["voters"]) == len(NODES), "all nodes vote")
    distribute(cluster, UNITS)
    cluster.ok("node1", "synodctl", "start", "--wait", "store")
    cluster.ok("node1", "synodctl", "stop", "idle")
    cluster.ok("node1", "synodctl", "set-attribute", "node2", "rack", "7")
    cluster.ok("node1", "synodctl", "backup", BACKUP)
    copy_backup(cluster, "node1", SPARE)
    return cluster


def distribute(cluster: Cluster, units: dict[str, str]) -> None:
    for name, text in units.items():
        cluster.lab.write("node1", f"/root/{name}", text)
    cluster.ok("node1", "synodctl", "apply", "--all-nodes", *(f"/root/{name}" for name in units))


def copy_backup(cluster: Cluster, source: str, target: str) -> None:
    cluster.ok(target, "sh", "-c", f"base64 -d >{BACKUP}", stdin=cluster.ok(source, "base64", BACKUP))


def refusal(cluster: Cluster, node: str, *arguments: str) -> str:
    done = cluster.run(node, "synodctl", *arguments)
    assert done.returncode != 0
    return done.stdout + done.stderr


def epoch(cluster: Cluster, node: str) -> int:
    """Wait until store runs on a node, and return its $SYNOD_EPOCH."""
    cluster.wait(lambda: not cluster.systemctl(node, "is-active", "store"), "store runs", poll=0.5)
    return int(cluster.ok(node, "sed", "-n", "s/^SYNOD_EPOCH=//p", "/run/synod/env/store.service"))


def wait_superseded(cluster: Cluster, node: str) -> None:
    cluster.wait(lambda: "recovered without this node" in str(cluster.status(node)), f"{node} gives up")


def test_bad_requests_are_refused_with_the_reason(trio: Cluster) -> None:
    assert "has a quorum" in refusal(trio, "node1", "recover", "--force", "--yes")
    assert "still runs on node1, node2, node3" in refusal(trio, SPARE, "restore", "--yes", BACKUP)
    trio.ok("node1", "sh", "-c", f"head -c -1 {BACKUP} >/tmp/short")
    assert "'/tmp/short': it is damaged" in refusal(trio, "node1", "restore", "--yes", "/tmp/short")
    trio.ok(SPARE, "synodctl", "init", "--name", "test")
    assert "belongs to another cluster" in refusal(trio, SPARE, "restore", "--yes", BACKUP)
    trio.ok(SPARE, "synodctl", "leave")


def test_a_restore_undoes_changes_in_a_working_cluster(trio: Cluster) -> None:
    before = epoch(trio, "node2")
    trio.ok("node1", "synodctl", "stop", "--wait", "store")
    trio.ok("node1", "synodctl", "set-attribute", "node2", "rack", "8")
    by_unit = "systemd-run", "--wait", "synodctl", "set-attribute", "node3", "data"
    trio.ok("node1", *by_unit, "behind")
    distribute(trio, {"store.service": UNIT.replace("sleep", "false")})
    assert "start store.service" in refusal(trio, "node1", "restore", BACKUP)
    trio.ok("node1", "synodctl", "restore", "--yes", BACKUP)
    assert epoch(trio, "node2") > before
    assert trio.ok("node1", "synodctl", "get-attribute", "node2") == "rack=7"
    assert trio.ok("node1", "synodctl", "get-attribute", "node3") == "data=behind"
    trio.ok("node1", *by_unit, "")


def test_one_voter_recovers_and_the_old_voters_must_join_again(trio: Cluster) -> None:
    before = epoch(trio, "node2")
    join(trio, SPARE, "node1", "--role", "satellite")
    trio.wait(lambda: SPARE in trio.show("idle.service")["reports"], "the satellite has the units")
    trio.cut_power("node2")
    trio.cut_power("node3")
    trio.wait(lambda: not any(map(trio.is_quorate, ("node1", SPARE))), "the quorum is lost")
    assert "node2 (10.77.0.2), last with store.service" in refusal(trio, "node1", "recover", "--force")
    trio.ok(SPARE, "systemctl", "start", "--no-block", "idle")
    trio.ok("node1", "synodctl", "recover", "--force", "--yes")
    assert epoch(trio, "node1") > before
    wait_superseded(trio, SPARE)
    trio.wait(lambda: "idle" not in trio.ok(SPARE, "systemctl", "list-jobs"), "the start is refused")
    trio.ok(SPARE, "synodctl", "leave", "--force")
    trio.ok(SPARE, "rm", *(f"/etc/systemd/system/{name}" for name in UNITS))  # a new machine again
    trio.ok(SPARE, "systemctl", "daemon-reload")
    trio.power_on(["node2", "node3"])
    for node, role in (("node2", "automatic"), ("node3", "witness")):
        wait_superseded(trio, node)
        trio.ok(node, "synodctl", "leave", "--force")
        join(trio, node, "node1", "--role", role)
    trio.wait(lambda: len(trio.status()["voters"]) == len(NODES), "all nodes vote")
    assert (trio.active("store.service"), trio.active("idle.service")) == (["node1"], [])
    assert trio.ok("node2", "synodctl", "get-attribute", "node2") == "rack=7"


def test_a_new_machine_restores_an_old_backup_and_then_that_of_a_witness(trio: Cluster) -> None:
    before = epoch(trio, "node1")
    trio.cut_power("node1")
    trio.cut_power("node2")
    trio.wait(lambda: not trio.is_quorate("node3"), "the quorum is lost")
    assert "lacks the authority's key" in refusal(trio, "node3", "recover", "--force", "--yes")
    trio.ok("node3", "synodctl", "backup", BACKUP)
    trio.ok("node3", "synodctl", "leave", "--force")
    trio.ok(SPARE, "synodctl", "restore", "--yes", BACKUP)
    between = epoch(trio, SPARE)
    trio.ok(SPARE, "synodctl", "leave")
    copy_backup(trio, "node3", SPARE)
    trio.ok(SPARE, "synodctl", "restore", "--yes", BACKUP)
    assert before < between < epoch(trio, SPARE)
    join(trio, "node3", SPARE)
    assert trio.ok("node3", "synodctl", "get-attribute", "node2") == "rack=7"
