# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a per-node unit counts as down for other units. It has no grant, so its nodes' reports decide."""

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STARTED

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
EACH = "[X-Synod]\nNodes=node2\nInstances=all\n"
HERE = "[X-Synod]\nNodes=node1\n"


def test_a_per_node_command_is_not_waited_for_when_it_has_ended(cluster: Cluster) -> None:
    files = {
        "each.service": f"{EACH}[Service]\nType=oneshot\nExecStart=/bin/sleep 2\n",
        "other.service": f"{HERE}Wants=each.service\nAfter=each.service\n{SERVICE}",
    }
    with cluster.units(files):
        cluster.ok("node1", "systemctl", "start", "other.service", timeout=20)
        done = cluster.last("node2", "each.service", STARTED)
        assert done < cluster.last("node1", "other.service", STARTED)
        waited = cluster.run("node3", "synodctl", "start", "--wait", "each.service", timeout=20)
        assert (waited.returncode, "has completed on node2" in waited.stdout + waited.stderr) == (0, True)
