# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells what kind of storage a path is on, from the table of mounts.

It touches only the node's own disks. A network file system may hang, and a mount of the cluster must not be
busy when it is stopped.
"""

import errno
import os
from enum import Enum, auto

from synod.early.disks.io_check import is_read_only
from synod.early.mount_table import Mount, is_within

_SHARED = (
    *("nfs", "nfs4", "cifs", "smb3", "ceph", "afs", "9p", "virtiofs", "lustre", "beegfs", "gpfs", "pvfs2"),
    *("gfs2", "ocfs2", "fuse.glusterfs", "fuse.ceph", "fuse.ceph-fuse", "fuse.sshfs", "fuse.mfs"),
    *("fuse.juicefs", "fuse.s3fs", "fuse.rclone"),
)
_OWN = ("btrfs", "zfs", "bcachefs", "fuse")
"""The local file systems whose device number is not that of a block device."""
_DRBD_MAJOR = "147"
_LINKS_MAX = 40
"""The kernel's limit; see path_resolution(7)."""


class Kind(Enum):
    """Who can reach the files."""

    NONE = auto()
    """Nothing lasting is written there: it is in memory, read-only, or the upper layer of a container."""
    LOCAL = auto()
    CLUSTER = auto()
    """It comes along with a grant: an exclusive mount of the cluster, or DRBD."""
    SHARED = auto()
    """Any node can write there at any time."""


class Storage:
    """The mounts of PID 1. ``guarded`` are the mount points that the cluster mounts under a grant."""

    def __init__(self, table: list[Mount], guarded: list[str]) -> None:
        self.table, self._guarded = table, guarded
        self._at = {mount.point: mount for mount in table}

    def of_path(self, path: str) -> Kind:
        """Classify a path without symbolic links. A mount of the cluster counts while it is down, too."""
        while path not in self._guarded:
            if path in self._at:
                return self.of_mount(self._at[path])
            if path == "/":
                return Kind.LOCAL
            path = os.path.dirname(path)
        return Kind.CLUSTER

    def of_mount(self, mount: Mount) -> Kind:
        """Classify a mount of any namespace."""
        if "/" in self._at and mount.device == self._at["/"].device:
            return Kind.LOCAL
        guarded = (self._at[point] for point in self._guarded if point in self._at)
        if any(_contains(one, mount) for one in guarded) or is_on_drbd(f"/sys/dev/block/{mount.device}"):
            return Kind.CLUSTER
        if is_read_only(mount):
            return Kind.NONE
        if mount.type in _SHARED:
            return Kind.SHARED
        return Kind.LOCAL if mount.is_on_block_device or mount.type.partition(".")[0] in _OWN else Kind.NONE

    def unguarded_source(self, point: str) -> str:
        """Return what a service has mounted at a point, if a late write can reach it; else "".

        Its grant guards such a mount, but nothing reserves its disks. Raises OSError.
        """
        others = Storage(self.table, [one for one in self._guarded if one != point])
        mount = self._at.get(others.resolve(point))
        return mount.source if mount and others.of_mount(mount) in (Kind.LOCAL, Kind.SHARED) else ""

    def translate(self, mount: Mount, path: str) -> str:
        """Return the path by which PID 1 reaches a file of a mount in another namespace, if there is one."""
        inner = _rebased(path, mount.point, mount.root)
        same = (one for one in self.table if one.device == mount.device and is_within(inner, one.root))
        ours = min(same, key=lambda one: (one.point != mount.point, -len(one.root)), default=None)
        return path if ours is None else _rebased(inner, ours.root, ours.point)

    def resolve(self, path: str) -> str:
        """Follow the symbolic links of a path as far as it is local and exists. Raises OSError."""
        done, rest, links = "/", path.split("/"), 0
        while rest:
            done = os.path.normpath(os.path.join(done, rest.pop(0)))
            if self.of_path(done) is not Kind.LOCAL:
                continue
            try:
                target = os.readlink(done)
            except OSError as error:
                if error.errno in (errno.EINVAL, errno.ENOENT):
                    continue
                raise
            if (links := links + 1) > _LINKS_MAX:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            done, rest = "/" if target[0] == "/" else os.path.dirname(done), target.split("/") + rest
        return done


def _rebased(path: str, old: str, new: str) -> str:
    return os.path.normpath(os.path.join(new, os.path.relpath(path, old)))


def _contains(outer: Mount, mount: Mount) -> bool:
    """Whether a mount shows a part of another. The exports of an NFS server may share a device number."""
    is_below = is_within(mount.root, outer.root) and is_within(mount.source, outer.source)
    return mount.device == outer.device and is_below


def is_on_drbd(device: str) -> bool:
    """Whether a block device, given by its directory in sysfs, is DRBD or is stacked on it."""
    try:
        with open(f"{device}/dev", encoding="ascii") as file:
            if file.read().partition(":")[0] == _DRBD_MAJOR:
                return True
        return any(is_on_drbd(f"{device}/slaves/{name}") for name in os.listdir(f"{device}/slaves"))
    except OSError:
        return False
