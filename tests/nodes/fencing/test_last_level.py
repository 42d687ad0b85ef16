# SPDX-License-Identifier: LGPL-2.1-or-later
"""A fence device with the default settings: it reboots a node, and the lease follows if it cannot."""

from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster, clock, join_all
from harness.witness.copies import overlaps
from synod.lab import fence

pytestmark = pytest.mark.system

UNIT = "db.service"


@pytest.fixture
def fenced(new_lab: Cluster) -> Iterator[Cluster]:
    """Three nodes that can fence each other, with a unit on node2 that must never run twice."""
    cluster, since = new_lab, clock()
    fence.install(cluster.lab)
    join_all(cluster, is_fast=False)
    cluster.install(db_service="[X-Synod]\nPrefer=node2:100\n[Service]\nExecStart=/bin/sleep infinity\n")
    cluster.ok("node1", "systemctl", "start", UNIT)
    cluster.wait_devices()
    assert cluster.active(UNIT) == ["node2"]
    yield cluster
    assert overlaps(cluster.copies([UNIT], since)) == []


def test_a_node_that_loses_power_with_its_device_is_taken_over(fenced: Cluster) -> None:
    assert "with a working fence device" in fenced.ok("node1", "synodctl", "bounds")
    fenced.lab.write(
        "node1", "/root/slow.service", "[X-Synod]\n[Service]\nExecStart=/bin/true\nTimeoutStopSec=1h\n"
    )
    assert "slow-stop" in fenced.ok("node1", "synodctl", "verify", "/root/slow.service")
    fence.set_fault(fenced.lab.name, fence.Fault.HANG)
    fenced.cut_power("node2")
    fenced.wait(lambda: fenced.active(UNIT), "another node runs the unit", timeout=60)


def test_a_fenced_node_is_powered_on_again(fenced: Cluster) -> None:
    fenced.cut_power("node2")
    fenced.wait(lambda: fenced.on() == list(NODES), "node2 has power again", timeout=60)
    fenced.settle()
    fenced.wait(lambda: fenced.active(UNIT), "the unit runs")
