# SPDX-License-Identifier: LGPL-2.1-or-later
"""A rolling upgrade from the packages of the last release, with units that the old version has started."""

import pytest

from harness.builds import DPKG_INSTALL, LAST_RELEASE, copy_packages
from harness.cluster import NODES, Cluster, join_all
from synod.model.levels import SUPPORTED_LEVEL
from tests.nodes.labs import deb, needs

pytestmark = [pytest.mark.system, needs(commit=LAST_RELEASE)]

PLACE = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
AGENT = """#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Flag"><parameters/><actions/></resource-agent>' ;;
start) touch "/tmp/ocf-$OCF_RESOURCE_INSTANCE" ;;
stop) test -e "/tmp/bad-$OCF_RESOURCE_INSTANCE" || rm -f "/tmp/ocf-$OCF_RESOURCE_INSTANCE" ;;
monitor) test -e "/tmp/ocf-$OCF_RESOURCE_INSTANCE" || exit 7 ;;
esac
"""
SERVICE, ABSENT = "db.service", "mnt-absent.mount"


def resources(name: str, address: str) -> dict[str, str]:
    """Return a oneshot, a mount, an address and an OCF resource, each with the command that finds it."""
    return {
        f"{name}.service": f"test -e /tmp/role-{name}",
        f"mnt-{name}.mount": f"grep -q /mnt/{name} /proc/*/mountinfo",
        f"synod-address@{address}-24.service": f"ip -o address | grep -q {address}/",
        f"synod-ocf@{name}.service": f"test -e /tmp/ocf-{name}",
    }


def files(name: str, address: str, *, is_stuck: bool) -> dict[str, str]:
    role, mount, floating, ocf = resources(name, address)
    again = f"[Service]\nExecStopPost=/bin/ip address add {address}/32 dev lo\n"
    return {
        role: f"{PLACE}[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/touch /tmp/role-{name}\n"
        f"ExecStop=/bin/sh -c 'test ! -e /tmp/bad-{name} && rm /tmp/role-{name}'\n",
        mount: f"{PLACE}KillMountUsers={not is_stuck}\n[Mount]\nWhat={name}\nType=tmpfs\n"
        f"Where=/mnt/{name}\n",
        f"{floating}.d/test.conf": PLACE + (again if is_stuck else ""),
        f"{ocf}.d/test.conf": f"{PLACE}[X-OCF]\nAgent=ocf:test:Flag\nMonitorIntervalSec=1\n",
    }


MOVED = {SERVICE: "test -e /run/db", **resources("moved", "10.77.0.131")}
STUCK = resources("stuck", "10.77.0.132")
UNSEEN = "unseen.service"
UNITS = {
    SERVICE: f"{PLACE}[Service]\nRuntimeDirectory=db\nExecStart=/bin/sleep infinity\n",
    ABSENT: f"{PLACE}[Mount]\nWhat=/dev/absent\nWhere=/mnt/absent\n",
    UNSEEN: files("unseen", "", is_stuck=True)[UNSEEN],
    **files("moved", "10.77.0.131", is_stuck=False),
    **files("stuck", "10.77.0.132", is_stuck=True),
}
STARTED = {**MOVED, **STUCK, UNSEEN: "test -e /tmp/role-unseen"}
HOLDER = "systemd-run -u holder-{0} -p Type=exec unshare --mount sh -c 'cd /mnt/{0} && exec sleep infinity'"
"""An unmount does not reach this process, so only the proof of the stop finds it."""


def having(cluster: Cluster, unit: str) -> list[str]:
    return [node for node in NODES[:2] if cluster.run(node, "sh", "-c", STARTED[unit]).returncode == 0]


def upgrade(cluster: Cluster) -> None:
    for node in NODES:
        assert cluster.status(node)["feature_level"] == 1
        copy_packages(cluster, node, deb())
        cluster.ok(node, *DPKG_INSTALL, timeout=180)
        cluster.settle()
        cluster.wait(lambda n=node: n in cluster.active("synod-disks.service"), "synod-disks runs")
    cluster.wait(lambda: cluster.status()["feature_level"] == SUPPORTED_LEVEL, "the feature level has risen")
    cluster.wait(lambda: len(cluster.state().rows[ABSENT].disks) == len(NODES), "the devices are reported")
    cluster.wait(lambda: not cluster.status()["warnings"], "no warning is left")


