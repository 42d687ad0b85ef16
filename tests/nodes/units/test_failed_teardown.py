# SPDX-License-Identifier: LGPL-2.1-or-later
"""A oneshot whose stop command has failed may have left its role behind (docs/safety.md, 2.2)."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

ROLE = "role.service"
HOME = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
ONESHOT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
FAILS_ON_NODE1 = "/usr/bin/test %l != node1\n"


def move(cluster: Cluster) -> None:
    cluster.ok("node3", "systemctl", "start", ROLE)
    if cluster.active(ROLE) != ["node1"]:  # an earlier test has moved it
        cluster.request("node3", "move", unit=ROLE, node="node1")
        cluster.wait(lambda: cluster.active(ROLE) == ["node1"], "it runs on node1")
    cluster.request("node3", "move", unit=ROLE, node="node2")


@pytest.mark.parametrize("failing", [ROLE, "piece.service"])
def test_it_moves_only_after_a_confirmation(cluster: Cluster, failing: str) -> None:
    units = {
        ROLE: f"[Unit]\nWants=piece.service\n{HOME}{ONESHOT}",
        "piece.service": f"[Unit]\nPartOf={ROLE}\nBefore={ROLE}\n{ONESHOT}",
    }
    units[failing] += f"ExecStop={FAILS_ON_NODE1}"
    with cluster.units(units):
        cursor = cluster.cursor("node1")
        move(cluster)
        cluster.wait(lambda: cluster.property("node1", failing, "ActiveState") == "failed", "the stop fails")
        cluster.ok("node1", "systemctl", "daemon-reload")
        cluster.ok("node1", "systemctl", "restart", "synod.service")
        cluster.wait(
            lambda: f"reset-failed --force {failing}" in cluster.since("node1", cursor), "the alarm"
        )
        assert (cluster.active(ROLE), cluster.show(ROLE)["placed_on"]) == ([], ["node1"])
        cluster.ok("node1", "synodctl", "reset-failed", "--force", failing)
        cluster.wait(lambda: cluster.active(ROLE) == ["node2"], "it has moved")


def test_a_command_with_the_prefix_may_fail(cluster: Cluster) -> None:
    with cluster.units({ROLE: f"{HOME}{ONESHOT}ExecStop=-{FAILS_ON_NODE1}"}):
        move(cluster)
        cluster.wait(lambda: cluster.active(ROLE) == ["node2"], "it has moved")


def test_a_failed_start_that_is_undone_keeps_no_grant(cluster: Cluster) -> None:
    name, commands = "unable.service", "ExecStart=/bin/false\nExecStop=/bin/true\n"
    with cluster.units({name: f"[X-Synod]\nNodes=node1\n{ONESHOT}{commands}"}):
        assert cluster.systemctl("node3", "start", name) != 0
        cluster.wait(lambda: cluster.show(name)["placed_on"] == [], "the grant is released")
