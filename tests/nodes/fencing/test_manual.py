# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl fence`` on real nodes, of which only some reach the device."""

import re

import pytest

from harness.cluster import Cluster, join_all
from synod.lab import fence
from synod.lab.state import OUTSIDE
from tests.nodes.labs import OLD_RELEASE

pytestmark = pytest.mark.system

UNIT = "[X-Synod]\n[Service]\nExecStart=/bin/sleep infinity\n"


@OLD_RELEASE
def test_a_request_goes_to_the_node_that_reaches_the_device(new_lab: Cluster) -> None:
    cluster = new_lab
    lab, command = cluster.lab, ("synodctl", "fence", "node3", "--yes")
    fence.install(lab, "TimeoutSec=6s\nAction=off")
    join_all(cluster, is_fast=False)
    cluster.install(cache_service=UNIT)
    cluster.ok("node1", "synodctl", "start", "--wait", "cache.service")
    cluster.ok("node1", "synodctl", "move", "--wait", "cache.service", "node3")
    cluster.demand_devices()
    invocation = cluster.invocation("node3", "cache.service")

    assert cluster.run("node1", *command[:-1]).returncode == 12
    for fault, status in ((fence.Fault.FAIL, 13), (fence.Fault.HANG, 75)):
        fence.set_fault(lab.name, fault)
        failed = cluster.run("node2", *command, timeout=60)
        print(failed.stderr)
        assert (failed.returncode, failed.stdout) == (status, "")
    fence.set_fault(lab.name, None)
    assert cluster.invocation("node3", "cache.service") == invocation

    cluster.elect("node1")
    lab.cut("node1", OUTSIDE)
    print(proof := cluster.ok("node1", *command, "--action=reboot", timeout=60))
    assert re.match(r"'node3' was proved to be off at 2[-\d]+ [:\d]+ \S+, from 'node2': .*lab", proof)
    cluster.wait(lambda: cluster.states("node1")["node3"] == "online", "node3 is back", timeout=60)
    assert cluster.active("cache.service") in (["node1"], ["node2"])

    cluster.settle()
    cluster.ok("node2", "synodctl", "fence", "node1", "--yes", timeout=60)
    assert (lab.is_on("node1"), cluster.states("node2")["node1"]) == (False, "fenced")
