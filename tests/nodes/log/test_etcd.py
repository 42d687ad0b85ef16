# SPDX-License-Identifier: LGPL-2.1-or-later
"""Log=etcd on real nodes that also run the etcd servers, so that a power loss hits an agent and a server."""

import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster, set_lease
from harness.witness.stamps import copies, install, overlaps
from tests.nodes.labs import needs
from tests.nodes.log.etcd_nodes import CONF, settings, start_etcd

pytestmark = [pytest.mark.system, needs(image="services", daemons=("etcd",), on_reset="boot", in_order=True)]

STARTS_SEC = 1.0
"""What the start itself adds to the bound that synodctl prints, on a shared machine."""
LONG_SEC = 12
"""A LeaseSec= that is well beyond any takeover with the usual one."""
DB = """[Unit]
Description=Database
[X-Synod]
Instances=1
Nodes=node1 node2
[Service]
Type=notify
ExecStart=/usr/local/bin/copy db 0
"""
WEB = """[Unit]
Description=Web
[X-Synod]
Requires=db.service
After=db.service
Nodes=node3
[Service]
Type=notify
ExecStart=/usr/local/bin/copy web 0
"""


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Iterator[Cluster]:
    """Three machines, etcd on each, and a cluster of the first two."""
    cluster, lab = module_lab, module_lab.lab
    start_etcd(lab, NODES)
    set_lease(cluster)
    for node in NODES[:2]:
        configure(cluster, node)
    for node in NODES:
        install(lab, node)
    cluster.ok("node1", "synodctl", "init", "--name", "test", "--address", "10.77.0.1")
    join(cluster, "node2")
    yield cluster
    for unit in ("db", "web"):
        assert overlaps(copies(lab, unit)) == []


def configure(cluster: Cluster, node: str, *, log: str = "etcd") -> None:
    """Say to a node's agent where the log is to be."""
    cluster.lab.write(node, CONF, settings(cluster.lab, NODES, log=log))
    cluster.ok(node, "systemctl", "restart", "synod.service")


def join(cluster: Cluster, node: str) -> None:
    cluster.ok(node, "synodctl", "join", "node1", "--token", cluster.ok("node1", "synodctl", "token"))


def holder(cluster: Cluster) -> str:
    (node,) = cluster.active("db.service")
    return node


def test_a_log_in_etcd_from_the_first_join_to_a_power_loss(trio: Cluster) -> None:
    token = trio.ok("node1", "synodctl", "token")
    refused = trio.run("node3", "synodctl", "join", "node1", "--token", token)
    assert refused.returncode != 0
    assert refused.stderr == (
        "synodctl: the cluster 'test' has Log=etcd, and 'node3' has Log=embedded: change its synod.conf and "
        "restart its agent\n"
    )
    configure(trio, "node3")
    join(trio, "node3")
    trio.settle()
    assert (trio.status()["log"], trio.status()["voters"], trio.status()["warnings"]) == ("etcd", [], [])

    trio.install(db_service=DB, web_service=WEB)
    trio.ok("node3", "systemctl", "start", "web.service")
    victim = holder(trio)
    assert trio.active("web.service") == ["node3"]
    assert copies(trio.lab, "db")[0].since <= copies(trio.lab, "web")[0].since

    for node in NODES:
        trio.kill_agent(node)
    trio.settle()
    assert len(copies(trio.lab, "db")) == len(copies(trio.lab, "web")) == 1

    rows = {row["unit"]: row for row in trio.ask("node3", "bounds")[1]}
    since = time.time()
    trio.lab.kill(victim)
    trio.wait(lambda: copies(trio.lab, "db")[-1].node != victim, "db runs elsewhere", timeout=20)
    took = copies(trio.lab, "db")[-1].since - since
    assert took <= rows["db.service"]["lease_of_leader_usec"] / 1e6 + STARTS_SEC, trio.diagnostics()
    told = trio.ok("node3", "synodctl", "why", "db.service", f"--at={since:.0f}")
    assert f"db.service is placed on {victim} (since " in told
    trio.lab.boot(victim)
    trio.settle()
    assert holder(trio) != victim
    assert len(copies(trio.lab, "web")) == 1


