# SPDX-License-Identifier: LGPL-2.1-or-later
"""Failures as synodctl shows and resets them, with the failed states of a real PID 1."""

import time

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

ONESHOT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
HOME = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\nFailureLimit=1\n"


def test_reset_failed_reaches_every_node_and_recovers_the_unit(cluster: Cluster) -> None:
    name = "frail.service"
    with cluster.units({name: f"{HOME}[Service]\nExecStart=/bin/sleep infinity\n"}):
        cluster.ok("node3", "synodctl", "start", "--wait", name)
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", name)
        cluster.wait(lambda: "runs on node2" in cluster.show(name)["reason"], "the recovery")
        assert "node1:failed,node2:active" in cluster.ok("node3", "synodctl", "list-units", "--failed")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", name)
        cluster.wait(lambda: cluster.show(name)["health"] == "critical", "it stays down")
        assert cluster.run("node3", "synodctl", "is-healthy").returncode == 2
        assert cluster.run("node3", "synodctl", "status", name).returncode == 3
        cluster.ok("node3", "synodctl", "reset-failed", name)
        cluster.wait(lambda: cluster.active(name) == ["node1"], "it runs again")
        assert cluster.property("node2", name, "ActiveState") == "inactive"
        assert name not in cluster.ok("node3", "synodctl", "list-units", "--failed")


def test_a_start_behind_a_failed_stop_says_so_and_the_alarm_ends_with_the_repair(cluster: Cluster) -> None:
    name, begun = "stuck-role.service", time.time()
    with cluster.units({name: f"{HOME}{ONESHOT}ExecStop=/usr/bin/test %l != node1\n"}):
        cluster.ok("node3", "synodctl", "start", "--wait", name)
        cluster.request("node3", "move", unit=name, node="node2")
        cluster.wait(lambda: cluster.show(name)["alarms"], "the alarm")
        assert begun < cluster.show(name)["alarms"][0]["time"] / 1e6 < time.time()
        assert cluster.run("node3", "synodctl", "reset-failed", name).returncode == 12
        cluster.ok("node3", "systemctl", "start", "--no-block", name)
        cluster.wait(lambda: "cannot be stopped" in cluster.journal("node3", "-u", name), "the reason")
        cluster.ok("node1", "synodctl", "reset-failed", "--force", name)
        cluster.wait(lambda: cluster.active(name) == ["node2"], "it has moved")
        cluster.wait(lambda: not cluster.show(name)["alarms"], "the alarm has ended")
