# SPDX-License-Identifier: LGPL-2.1-or-later
"""Forms a pair that fences through a disk, by the commands of examples/shared-disk.

The lab has three nodes with their own kernels and the packages of ``harness.packages.STORAGE``. The third
is the iSCSI target, and no member. To part the pair but not its disks: ``lab.cut(a, b)``.
"""

from dataclasses import replace
from typing import Final

from harness import iscsi
from harness.cluster import Cluster, at_once
from harness.examples.document import COPY, following, read_blocks
from harness.examples.pairs import EXAMPLES
from synod.lab.kernel import PRIVATE_DISKS
from synod.lab.process import LabError

PAIR: Final = ("node1", "node2")
ARRAY: Final = "node3"
METHODS: Final = {"sbd": "With sbd", "scsi": "With SCSI reservations"}
"""The section of the README for each method."""
DATA_LUN, SBD_LUN = 0, 1
WAIT_SEC: Final = 90.0

_EXAMPLE: Final = EXAMPLES / "shared-disk"
_SETTLED: Final = "/run/synod-fence-disk/settled"
_LUNS: Final = {"/dev/disk/by-id/scsi-data-disk": DATA_LUN, "/dev/disk/by-id/scsi-small-disk": SBD_LUN}


def form_pair(machines: Cluster, method: str) -> Cluster:
    """Return the pair, once each node can fence the other. ``method`` is a key of METHODS."""
    pair = connect(machines)
    if method == "sbd":  # it frees no data of a virtual machine
        pair.pretend_physical()
    follow(pair, "Form the pair", METHODS[method], "Watch the disk")
    wait_ready(pair)
    return pair


def connect(machines: Cluster) -> Cluster:
    """Give the pair its disks and the example's files. Return it as a ``Cluster`` that is not formed yet."""
    pair = replace(machines, members=PAIR, wait_sec=WAIT_SEC)
    for lun in _LUNS.values():
        iscsi.export(pair, ARRAY, PRIVATE_DISKS[lun], lun)

    def prepare(node: str) -> None:
        for lun in _LUNS.values():
            iscsi.login(pair, node, ARRAY, lun)
        # In this kernel the default is 1, unlike in Debian's others.
        pair.lab.write(node, "/etc/modprobe.d/softdog.conf", "options softdog nowayout=0\n")
        for file in _EXAMPLE.glob("*.fence"):
            pair.lab.write(node, f"{COPY}/{file.name}", _with_disks(pair, file.read_text()))

    at_once(prepare, PAIR)
    return pair


def follow(pair: Cluster, *sections: str) -> None:
    """Run the commands of these sections of the README."""
    found = read_blocks(_EXAMPLE / "README.md")
    blocks = [_with_disks(pair, block) for section in sections for block in found[section]]
    with following(pair, blocks, COPY) as run_next:
        for _ in blocks:
            run_next()
    pair.everywhere("sync")


def is_ready(pair: Cluster) -> bool:
    """Return whether both nodes vote, watch their disk and can fence each other."""
    try:
        return (
            pair.is_settled()
            and all(pair.run(node, "test", "-e", _SETTLED).returncode == 0 for node in PAIR)
            and pair.have_devices()
            and all({*pair.status(node).get("voters", ())} >= {*PAIR} for node in PAIR)
        )
    except LabError:  # a node has been reset meanwhile
        return False


def wait_ready(pair: Cluster) -> None:
    """Wait until ``is_ready``. Call this after each boot of a node."""
    pair.wait(lambda: is_ready(pair), "both nodes vote and watch the disk", 2 * WAIT_SEC, poll=1)


def disk(pair: Cluster, lun: int = DATA_LUN) -> str:
    """Return the path of a disk on both nodes. That of DATA_LUN is free for a file system."""
    return iscsi.device(pair, ARRAY, lun)


def _with_disks(pair: Cluster, text: str) -> str:
    for documented, lun in _LUNS.items():
        text = text.replace(documented, disk(pair, lun))
    return text
