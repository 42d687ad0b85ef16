# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the whole disks below a block device, and what else is built on them, in sysfs.

A disk is known by its WWID, which is the same on each node and on each path. So the paths of a multipath
disk are found without its map, and a new path before multipathd uses it.
"""

import os
from collections.abc import Iterator

from synod.early.disks.device import Device, list_directory, named

_UNUSABLE = ("blocked", "created-blocked", "offline", "transport-offline", "cancel", "deleted")
"""The states of a SCSI device in which a command waits or fails."""


def below(device: Device) -> Iterator[Device | None]:
    """Yield the disks under partitions and mappings, such as LVM, LUKS and multipath; None for a lost one.

    Any other device counts as a disk. DRBD and RAID write to their members on their own, on any node.
    """
    if device.attribute("partition"):
        parent = os.path.dirname(os.path.realpath(f"/sys/class/block/{device.name}"))
        yield from below(named(os.path.basename(parent)))
    elif device.name.startswith("dm-"):
        slaves = list_directory(f"/sys/class/block/{device.name}/slaves")
        for name in slaves:
            yield from below(named(name))
        if not slaves:
            yield None
    else:
        yield device if device.size_bytes else None


def wwid(disk: Device) -> str:
    """Return the identifier of a SCSI disk or an NVMe namespace, as one word; "" for other devices."""
    text = disk.attribute("device/wwid") or disk.attribute("wwid")
    return "_".join("".join(one if " " < one <= "~" else " " for one in text).split())


def all_paths() -> dict[str, list[Device]]:
    """Return the devices of each WWID. NVMe hides its paths behind one device."""
    found: dict[str, list[Device]] = {}
    for name in list_directory("/sys/block"):
        if name.startswith(("sd", "nvme")) and (disk := named(name)).attribute("hidden") != "1":
            found.setdefault(wwid(disk), []).append(disk)
    return found


def is_usable(path: Device) -> bool:
    """Return whether a path can take commands."""
    return path.attribute("device/state") not in _UNUSABLE


def above(device: Device, ends: set[Device]) -> Iterator[Device]:
    """Yield the partitions and mappings on a device that have none on them, or else the device itself.

    The walk does not pass ``ends``, or a device that something other than a mapping holds.
    """
    names = list_directory(f"/sys/class/block/{device.name}")
    partitions = [named(name) for name in names if name.startswith(device.name)]
    holders = device.holders
    if device in ends or not (partitions or holders) or not all(one.name[:3] == "dm-" for one in holders):
        yield device
    else:
        for one in (*partitions, *holders):
            yield from above(one, ends)


def has_shared_volume_group(device: Device) -> bool:
    """Return whether a logical volume is in a group that lvmlockd(8) lets all nodes change."""
    group = device.attribute("dm/name").replace("--", "/").partition("-")[0].replace("/", "-")
    return device.attribute("dm/uuid").startswith("LVM-") and os.path.exists(f"/sys/kernel/dlm/lvm_{group}")
