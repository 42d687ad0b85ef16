# SPDX-License-Identifier: LGPL-2.1-or-later
"""Address= and NodeCheck= on real nodes."""

import pytest

from harness.cluster import NODES, Cluster

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\n"
CHECK = "HealthCheckIntervalSec=500ms\nHealthCheckThreshold=1\nHealthCheck=test "


def wait_for(cluster: Cluster, address: str, *nodes: str) -> None:
    def holders() -> tuple[str, ...]:
        return tuple(one for one in NODES if f" {address}/24 " in cluster.ok(one, "ip", "address"))

    cluster.wait(lambda: holders() == nodes, f"{nodes} have {address}", poll=0.3)


def test_the_address_of_a_per_node_unit_leaves_an_instance_that_fails(cluster: Cluster) -> None:
    keys = f"Instances=all\nAddress=10.77.0.141/24@eth0\nPrefer=node2:2 node3:1\n{CHECK} ! -e /run/ill\n"
    with cluster.units({"front.service": SERVICE + keys}):
        try:
            cluster.ok("node1", "synodctl", "start", "--wait", "front.service")
            wait_for(cluster, "10.77.0.141", "node2")
            cluster.ok("node2", "touch", "/run/ill")
            wait_for(cluster, "10.77.0.141", "node3")
            cluster.stop("front.service")
            wait_for(cluster, "10.77.0.141")
        finally:
            cluster.everywhere("rm", "-f", "/run/ill")


def test_an_exclusive_unit_and_its_address_follow_a_check(cluster: Cluster) -> None:
    units = {
        "primary.target": f"[X-Synod]\nInstances=all\nNodeCheck=primary\n{CHECK} -e /run/primary\n",
        "writer.service": SERVICE + "Address=10.77.0.142/24\nWants=primary.target\nWhere=primary=1\n",
    }
    with cluster.units(units):
        try:
            cluster.ok("node3", "touch", "/run/primary")
            cluster.ok("node1", "systemctl", "start", "writer.service")
            assert cluster.active("writer.service") == ["node3"]
            wait_for(cluster, "10.77.0.142", "node3")
            cluster.ok("node3", "rm", "/run/primary")
            wait_for(cluster, "10.77.0.142")
            cluster.ok("node2", "touch", "/run/primary")
            wait_for(cluster, "10.77.0.142", "node2")

            for address, problem in (
                ("0.142/24", "already has"),
                ("9.9/24", "no network"),
                ("0.9", "prefix"),
            ):
                text = f"{SERVICE}Address=10.77.{address}\n"
                script = "cat >/tmp/other.service; synodctl apply --all-nodes /tmp/other.service"
                refused = cluster.run("node1", "sh", "-c", script, stdin=text)
                assert (refused.returncode != 0, refused.stderr.count("\n")) == (True, 1)
                assert problem in refused.stderr
            cluster.ok("node1", "test", "!", "-e", "/etc/systemd/system/other.service")
        finally:
            cluster.everywhere("rm", "-f", "/run/primary", "/tmp/other.service")


def test_a_copy_of_the_address_on_another_node_is_a_warning(cluster: Cluster) -> None:
    def health() -> str:
        return cluster.run("node3", "synodctl", "is-healthy").stdout

    copy = ("10.77.0.144/24", "dev", "eth0")
    with cluster.units({"gate.service": f"{SERVICE}Prefer=node2:1\nAddress={copy[0]}\n"}):
        cluster.ok("node1", "synodctl", "start", "--wait", "gate.service")
        cluster.ok("node1", "ip", "address", "add", *copy)
        try:
            cluster.wait(lambda: "node1 has the address too" in health(), "a warning")
        finally:
            cluster.ok("node1", "ip", "address", "del", *copy)
        cluster.wait(lambda: "has the address too" not in health(), "the warning has ended")


def test_a_running_unit_gains_and_loses_an_address(cluster: Cluster) -> None:
    plain = SERVICE + "Nodes=node2\n"
    with cluster.units({"shop.service": plain}):
        cluster.ok("node1", "synodctl", "start", "--wait", "shop.service")
        pid = cluster.property("node2", "shop.service", "MainPID")
        for line, nodes in (("Address=10.77.0.143/24@eth0\n", ["node2"]), ("", [])):
            cluster.write_units({"shop.service": plain + line})
            wait_for(cluster, "10.77.0.143", *nodes)
        assert cluster.property("node2", "shop.service", "MainPID") == pid
