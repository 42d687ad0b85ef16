# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a per-node unit counts as down for other units. It has no grant, so its nodes' reports decide."""

import time

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STARTED
from tests.nodes.labs import SPARES, WITH_SPARES

pytestmark = [pytest.mark.system, WITH_SPARES]

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
EACH = "[X-Synod]\nNodes=node2\nInstances=all\n"
HERE = "[X-Synod]\nNodes=node1\n"
BOTH_WAYS = pytest.mark.parametrize("is_alone", [True, False], ids=["one node", "two nodes"])


def start_and_stop(cluster: Cluster, *, is_alone: bool) -> None:
    """Have each.service started for the whole cluster, and stopped on its only node."""
    if is_alone:
        cluster.ok(SPARES[0], "systemctl", "start", "each.service")
        cluster.ok(SPARES[0], "systemctl", "stop", "each.service")
        return
    cluster.ok("node1", "synodctl", "start", "--wait", "each.service")
    cluster.ok("node2", "systemctl", "stop", "each.service")
    cluster.wait_observed("each.service", is_up=False)


def pair(each: str, other: str, *, is_alone: bool) -> tuple[dict[str, str], tuple[str, ...]]:
    heads = ("[Unit]\n", "[Unit]\n") if is_alone else (EACH, HERE)
    files = {"each.service": heads[0] + each + SERVICE, "other.service": heads[1] + other + SERVICE}
    return files, SPARES[:1] if is_alone else ("node1", "node2", "node3")


@BOTH_WAYS
def test_what_was_stopped_upholds_nothing(cluster: Cluster, is_alone: bool) -> None:
    files, nodes = pair("Upholds=other.service\n", "", is_alone=is_alone)
    with cluster.units(files, nodes):
        start_and_stop(cluster, is_alone=is_alone)
        assert cluster.property(nodes[0], "other.service", "ActiveState") == "active"
        cluster.ok(nodes[0], "systemctl", "stop", "other.service")
        time.sleep(1)  # what must not begin has no event to wait for
        assert cluster.property(nodes[0], "other.service", "ActiveState") == "inactive"


@BOTH_WAYS
def test_what_was_stopped_is_no_requisite(cluster: Cluster, is_alone: bool) -> None:
    files, nodes = pair("", "Requisite=each.service\nAfter=each.service\n", is_alone=is_alone)
    with cluster.units(files, nodes):
        start_and_stop(cluster, is_alone=is_alone)
        assert cluster.systemctl(nodes[0], "start", "other.service", timeout=20) == 1


def test_who_waits_for_the_stop_finds_the_instance_down(cluster: Cluster) -> None:
    with cluster.units({"each.service": f"{EACH}{SERVICE}ExecStop=/bin/sleep 2\n"}):
        cluster.ok("node1", "synodctl", "start", "--wait", "each.service")
        cluster.ok("node1", "synodctl", "stop", "--wait", "each.service")
        assert cluster.property("node2", "each.service", "ActiveState") == "inactive"


def test_a_per_node_command_is_not_waited_for_when_it_has_ended(cluster: Cluster) -> None:
    files, _ = pair("", "Wants=each.service\nAfter=each.service\n", is_alone=False)
    with cluster.units(files | {"each.service": f"{EACH}[Service]\nType=oneshot\nExecStart=/bin/sleep 2\n"}):
        cluster.ok("node1", "systemctl", "start", "other.service", timeout=20)
        done = cluster.last("node2", "each.service", STARTED)
        assert done < cluster.last("node1", "other.service", STARTED)
        waited = cluster.run("node3", "synodctl", "start", "--wait", "each.service", timeout=20)
        assert (waited.returncode, "has completed on node2" in waited.stdout + waited.stderr) == (0, True)


def test_the_restart_by_synodctl_starts_what_is_wanted(cluster: Cluster) -> None:
    with cluster.units(*pair("", "Wants=each.service\nAfter=each.service\n", is_alone=False)):
        cluster.ok("node1", "systemctl", "start", "other.service")
        cluster.ok("node3", "synodctl", "stop", "--wait", "each.service")
        cluster.ok("node3", "synodctl", "restart", "other.service")
        assert cluster.active("each.service") == ["node2"]
