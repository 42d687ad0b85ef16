# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two tiers with Log=etcd on real nodes: who connects to etcd, migrations, and the loss of the mesh."""

import pytest

from harness.cluster import Cluster, at_once
from tests.nodes.labs import needs
from tests.nodes.log.etcd_nodes import CONF, settings, start_etcd

pytestmark = pytest.mark.system

NODES = tuple(f"node{number}" for number in range(1, 8))
SATELLITE = "node7"
DB = f"[X-Synod]\nNodes={SATELLITE}\n[Service]\nExecStart=/bin/sleep infinity\n"
LEASE = "[Cluster]\nLeaseSec=40\n"
"""Seven agents restart together on a single machine during a migration, and renew no lease meanwhile."""


def configure(cluster: Cluster, log: str) -> None:
    for node in NODES:
        cluster.lab.write(node, CONF, settings(cluster.lab, (SATELLITE,), log=log) + LEASE)
        cluster.ok(node, "systemctl", "restart", "synod.service")


def clients(cluster: Cluster) -> tuple[str, ...]:
    """Return the nodes whose agents have a connection to etcd."""
    argv = ("ss", "-Htnp", "state", "established", "dport", "=", ":2379")
    return tuple(node for node in cluster.on() if f"pid={cluster.agent(node)}," in cluster.ok(node, *argv))


def wait_for_mesh(cluster: Cluster) -> tuple[str, ...]:
    """Wait until only five nodes use etcd, and return them. The node that leads first is among them."""
    cluster.wait(lambda: len(found := clients(cluster)) == 5 and SATELLITE not in found, "five use etcd")
    return clients(cluster)


def migrate(cluster: Cluster, log: str) -> None:
    configure(cluster, log)
    cluster.settle()
    cluster.ok("node6", "synodctl", "cluster-log", "migrate", timeout=90)
    cluster.wait(lambda: all(cluster.status(node).get("log") == log for node in NODES), "all have migrated")
    cluster.settle()


def use_a_lock_and_a_group(cluster: Cluster, child: str) -> None:
    """The satellite listens while it holds a lock. Both nodes reach etcd only through their parents."""
    lock, listen = ("synodctl", "lock"), ("synodctl", "group", "listen", "chat", "--json")
    cluster.ok(SATELLITE, "systemd-run", "--unit=listener", *lock, "job", "--", *listen)
    cluster.wait(lambda: "joined" in cluster.journal(SATELLITE, "-u", "listener"), "the satellite joins")
    assert cluster.run(child, *lock, "-n", "-E", "9", "job", "true").returncode == 9
    cluster.ok(child, "synodctl", "group", "send", "chat", stdin="hello\n")
    cluster.wait(lambda: '"left"' in cluster.journal(SATELLITE, "-u", "listener"), "the sender has left")
    assert '"hello"' in cluster.journal(SATELLITE, "-u", "listener")
    cluster.ok(SATELLITE, "systemctl", "stop", "listener")
    cluster.ok(child, *lock, "-w", "20", "job", "true")


@needs(image="services", nodes=7)
def test_children_use_etcd_only_without_a_parent_and_follow_migrations(new_lab: Cluster) -> None:
    cluster, lab = new_lab, new_lab.lab
    cluster.members, cluster.wait_sec = NODES, 40
    at_once(lambda node: cluster.ok(node, "systemctl", "stop", "etcd"), NODES)
    start_etcd(lab, (SATELLITE,))
    configure(cluster, "etcd")
    cluster.ok("node1", "synodctl", "init", "--name", "test", "--address", lab.state.address("node1"))
    for node in NODES[1:]:
        token = cluster.ok("node1", "synodctl", "token")
        role = ("--role", "satellite") if node == SATELLITE else ()
        cluster.ok(node, "synodctl", "join", "node1", "--token", token, *role)
    cluster.install((SATELLITE,), db_service=DB)
    cluster.ok(SATELLITE, "systemctl", "start", "db.service")
    invocation = cluster.invocation(SATELLITE, "db.service")
    mesh = wait_for_mesh(cluster)

    migrate(cluster, "embedded")
    assert (tuple(cluster.status()["voters"]), clients(cluster)) == (mesh, ())
    migrate(cluster, "etcd")
    mesh = wait_for_mesh(cluster)

    (child,) = set(NODES) - {*mesh, SATELLITE}
    use_a_lock_and_a_group(cluster, child)
    at_once(lab.kill, mesh)
    cluster.wait(lambda: cluster.status(SATELLITE).get("leader") == child, "the full member leads")
    cluster.wait(lambda: clients(cluster) == (child,), "the satellite has a parent again")
    assert cluster.invocation(SATELLITE, "db.service") == invocation
    cluster.ok(SATELLITE, "synodctl", "stop", "--wait", "db.service")
