# SPDX-License-Identifier: LGPL-2.1-or-later
"""A rolling upgrade from the packages of the last release, with units that the old version has started."""

import pytest

from harness.builds import DPKG_INSTALL, LAST_RELEASE, copy_packages
from harness.cluster import NODES, Cluster, join_all
from synod.model.levels import SUPPORTED_LEVEL
from tests.nodes.labs import deb, needs

pytestmark = [pytest.mark.system, pytest.mark.core, needs(commit=LAST_RELEASE)]

AGENT = """#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Flag"><parameters/><actions/></resource-agent>' ;;
start) touch /tmp/flag ;;
stop) rm -f /tmp/flag ;;
monitor) test -e /tmp/flag || exit 7 ;;
esac
"""
ROLES_AGENT = """#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Roles"><parameters/><actions/></resource-agent>' ;;
start) echo 0 >/tmp/roles && crm_master -l reboot -v 1 ;;
promote) echo 8 >/tmp/roles ;;
demote) echo 0 >/tmp/roles ;;
stop) rm -f /tmp/roles ;;
monitor) test -e /tmp/roles || exit 7; crm_master -l reboot -v 1 && exit "$(cat /tmp/roles)" ;;
esac
"""
PLACE = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
SLEEP = "[Service]\nExecStart=/bin/sleep infinity\n"
ADDRESS, RESOURCE = "synod-address@10.77.0.131-24.service", "synod-ocf@flag.service"
CLONE, PROMOTED = "synod-ocf@roles.service", "synod-ocf-promoted@roles.service"
PROBES = {
    "role.service": "test -e /tmp/role",
    "mnt-data.mount": "grep -q /mnt/data /proc/mounts",
    ADDRESS: "ip -o address | grep -q 10.77.0.131/",
    RESOURCE: "test -e /tmp/flag",
    PROMOTED: "grep -qs 8 /tmp/roles",
}
"""The units that leave something behind unless their stop works, each with the command that finds it."""
FRAIL = "frail.service"
STEADY = (*PROBES, CLONE, "each.service", "floating.service", "user.service")
NEEDS = f"{ADDRESS} {RESOURCE} each.service"
UNITS = {
    "role.service": f"{PLACE}[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/touch /tmp/role\n"
    "ExecStop=/bin/rm -f /tmp/role\n",
    "mnt-data.mount": f"{PLACE}[Mount]\nWhat=data\nType=tmpfs\nWhere=/mnt/data\n",
    f"{ADDRESS}.d/test.conf": PLACE,
    f"{RESOURCE}.d/test.conf": f"{PLACE}[X-OCF]\nAgent=ocf:test:Flag\nMonitorIntervalSec=1\n",
    f"{CLONE}.d/test.conf": "[X-Synod]\nInstances=all\n[X-OCF]\nAgent=ocf:test:Roles\nPromotable=yes\n"
    "Notify=yes\nMonitorIntervalSec=1\n",
    f"{PROMOTED}.d/test.conf": PLACE,
    "each.service": f"[X-Synod]\nInstances=all\nHealthCheck=true\nHealthCheckIntervalSec=1\n{SLEEP}",
    "floating.service": f"[X-Synod]\nAllowOverlap=yes\nPrefer=node2:100\n{SLEEP}",
    "user.service": f"[X-Synod]\nPrefer=node3:100\nRequires={NEEDS}\nAfter={NEEDS}\n{SLEEP}",
    FRAIL: f"[X-Synod]\nPrefer=node1:30 node2:20 node3:10\nFailureLimit=1\n{SLEEP}",
}


def invocations(cluster: Cluster) -> dict[str, str]:
    show = ("systemctl", "show", "--property=Id,InvocationID,ActiveState", "synod-shutdown.service", *STEADY)
    return {node: cluster.ok(node, *show) for node in NODES}


def test_no_unit_restarts_and_the_mixed_cluster_fails_over(new_lab: Cluster) -> None:
    cluster = new_lab
    for name, text in (("Flag", AGENT), ("Roles", ROLES_AGENT)):
        cluster.everywhere("install", "-D", "/dev/stdin", f"/usr/lib/ocf/resource.d/test/{name}", stdin=text)
    join_all(cluster, is_fast=False)
    cluster.write_units(UNITS)
    cluster.wait_reported((*STEADY, FRAIL))
    cluster.ok("node3", "synodctl", "start", "--wait", *STEADY, FRAIL)
    cluster.wait(lambda: cluster.active("each.service") == list(NODES), "each node has an instance")
    before, digests = invocations(cluster), [cluster.show(unit)["reports"] for unit in STEADY]
    assert cluster.active(FRAIL) == ["node1"]

    for node, following in zip(NODES, (*NODES[1:], None), strict=True):
        agent = cluster.invocation(node, "synod.service")
        copy_packages(cluster, node, deb())
        cluster.ok(node, *DPKG_INSTALL, timeout=180)
        cluster.settle()
        assert cluster.invocation(node, "synod.service") != agent
        assert invocations(cluster) == before, node
        if following is not None:  # it still has the old version
            cluster.ok(node, "systemctl", "kill", "--signal=KILL", FRAIL)
            cluster.wait(lambda to=following: cluster.active(FRAIL) == [to], "the unit is recovered")

    cluster.wait(lambda: cluster.status()["feature_level"] == SUPPORTED_LEVEL, "the level is the new one")
    cluster.ok("node3", "synodctl", "reset-failed", FRAIL)
    cluster.wait(lambda: cluster.run("node3", "synodctl", "is-healthy").returncode == 0, "all is well", 40)
    assert [cluster.show(unit)["reports"] for unit in STEADY] == digests
    assert invocations(cluster) == before

    cluster.ok("node3", "synodctl", "drain", "--wait", "node1")
    for unit, probe in PROBES.items():
        having = [node for node in NODES if cluster.run(node, "sh", "-c", probe).returncode == 0]
        assert having == ["node2"], unit
