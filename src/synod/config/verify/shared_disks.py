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
from synod.config.mounts import mount_settings
from synod.config.verify.view import View, at_annotation, eligible

_CLUSTER_TYPES: Final = ("gfs2", "ocfs2")
_READ_ONLY_TYPES: Final = ("iso9660", "squashfs", "erofs")
_SHARED_NAME: Final = re.compile(
    r"/dev/(disk/by-path/(ip-|.*fc-)|disk/by-id/(wwn-|scsi-[23]|dm-uuid-(mpath|LVM)-)|mapper/mpath|drbd|rbd)"
)
"""A disk in the network, or a name that only one disk in the world has."""
_SHARED_DEVICE: Final = re.compile(r"/(session\d+|rport-[^/]+|nvme-fabrics|drbd\d+|rbd\d+)(/|$)")
"""In the path of a block device in sysfs: iSCSI, Fibre Channel, NVMe over Fabrics, DRBD and Ceph."""
_PRIVATE_DEVICE: Final = re.compile(r"/(ata\d+|usb\d+|mmc_host|nvme/nvme\d+|loop\d+|z?ram\d+)(/|$)")
"""In such a path: the kinds of disk that no second machine can use. SAS and virtual disks may be shared."""


def shared_disk(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report a writable mount with several instances, unless its disk is known to be each node's own."""
    spec, what, kind = view.spec(unit.name), unit.value("Mount", "What"), unit.value("Mount", "Type")
    if unit.annotation is None or spec is None or spec.instances == 1 or len(eligible(spec) or ()) == 1:
        return
    settings = mount_settings(unit, view.index, view.host)
    if settings is None or not settings.device or settings.is_read_only:
        return
    if kind in (*_CLUSTER_TYPES, *_READ_ONLY_TYPES) or spec.is_floating:  # see the finding "overlap"
        return
    layers = list(_layers(view.index.root, settings.device))
    message = f"several nodes would mount {what} as {kind or 'an unknown type'}, and overwrite each other"
    hint = "set Instances=1, or Type=gfs2 if it has that file system; see synod-storage(7)"
    if _SHARED_NAME.match(settings.device) or any(_SHARED_DEVICE.search(path) for path, _ in layers):
        yield at_annotation(unit.annotation, "shared-disk", message, hint=hint)
    elif not all(_PRIVATE_DEVICE.search(path) for path, is_lowest in layers if is_lowest):
        message += " if they share that disk"
        yield at_annotation(unit.annotation, "maybe-shared-disk", message, hint=f"in that case, {hint}")


def _layers(root: Path, device: str) -> Iterator[tuple[str, bool]]:
    """Yield the path in sysfs of a device and of those below it, each with whether it is the lowest."""
    names = [Path(os.path.realpath(root / device.lstrip("/"))).name]
    for name in names:
        path, below = Path(os.path.realpath(root / "sys/class/block" / name)), []
        with suppress(OSError):
            disk = path.parent if (path / "partition").exists() else path
            below = [one.name for one in (disk / "slaves").iterdir()]
        names += [one for one in below if one not in names]
        yield str(path), not below
