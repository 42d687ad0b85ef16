# SPDX-License-Identifier: LGPL-2.1-or-later
"""Redis with Debian's settings saves only at its stop. On a reserved disk, an outage loses none of that.

node1 and node2 have the disk. node3 is the target, and votes. A node that resets itself stays off.
"""

from dataclasses import replace
from itertools import combinations

import pytest

from harness import shared_disk
from harness.cluster import NODES, Cluster, join_all
from harness.shared_disk import ARRAY, PAIR
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="storage", in_order=True)]

MOUNT, REDIS, POINT = "var-lib-redis.mount", "redis-server.service", "/var/lib/redis"
KEYS, SAVE_USEC = 100, 8_000_000
CLUSTER_NETWORK = 0
ISCSI_TIMEOUT_SEC = 120


@pytest.fixture(scope="module")
def cluster(module_lab: Cluster) -> Cluster:
    made = replace(shared_disk.connect(module_lab), members=NODES, wait_sec=60)
    join_all(made, is_fast=False)
    disk = shared_disk.disk(made)
    made.ok("node1", "sh", "-ec", f"mkfs.ext4 -q -E root_owner=$(id -u redis):$(id -g redis) {disk}")
    needs_mount = f"[X-Synod]\nRequires={MOUNT}\nAfter={MOUNT}\nColocateWith={MOUNT}\n"
    made.lab.write(
        "node1", f"/root/{MOUNT}", f"[Mount]\nWhat={disk}\nWhere={POINT}\n[X-Synod]\nNodes=node1 node2\n"
    )
    done = made.run("node1", "synodctl", "apply", "--all-nodes", f"/root/{MOUNT}")
    assert (done.returncode, "will not fail over" in done.stdout + done.stderr) == (0, False), done.stderr
    made.write_units({f"{REDIS}.d/cluster.conf": needs_mount}, PAIR)
    made.wait(lambda: len(made.show(REDIS).get("reports", ())) == len(PAIR), "both nodes have Redis")
    made.ok(ARRAY, "synodctl", "start", "--wait", REDIS)
    return made


def ask(cluster: Cluster, node: str, *words: str) -> str:
    return cluster.run(node, "timeout", "2", "redis-cli", *words).stdout.strip()


def fill(cluster: Cluster, value: str) -> str:
    """Write keys that only the memory has, make their save slow, and return the node."""
    (node,) = cluster.active(REDIS)
    assert ask(cluster, node, "mset", *(word for key in range(KEYS) for word in (str(key), value))) == "OK"
    assert ask(cluster, node, "config", "set", "rdb-key-save-delay", str(SAVE_USEC // KEYS)) == "OK"
    return node


def served(cluster: Cluster, nodes: tuple[str, ...] = PAIR) -> str:
    """Wait for Redis, and return the value of its last key."""

    def values() -> list[str]:
        up = [node for node in nodes if ask(cluster, node, "ping") == "PONG"]
        return [ask(cluster, node, "get", str(KEYS - 1)) for node in up]

    cluster.wait(lambda: bool(values()), "Redis answers", poll=1)
    (value,) = values()
    return value


@pytest.mark.parametrize(
    ("only", "seconds"),
    [pytest.param(None, 25, marks=pytest.mark.core), (CLUSTER_NETWORK, 25), (None, ISCSI_TIMEOUT_SEC + 25)],
    ids=["all", "cluster", "long"],
)
def test_an_outage_of_the_whole_network_loses_no_write(
    cluster: Cluster, only: int | None, seconds: int
) -> None:
    fill(cluster, value := f"before {only} {seconds}")
    for pair in combinations(NODES, 2):
        cluster.lab.cut(*pair, only=only)
    cluster.stays(lambda: cluster.on() == [*NODES], "no node is reset", seconds)
    cluster.lab.heal()
    assert (served(cluster), cluster.on()) == (value, [*NODES])
    cluster.settle()


def test_after_a_takeover_the_frozen_service_never_continues(cluster: Cluster) -> None:
    saved = served(cluster)
    old = fill(cluster, "unsaved")
    (new,) = set(PAIR) - {old}
    pid = cluster.property(old, REDIS, "MainPID")
    for other in (new, ARRAY):
        cluster.lab.cut(old, other, only=CLUSTER_NETWORK)
    assert served(cluster, (new,)) == saved
    before = cluster.ok(old, "grep", "ctxt", f"/proc/{pid}/status")
    cluster.stays(
        lambda: cluster.ok(old, "grep", "ctxt", f"/proc/{pid}/status") == before,
        "the old process does not run",
        3,
    )
    cluster.lab.heal()
    cluster.wait(lambda: cluster.run(old, "mountpoint", POINT).returncode != 0, f"{old} has unmounted")
    cluster.settle()
    assert "code=killed, status=9/KILL" in cluster.journal(old, "-u", REDIS)
    cluster.ok(ARRAY, "synodctl", "move", "--wait", REDIS, old)
    assert (served(cluster), cluster.on()) == (saved, [*NODES])
    cluster.stop(MOUNT)
    timeout = "cat /sys/class/iscsi_session/*/recovery_tmo"
    cluster.wait(
        lambda: int(cluster.ok(old, "sh", "-c", timeout)) == ISCSI_TIMEOUT_SEC, "iSCSI has its timeout back"
    )
    cluster.ok(old, "e2fsck", "-fn", shared_disk.disk(cluster))
