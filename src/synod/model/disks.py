# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each node sees of the block device of a mount. disk_rules.py draws the conclusions.

The code calls such a device a *disk*, because "device" alone means a fence device.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName

TEXT_LENGTH_MAX: Final = 300
"""The maximum length of each text in a Disk, in characters. It is enough for a path in /dev/disk/by-path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The device of a mount or swap on one node. An ordinary mount or unmount changes no field.

    Any other unit has only ``fault`` and ``is_unwatched``, for the mounts among its parts.
    """

    unit: UnitName
    path: str = ""
    """The device in What=; empty if the mount has no block device."""
    size_bytes: int = 0
    """0 if the device is missing."""
    name: str = ""
    """The kernel's name, such as sda1. Two mounts with the same name on a node share their device."""
    identity: str = ""
    """The UUID of the mapping, the WWN or the UUID of the file system, if udev knows one of them."""
    user: str = ""
    """How something outside the cluster uses the device, such as "mounted on /mnt"; empty if it is free."""
    fault: str = ""
    """How its I/O check or that of a part has failed, until the next mount or the loss of the device."""
    is_on_demand: bool = False
    """Whether the mount's start job pulls in local units that may create the device."""
    is_unwatched: bool = False
    """Whether synod-disks.service has stopped reporting. The other fields are from its last report."""

    @property
    def is_missing(self) -> bool:
        """Whether the mount needs a block device that the node lacks."""
        return bool(self.path) and not self.size_bytes

    @property
    def is_blank(self) -> bool:
        """Whether there is nothing to record, as for a tmpfs or a healthy network file system."""
        return not (self.path or self.fault or self.is_unwatched)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportDisks:
    """Reports the disks that have changed on a node. A blank disk withdraws the last report."""

    TAG = 171
    LEVEL = 2

    node: NodeName
    disks: tuple[Disk, ...]
