# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node with many exclusive addresses, at the default lease."""

import pytest

from harness.cluster import Cluster, join_all

pytestmark = pytest.mark.system

COUNT = 200
UNITS = [f"synod-address@10.77.0.{20 + number}-24.service" for number in range(COUNT)]
FILES = {
    "synod-address@.service.d/test.conf": "[X-Synod]\nPrefer=node1:100\n",
    # This stop needs PID 1 twice, while the addresses end.
    "slow.service": ("[Service]\nExecStart=sleep infinity\nExecStop=sleep 1\n[X-Synod]\nPrefer=node1:100\n"),
    "addresses.target": "[X-Synod]\n" + "".join(f"Wants={unit}\n" for unit in (*UNITS, "slow.service")),
}


def count(cluster: Cluster, node: str) -> int:
    return cluster.ok(node, "ip", "-4", "-o", "address", "show", "eth0").count("/24") - 1


def test_a_node_that_is_cut_off_removes_them_and_is_not_reset(new_lab: Cluster) -> None:
    cluster = new_lab
    cluster.wait_sec = 120
    join_all(cluster, is_fast=False)
    cluster.write_units(FILES)
    cluster.wait_reported(UNITS)
    cluster.ok("node3", "synodctl", "start", "addresses.target")
    cluster.wait(lambda: count(cluster, "node1") == COUNT, "node1 has all", poll=1)
    starting = ("pgrep", "-x", "synod-address")
    cluster.wait(lambda: cluster.run("node1", *starting).returncode, "all starts have ended", poll=1)
    with cluster.isolated(["node1"]):
        cluster.wait(lambda: count(cluster, "node2") + count(cluster, "node3"), "a takeover", poll=1)
        assert cluster.lab.is_on("node1")
        assert cluster.property("node1", "slow.service", "ActiveState") == "inactive"
        assert count(cluster, "node1") == 0
        cluster.wait(lambda: count(cluster, "node2") + count(cluster, "node3") == COUNT, "all", poll=1)
        assert cluster.lab.is_on("node1")
    cluster.settle()
    cluster.ok("node3", "synodctl", "move", "--wait", UNITS[0], "node1")
    assert count(cluster, "node1") == 1
