# SPDX-License-Identifier: LGPL-2.1-or-later
"""Installs examples/gfs2 by its README, on three nodes with their own kernels and ``packages.GFS2``."""

from typing import Final

from harness.cluster import NODES, Cluster, at_once
from harness.examples.document import COPY, following, read_blocks
from harness.examples.pairs import EXAMPLES
from synod.lab.kernel import SHARED_DISKS

DIRECTORY: Final = "/srv/shared"
WAIT_SEC: Final = 120.0

_EXAMPLE: Final = EXAMPLES / "gfs2"


def install(cluster: Cluster) -> None:
    """Form the cluster, and mount the file system on all nodes. Their leases are a proof."""

    def copy(node: str) -> None:
        for file in _EXAMPLE.iterdir():
            cluster.lab.write(node, f"{COPY}/{file.name}", file.read_text())

    cluster.wait_sec = WAIT_SEC
    at_once(copy)
    cluster.pretend_physical()
    follow(cluster, "Form the cluster")
    cluster.wait(lambda: len(cluster.status().get("voters", ())) == len(NODES), "all nodes vote")
    follow(cluster, "Create the file system", "Install", "Start")
    cluster.everywhere("sync")


def follow(cluster: Cluster, *sections: str) -> None:
    """Run the commands of these sections of the README."""
    found = read_blocks(_EXAMPLE / "README.md")
    blocks = [block for section in sections for block in found[section]]
    blocks = [block.replace("/dev/disk/by-id/scsi-shared-disk", SHARED_DISKS[0]) for block in blocks]
    with following(cluster, blocks, COPY) as run_next:
        for _ in blocks:
            run_next()


def activate(cluster: Cluster, node: str) -> None:
    """Give a node the volume without mounting it, for fsck.gfs2(8)."""
    busy = ("sh", "-c", "ls /sys/kernel/dlm; systemctl list-jobs --no-legend vg-shared.service")
    cluster.wait(lambda: not any(cluster.ok(one, *busy) for one in NODES), "no node uses the volume group")
    cluster.ok(node, "sh", "-c", "vgchange --lockstart shared && vgchange --activate ey shared")


def is_mounted(cluster: Cluster, node: str) -> bool:
    """Ask a node's kernel, without touching the file system."""
    return (
        cluster.lab.is_on(node) and not cluster.run(node, "grep", "-q", " gfs2 ", "/proc/mounts").returncode
    )


def wait_mounted(cluster: Cluster) -> None:
    """Wait until all nodes have the file system."""
    cluster.wait(lambda: all(is_mounted(cluster, node) for node in NODES), "all nodes have mounted", poll=1)
