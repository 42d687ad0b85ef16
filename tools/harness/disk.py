# SPDX-License-Identifier: LGPL-2.1-or-later
"""A disk that several nodes of a lab share."""

import contextlib
import tempfile
from collections.abc import Iterator

from harness.cluster import Cluster
from synod.lab import process


@contextlib.contextmanager
def loop_device(label: str) -> Iterator[str]:
    """Yield MAJOR:MINOR of a loop device with an empty ext4 of 512 MiB. Raises SynodError."""

    def run(*argv: str) -> str:
        return process.run(argv, timeout=60, what=f"run {argv[0]}").strip()

    with tempfile.NamedTemporaryFile(prefix="synod-disk-") as image:
        run("mkfs.ext4", "-q", "-L", label, image.name, "512M")
        device = run("losetup", "--find", "--show", image.name)
    try:
        yield run("stat", "--format=%Hr:%Lr", device)
    finally:
        run("losetup", "--detach", device)


def attach(cluster: Cluster, node: str, label: str, numbers: str) -> None:
    """Create /dev/disk/by-label/LABEL on a node, now and at each boot. A container has no udev."""
    rule = f"b /dev/disk/by-label/{label} 0600 - - - {numbers}\n"
    cluster.lab.write(node, "/etc/tmpfiles.d/disk.conf", rule)
    cluster.ok(node, "systemd-tmpfiles", "--create", "disk.conf")
