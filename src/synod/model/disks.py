# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each node sees of the block device of a mount. disk_rules.py draws the conclusions.

The code calls such a device a *disk*, because "device" alone means a fence device.
"""

from dataclasses import dataclass, field
from typing import Final

from synod.base.codec import SINCE
from synod.base.ids import NodeName, UnitName

TEXT_LENGTH_MAX: Final = 300
"""The maximum length of each text in a Disk, in characters. It is enough for a path in /dev/disk/by-path."""
RESERVATION_LEVEL: Final = 3
"""The feature level from which nodes report file systems, and reserve disks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    """The device of a mount or swap on one node. A mount or unmount under one grant changes no field.

    Any other unit has only ``fault``, ``is_unwatched`` and the later fields, for the mounts among its parts.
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
    file_systems: tuple[tuple[UnitName, str], ...] = field(default=(), metadata={SINCE: 3})
    """The mounts whose device has a UUID that ``Row.file_systems`` lacks, each with that UUID."""
    ids: tuple[str, ...] = field(default=(), metadata={SINCE: 3})
    """The WWIDs of the whole disks below the devices. For a missing device, those that the log has."""
    sharer: str = field(default="", metadata={SINCE: 3})
    """What else uses one of those disks on the node, apart from the mounts of the cluster."""
    refusal: str = field(default="", metadata={SINCE: 3})
    """Why the node cannot reserve all that the unit writes to."""
    held: tuple[str, ...] = field(default=(), metadata={SINCE: 3})
    """The WWIDs of the disks that may have the node's key (reservations.py)."""
    epoch: int = field(default=0, metadata={SINCE: 3})
    """The epoch in that key."""
    is_reserved: bool = field(default=False, metadata={SINCE: 3})
    """Whether the node has taken all disks with that key, and does not give them up."""
    may_write: bool = field(default=False, metadata={SINCE: 3})
    """Whether it has had them reserved under a grant, and has not seen the unit down since that grant."""
    storage: str | None = field(default=None, metadata={SINCE: 3})
    """What= of a mount that may write to the data of other nodes; "" if there is none, None if unknown."""

    @property
    def is_missing(self) -> bool:
        """Whether the mount needs a block device that the node lacks."""
        return bool(self.path) and not self.size_bytes

    @property
    def is_blank(self) -> bool:
        """Whether there is nothing to record, as for a tmpfs or a healthy network file system."""
        has_disks = self.ids or self.held or self.refusal or self.file_systems or self.storage is not None
        return not (self.path or self.fault or self.is_unwatched or has_disks)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportDisks:
    """Reports the disks that have changed on a node. A blank disk withdraws the last report."""

    TAG = 171
    LEVEL = 2

    node: NodeName
    disks: tuple[Disk, ...]
