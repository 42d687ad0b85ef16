# SPDX-License-Identifier: LGPL-2.1-or-later
"""The first start of a unit: directly after its annotation, and on a node on which it fails."""

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTING

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
NOT_ON_NODE1 = "ExecStartPre=/usr/bin/test %H != node1\n[X-Synod]\nPrefer=node1:100\n"


@pytest.mark.parametrize("unit", [pytest.param("fresh.service", marks=pytest.mark.core), "fresh@a.service"])
def test_a_start_may_directly_follow_a_single_reload(cluster: Cluster, unit: str) -> None:
    file = unit.replace("@a", "@")
    script = f"echo '[X-Synod]' >>/etc/systemd/system/{file}; systemctl daemon-reload; systemctl start $0"
    with cluster.units({file: SERVICE}, ["node2"]):
        done = cluster.run("node2", "sh", "-c", script, unit)
        assert (done.returncode, done.stderr, cluster.active(unit)) == (0, "", ["node2"])
        assert cluster.path("node2", f"/etc/systemd/system/{unit}.d/zzzz-synod-fallback.conf").exists()
        assert cluster.property("node2", unit, "NeedDaemonReload") == "no"
        cluster.stop(unit)


def test_a_service_is_tried_on_another_node_and_a_oneshot_is_not(cluster: Cluster) -> None:
    units = {
        "portal.service": SERVICE + NOT_ON_NODE1,
        "invoices.service": f"[Service]\nType=oneshot\nExecStart=/bin/true\n{NOT_ON_NODE1}",
    }
    with cluster.units(units):
        assert cluster.systemctl("node3", "start", "invoices.service") != 0
        cluster.ok("node3", "systemctl", "start", "portal.service")
        assert cluster.active("portal.service") in (["node2"], ["node3"])
        assert [node for node in NODES if cluster.message_times(node, "invoices.service", STARTING)] == [
            "node1"
        ]
