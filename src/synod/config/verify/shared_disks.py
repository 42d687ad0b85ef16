# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds a file system for a single kernel that several nodes would mount from the same disk."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import View, at_annotation, eligible

_CLUSTER_TYPES: Final = ("gfs2", "ocfs2")
_READ_ONLY_TYPES: Final = ("iso9660", "squashfs", "erofs")
_SHARED_NAME: Final = re.compile(
    r"/dev/(disk/by-path/(ip-|.*fc-)|disk/by-id/(wwn-|scsi-[23]|dm-uuid-(mpath|LVM)-)|mapper/mpath|drbd|rbd)"
)
"""A disk in the network, or a name that only one disk in the world has."""
_SHARED_DEVICE: Final = re.compile(r"/(session\d+|rport-[^/]+|nvme-fabrics|drbd\d+|rbd\d+)(/|$)")
"""In the path of a block device in sysfs: iSCSI, Fibre Channel, NVMe over Fabrics, DRBD and Ceph."""


def shared_disk(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report a writable mount with several instances, unless its disk may be each node's own."""
    spec, what, kind = view.spec(unit.name), unit.value("Mount", "What"), unit.value("Mount", "Type")
    if unit.annotation is None or spec is None or spec.instances == 1 or len(eligible(spec) or ()) == 1:
        return
    if kind in (*_CLUSTER_TYPES, *_READ_ONLY_TYPES) or "ro" in unit.value("Mount", "Options").split(","):
        return
    if _SHARED_NAME.match(what) or (what.startswith("/dev/") and _is_remote(view.index.root, what)):
        message = (
            f"several nodes would mount {what} as {kind or 'an unknown type'}, and overwrite each other"
        )
        hint = "set Instances=1, or Type=gfs2 if it has that file system; see synod-storage(7)"
        yield at_annotation(unit.annotation, "shared-disk", message, hint=hint)


def _is_remote(root: Path, device: str) -> bool:
    """Whether this node reaches a device, or one that it is built on, through a network."""
    names = [Path(os.path.realpath(root / device.lstrip("/"))).name]
    for name in names:
        path = Path(os.path.realpath(root / "sys/class/block" / name))
        if _SHARED_DEVICE.search(str(path)):
            return True
        with suppress(OSError):
            disk = path.parent if (path / "partition").exists() else path
            names += [one.name for one in (disk / "slaves").iterdir() if one.name not in names]
    return False
