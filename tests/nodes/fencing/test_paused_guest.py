# SPDX-License-Identifier: LGPL-2.1-or-later
"""A paused virtual machine keeps a disk that has no reservations, and loses its other units."""

import pytest

from harness.cluster import Cluster, join_all
from synod.lab.kernel import SHARED_DISKS
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, pytest.mark.core, needs(kernel=True, image="storage")]

DISK, MOUNT, OTHERS = SHARED_DISKS[0], "srv-data.mount", ("node2", "node3")
WRITES = "cd /srv/data; while :; do mktemp -p . | xargs sync; done"
UNITS = {
    MOUNT: f"[Mount]\nWhat={DISK}\nWhere=/srv/data\nType=ext4\n[X-Synod]\nPrefer=node1:100\n",
    "writer.service": f"[Service]\nExecStart=/bin/sh -c '{WRITES}'\nStandardOutput=null\n"
    f"[X-Synod]\nRequires={MOUNT}\nAfter={MOUNT}\nColocateWith={MOUNT}\n",
    "web.service": "[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\nPrefer=node1:100\n",
}


def test_the_disk_waits_for_the_return_of_its_node(module_lab: Cluster) -> None:
    cluster = module_lab

    def others_run(*argv: str) -> bool:
        return any(cluster.run(node, *argv).returncode == 0 for node in OTHERS)

    join_all(cluster, is_fast=False)
    cluster.ok("node1", "sh", "-ec", f"mkfs.ext4 -q {DISK} 100M; sync")
    cluster.place(UNITS)
    cluster.ok("node3", "synodctl", "start", "--wait", "writer.service", "web.service")
    assert cluster.active(MOUNT) == cluster.active("web.service") == ["node1"]
    assert "node1 is a virtual machine" in cluster.show(MOUNT)["reason"]

    with cluster.paused(["node1"]):
        cluster.wait(
            lambda: others_run("systemctl", "is-active", "web.service"), "web has moved", 40, poll=1
        )
        cluster.stays(lambda: not others_run("mountpoint", "/srv/data"), "no other node mounts the disk", 8)
    cluster.wait(lambda: not cluster.lab.is_on("node1") or cluster.is_settled(), "node1 is reset or back")
    cluster.power_on()
    cluster.wait(lambda: len(cluster.active("writer.service")) == 1, "the writer runs", 90, poll=1)
    cluster.stop(MOUNT)
    cluster.ok("node2", "e2fsck", "-fn", DISK)