def wait_moved(cluster: Cluster, log: str) -> None:
    """Wait until all nodes follow; one that was away has the end of the old log to read first."""
    cluster.wait(lambda: all(cluster.status(node).get("log") == log for node in NODES), "all have moved")
    cluster.settle()


def disk(cluster: Cluster, node: str) -> Path:
    return Path(f"/proc/{cluster.lab.pid(node)}/root/var/lib/synod")


def kill_as_soon_as(cluster: Cluster, node: str, condition: Callable[[], bool]) -> None:
    """Cut a node's power within milliseconds of a sign."""
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, cluster.diagnostics()
        time.sleep(0.001)
    cluster.lab.kill(node)


def test_a_node_that_dies_while_the_log_moves_follows_when_it_is_back(trio: Cluster) -> None:
    trio.ok("node1", "synodctl", "set-attribute", "node3", "rack", "8")
    for log in ("embedded", "etcd"):
        for node in NODES:
            configure(trio, node, log=log)
            trio.settle()
        victim = next(node for node in NODES[:2] if node != holder(trio))
        moving = trio.begin("node3", "synodctl", "cluster-log", "migrate")
        if log == "embedded":  # while it writes the log that it is to go on with
            begun = disk(trio, victim) / "log" / "wal"
            kill_as_soon_as(trio, victim, begun.exists)
        else:  # while the first of the others follows
            facts = disk(trio, "node3") / "membership.json"
            kill_as_soon_as(trio, victim, lambda facts=facts: '"log": "etcd"' in facts.read_text())
        assert trio.finish(moving, timeout=90) == (0, "The log was migrated.\n")
        trio.lab.boot(victim)
        wait_moved(trio, log)
        assert trio.ok(victim, "synodctl", "get-attribute", "node3", "rack") == "8"
        trio.wait(lambda: trio.active("db.service") and trio.active("web.service"), "both units")


def refusal(cluster: Cluster) -> str:
    refused = cluster.run("node1", "synodctl", "cluster-log", "migrate")
    assert refused.returncode != 0
    return refused.stderr


def test_the_log_moves_both_ways_and_nothing_else_does(trio: Cluster) -> None:
    trio.ok("node1", "synodctl", "set-attribute", "node2", "rack", "7")
    before = [copies(trio.lab, unit)[-1].run for unit in ("db", "web")]
    assert "already in etcd, as set in synod.conf; to migrate it, set Log=embedded" in refusal(trio)
    for log in ("embedded", "etcd"):
        for node in NODES[:2]:
            configure(trio, node, log=log)
            trio.settle()
        assert f"'node3' is not ready: set Log={log}" in refusal(trio)
        configure(trio, "node3", log=log)
        trio.settle()
        trio.ok("node1", "synodctl", "cluster-log", "migrate", timeout=90)
        wait_moved(trio, log)
        assert trio.ok("node3", "synodctl", "get-attribute", "node2", "rack") == "7"
        assert [copies(trio.lab, unit)[-1].run for unit in ("db", "web")] == before
    trio.ok("node3", "synodctl", "stop", "--wait", "db.service")
    assert trio.active("db.service") == []


def test_the_others_wait_for_a_longer_lease(trio: Cluster) -> None:
    """Last of all: it stays in the log until these nodes boot."""
    for node in NODES[:2]:
        trio.lab.write(node, "/run/synod/synod.conf.d/lease.conf", f"[Cluster]\nLeaseSec={LONG_SEC}\n")
        trio.ok(node, "systemctl", "restart", "synod.service")
        trio.settle()
    trio.ok("node3", "synodctl", "start", "--wait", "db.service")
    victim = holder(trio)
    (bound,) = (row for row in trio.ask("node3", "bounds")[1] if row["unit"] == "db.service")
    since = time.time()
    trio.lab.kill(victim)
    trio.wait(lambda: copies(trio.lab, "db")[-1].node != victim, "db runs elsewhere", timeout=3 * LONG_SEC)
    took = copies(trio.lab, "db")[-1].since - since
    assert LONG_SEC - 1 < took <= bound["lease_of_leader_usec"] / 1e6 + STARTS_SEC, trio.diagnostics()
