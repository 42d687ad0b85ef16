# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dependents of a oneshot with Instances=all. PID 1 unloads such a unit as soon as it has ended."""

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STARTED, STARTING

pytestmark = pytest.mark.system

COMMAND = "[X-Synod]\nNodes=node2 node3\nInstances=all\n[Service]\nType=oneshot\n"
USER = """[X-Synod]
Nodes=node1
Requires=each.service
After=each.service
[Service]
ExecStart=/bin/sleep infinity
"""


@pytest.mark.parametrize("program", ["/bin/true", "/bin/sh -c 'test %H = node2 || sleep 1'"], ids=len)
def test_each_start_waits_for_it_on_all_nodes(cluster: Cluster, program: str) -> None:
    with cluster.units({"each.service": f"{COMMAND}ExecStart={program}\n", "other.service": USER}):
        began = 0.0
        for verb in ("start", "restart"):
            cluster.ok("node1", "systemctl", verb, "other.service", timeout=20)
            before, began = began, cluster.last("node1", "other.service", STARTED)
            for node in ("node2", "node3"):
                assert before < cluster.last(node, "each.service", STARTING)
                assert cluster.last(node, "each.service", STARTED) < began


@pytest.mark.parametrize(("host", "status"), [("nowhere", 0), ("node2", 1), ("node*", 1)])
def test_one_that_fails_has_to_be_skipped_everywhere(cluster: Cluster, host: str, status: int) -> None:
    command = f"{COMMAND}ExecStart=/bin/false\n[Unit]\nConditionHost={host}\n"
    with cluster.units({"each.service": command, "other.service": USER}):
        assert cluster.systemctl("node1", "start", "other.service", timeout=20) == status
        assert cluster.active("other.service") == ([] if status else ["node1"])


def test_nobody_waits_for_runs_that_were_stopped(cluster: Cluster) -> None:
    """Each stops itself, and is not left failed for that."""
    program = "/bin/sh -c 'systemctl stop --no-block %n; exec sleep 60'"
    command = f"{COMMAND}ExecStart={program}\nSuccessExitStatus=TERM\n"
    with cluster.units({"each.service": command, "other.service": USER}):
        assert cluster.systemctl("node1", "start", "other.service", timeout=20) == 1
        assert cluster.property("node2", "each.service", "ActiveState") == "inactive"
        assert cluster.active("other.service") == []
