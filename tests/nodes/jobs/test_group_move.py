# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mount, a service and an address move as one."""

import pytest

from harness.cluster import Cluster

pytestmark = pytest.mark.system

MOUNT, SERVICE, ADDRESS = GROUP = ("srv-till.mount", "till.service", "synod-address@10.77.0.161-24.service")
NEEDS = "".join(f"{key}={MOUNT} {ADDRESS}\n" for key in ("Requires", "After", "ColocateWith"))
UNITS = {
    MOUNT: "[X-Synod]\nPrefer=node1:20 node2:10\n"
    "[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/till\nOptions=nofail\n",
    SERVICE: f"[X-Synod]\n{NEEDS}FailureLimit=1\n[Service]\nExecStartPre=mountpoint /srv/till\n"
    "ExecStartPre=test %l != node3\nExecStart=sleep infinity\n",
}


def test_move_and_drain_wait_for_the_group_and_report_a_failed_start(cluster: Cluster) -> None:
    def synodctl(*words: str, status: int = 0, ends_on: list[str]) -> str:
        done = cluster.run("node3", "synodctl", *words)
        assert (done.returncode, list(map(cluster.active, GROUP))) == (status, [ends_on] * 3), done.stderr
        return done.stderr

    with cluster.units(UNITS):
        try:
            cluster.wait_reported([ADDRESS])
            assert "next start will be on node1" in synodctl("move", SERVICE, "node1", ends_on=[])
            synodctl("start", "--wait", *GROUP, ends_on=["node1"])
            assert "to stop on node1" in synodctl("move", "--wait", SERVICE, ends_on=["node2"])
            said = synodctl("move", "--wait", ADDRESS, "node3", status=1, ends_on=["node1"])
            assert f"{SERVICE} runs on node1, not on node3, where it failed" in said
            synodctl("drain", "--wait", "node1", ends_on=["node2"])
            synodctl("stop", "--wait", *GROUP, ends_on=[])
        finally:
            cluster.request("node3", "undrain", node="node1")
            cluster.stop(ADDRESS)
