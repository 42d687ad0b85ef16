# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start has found its first provider up and waits for a second, while the first is restarted."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

RELEASE = "/run/slow-may-end"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
SLOW = f"{SERVICE}ExecStartPre=/bin/sh -c 'until rm {RELEASE} 2>/dev/null; do sleep 0.1; done'\n"
NEEDS = "{key}=base.service\nRequires=slow.service\nAfter=base.service slow.service\n"


def cross(cluster: Cluster, *, base: str, slow: str) -> None:
    """Start user.service on node1, and restart its first provider meanwhile."""
    cluster.ok(base, "systemctl", "start", "base.service")
    start = cluster.begin("node1", "systemctl", "start", "user.service")
    cluster.wait(lambda: cluster.property(slow, "slow.service", "ActiveState") == "activating", "it waits")
    cluster.ok(base, "systemctl", "restart", "base.service")
    cluster.ok(slow, "touch", RELEASE)
    assert cluster.finish(start) == (0, "")
    assert cluster.active("user.service") == ["node1"]


@pytest.mark.parametrize("key", ["Requires", "BindsTo"])
def test_it_goes_on_as_on_one_node(cluster: Cluster, key: str) -> None:
    needs = NEEDS.format(key=key)
    plain = {"base.service": SERVICE, "slow.service": SLOW, "user.service": f"[Unit]\n{needs}{SERVICE}"}
    with cluster.units(plain, ("node1",)):
        cross(cluster, base="node1", slow="node1")
    spread = {
        "base.service": f"[X-Synod]\nNodes=node2\n{SERVICE}",
        "slow.service": f"[X-Synod]\nNodes=node3\n{SLOW}",
        "user.service": f"[X-Synod]\nNodes=node1\nInstances=all\n{needs}{SERVICE}",
    }
    with cluster.units(spread):
        cross(cluster, base="node2", slow="node3")
