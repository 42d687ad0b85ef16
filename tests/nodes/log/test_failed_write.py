# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node with a watchdog recovers from failed writes to its log (docs/safety.md, 4.11)."""

import pytest

from harness.cluster import NODES, Cluster, join_all
from tests.nodes.cluster.test_agent_errors import NODE, fail_log_write, small_file_system
from tests.nodes.labs import OLD_RELEASE

pytestmark = pytest.mark.system

DB = "db.service"


def free_space(cluster: Cluster) -> None:
    cursor = cluster.cursor(NODE)
    cluster.ok(NODE, "rm", "/var/lib/synod/log/fill")
    cluster.wait(lambda: "reading the log anew" in cluster.since(NODE, cursor), "the agent begins anew")
    cluster.settle()
    cluster.wait(lambda: cluster.active(DB) == [NODE], "db runs")


@OLD_RELEASE
def test_failed_writes_stop_units_only_if_they_last(new_lab: Cluster) -> None:
    cluster = new_lab
    join_all(cluster, is_fast=False)
    cluster.install(db_service=f"[X-Synod]\nWhere=name={NODE}\n[Service]\nExecStart=/bin/sleep infinity\n")
    with small_file_system(cluster, "/var/lib/synod"):
        cluster.ok("node1", "systemctl", "start", DB)
        before = cluster.invocation(NODE, DB)
        fail_log_write(cluster)
        free_space(cluster)
        assert cluster.invocation(NODE, DB) == before

        fail_log_write(cluster)
        cluster.wait(lambda: NODE not in cluster.armed(), "the watchdog is disarmed")
        assert cluster.active(DB) == []
        free_space(cluster)
    assert cluster.on() == list(NODES)