def test_no_unit_restarts_and_each_later_stop_is_proved(new_lab: Cluster) -> None:
    cluster = new_lab
    cluster.everywhere("install", "-D", "/dev/stdin", "/usr/lib/ocf/resource.d/test/Flag", stdin=AGENT)
    join_all(cluster, is_fast=False)
    cluster.write_units(UNITS)
    cluster.wait_reported(STARTED)
    cluster.ok("node3", "synodctl", "start", "--wait", *STARTED)
    invocations = ("node1", "systemctl", "show", "--property=InvocationID,ActiveState", *STARTED)
    before = cluster.ok(*invocations)
    assert before.count("ActiveState=active") == len(STARTED)

    upgrade(cluster)
    assert (cluster.ok(*invocations), cluster.status()["alarms"]) == (before, [])
    cluster.ok("node3", "synodctl", "is-healthy")

    for name in ("moved", "stuck"):
        cluster.ok("node1", "sh", "-c", HOLDER.format(name))
    cluster.ok("node1", "touch", "/tmp/bad-stuck", "/tmp/bad-unseen")
    for unit in (*STUCK, *MOVED):
        assert cluster.ask("node3", "move", unit=unit, node="node2", wait=unit in MOVED)[0] == 0, unit
    assert {unit: having(cluster, unit) for unit in MOVED} == {unit: ["node2"] for unit in MOVED}

    def failed_stops() -> set[str]:
        return {one["unit"] for one in cluster.status()["alarms"] if one["kind"] == "stop-failed"}

    cluster.wait(lambda: failed_stops() == set(STUCK), "each failed stop has an alarm", 40)
    # No agent sees this failure, and reset-failed erases all of them in PID 1.
    cluster.write_units({f"synod-hold@{UNSEEN}.service.d/test.conf": "[Service]\nExecStop=\n"}, ["node1"])
    script = f"systemctl stop synod; systemctl stop {UNSEEN}; systemctl reset-failed; systemctl start synod"
    cluster.ok("node1", "sh", "-c", script)
    cluster.wait(lambda: failed_stops() == {*STUCK, UNSEEN}, "the unseen failure has an alarm", 40)
    assert {unit: having(cluster, unit) for unit in STUCK} == {unit: ["node1"] for unit in STUCK}

    role, _, _, ocf = STUCK
    repair = "rm /tmp/*-stuck; systemctl stop holder-stuck; ip address delete 10.77.0.132/32 dev lo"
    cluster.ok("node1", "sh", "-ec", repair)
    cluster.run("node1", "synodctl", "reset-failed", "--force", ocf)  # a monitor may have been faster
    cluster.ok("node1", "synodctl", "reset-failed", "--force", role)
    cluster.wait(lambda: all(having(cluster, unit) == ["node2"] for unit in STUCK), "they have moved", 40)


SLEEP = "[Service]\nExecStart=/bin/sleep infinity\n"
ADDRESS, RESOURCE, FRAIL = "synod-address@10.77.0.133-24.service", "synod-ocf@flag.service", "frail.service"
KINDS = {
    f"{ADDRESS}.d/test.conf": "[X-Synod]\nPrefer=node2:100\n",
    f"{RESOURCE}.d/test.conf": f"{PLACE}[X-OCF]\nAgent=ocf:test:Flag\nMonitorIntervalSec=1\n",
    "each.service": f"[X-Synod]\nInstances=all\nHealthCheck=true\nHealthCheckIntervalSec=1\n{SLEEP}",
    "retried.service": f"[X-Synod]\nPrefer=node3:100\nFailureExpireSec=20\nFailureRetry=yes\n"
    f"Requires={ADDRESS} {RESOURCE} each.service\nAfter={ADDRESS} {RESOURCE} each.service\n{SLEEP}",
    FRAIL: f"[X-Synod]\nPrefer=node1:30 node2:20 node3:10\nFailureLimit=1\n{SLEEP}",
}
STEADY = (ADDRESS, RESOURCE, "each.service", "retried.service")


def invocations(cluster: Cluster, *units: str) -> dict[tuple[str, str], str]:
    return {(unit, node): cluster.invocation(node, unit) for unit in units for node in cluster.active(unit)}


def test_each_kind_of_unit_outlasts_each_step_and_the_mixed_cluster_fails_over(new_lab: Cluster) -> None:
    cluster = new_lab
    cluster.everywhere("install", "-D", "/dev/stdin", "/usr/lib/ocf/resource.d/test/Flag", stdin=AGENT)
    join_all(cluster, is_fast=False)
    cluster.write_units(KINDS)
    cluster.wait_reported((*STEADY, FRAIL))
    cluster.ok("node3", "synodctl", "start", "--wait", *STEADY, FRAIL)
    cluster.wait(lambda: cluster.active("each.service") == list(NODES), "each node has an instance")
    steady, digests = invocations(cluster, *STEADY), [cluster.show(unit)["reports"] for unit in STEADY]
    assert len(steady) == len(STEADY) + len(NODES) - 1

    for node in NODES:
        frail = invocations(cluster, FRAIL)
        assert (list(frail), cluster.status(node)["feature_level"]) == ([(FRAIL, node)], 1)
        copy_packages(cluster, node, deb())
        cluster.ok(node, *DPKG_INSTALL, timeout=180)
        cluster.settle()
        assert invocations(cluster, *STEADY, FRAIL) == steady | frail, node
        # The next node still has the old version. After the last kill, the unit has failed on every node.
        cluster.ok(node, "systemctl", "kill", "--signal=KILL", FRAIL)
        cluster.wait(lambda old=frail: invocations(cluster, FRAIL) not in ({}, old), "it is recovered", 90)
        cluster.wait_observed(FRAIL)

    cluster.wait(lambda: cluster.status()["feature_level"] == SUPPORTED_LEVEL, "the feature level has risen")
    cluster.everywhere("systemctl", "daemon-reload")
    cluster.ok("node3", "synodctl", "reset-failed", FRAIL)
    cluster.wait(lambda: cluster.run("node3", "synodctl", "is-healthy").returncode == 0, "all is well", 40)
    assert [cluster.show(unit)["reports"] for unit in STEADY] == digests
    assert invocations(cluster, *STEADY) == steady
