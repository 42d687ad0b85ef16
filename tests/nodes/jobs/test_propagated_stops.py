# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop of the cluster's that PID 1 propagates through dependencies in [Unit] is no stop request."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

MOUNT = "mnt-store.mount"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
NEEDS_MOUNT = f"{SERVICE}[Unit]\nRequiresMountsFor=/mnt/store\n"
SERVICES = ("direct.service", "indirect.service")


@pytest.mark.parametrize("placement", [f"ColocateWith={MOUNT}", "Nodes=node1"], ids=["colocated", "pinned"])
def test_services_return_with_their_mount(cluster: Cluster, placement: str) -> None:
    annotation = f"[X-Synod]\n{placement}\n"
    units = {
        "direct.service": NEEDS_MOUNT + annotation,
        "indirect.service": f"{SERVICE}[Unit]\nRequires=between.service\n{annotation}",
        "between.service": NEEDS_MOUNT,
        MOUNT: "[X-Synod]\nPrefer=node1:100\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/store\n",
    }

    def wait_for(*nodes: str) -> None:
        names = (*SERVICES, MOUNT)
        cluster.wait(lambda: all(tuple(cluster.active(name)) == nodes for name in names), f"all on {nodes}")
        assert [cluster.show(name)["desired"] for name in SERVICES] == ["started", "started"]

    with cluster.units(units):
        for name in (MOUNT, *SERVICES):
            cluster.ask("node3", "start", unit=name, wait=True)
        wait_for("node1")
        cluster.stop(MOUNT)
        wait_for()
        cluster.ask("node3", "start", unit=MOUNT)
        wait_for("node1")
        cluster.ok("node3", "synodctl", "move", "--wait", MOUNT, "node2")
        if "ColocateWith" in placement:
            wait_for("node2")
        else:
            assert f"was stopped with {MOUNT}" in cluster.run("node1", "synodctl", "why", SERVICES[0]).stdout
            assert list(map(cluster.active, SERVICES)) == [[], []]
            cluster.ok("node3", "synodctl", "move", MOUNT, "node1")
            wait_for("node1")
        (node,) = cluster.active(MOUNT)
        cluster.ok(node, "systemctl", "stop", "direct.service")
        assert cluster.show("direct.service", node)["desired"] == "stopped"
