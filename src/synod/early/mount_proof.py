# SPDX-License-Identifier: LGPL-2.1-or-later
"""Frees the file system of a mount, and proves its stop: the program of synod-mount-users@.service.

    synod-mount-users UNIT PATH

While the path is mounted, the program ends the processes that keep it busy, so that PID 1 can unmount it.

An unmount affects only the mounts to which it propagates. A container, a bind mount, or an open file after a
lazy unmount keeps the file system alive, and the kernel goes on writing to the disk. So once the path is
unmounted, the program ends those users too, and unmounts the remaining copies. It removes the unit's in-use
record only if nothing has the file system any more, and its block device can be opened exclusively
(docs/safety.md, 2.2). Otherwise it writes the reason into the record.

It changes nothing unless the agent agrees (KillMountUsers=). Each move of a mount waits for this program,
so what only a busy file system needs is in mount_users.py, which is imported on demand.
"""

import errno
import posix
import sys
import time

from synod.early import in_use
from synod.early.mount_holders import Holders, Namespace, is_on, namespaces, open_files, other_pids
from synod.early.mount_table import (
    DISK,
    EARLIER,
    MOUNT,
    Mount,
    disk_sequence,
    is_within,
    read_table,
    top_mount,
)
from synod.early.paths import IN_USE, root_directory

RELEASE_SEC = 3
"""How long the kernel may keep the device after the last user. It writes the dirty pages first."""
POLL_SEC = 0.02
MEMORY_TYPES = ("tmpfs", "ramfs")
"""No other node can write to these, and nothing tells one from the next that gets its device number."""
_NO_DEVICE = (errno.ENOENT, errno.ENXIO, errno.ENODEV, errno.ENOMEDIUM, errno.EMEDIUMTYPE)
"""The errors of a device that is gone or detached. DRBD gives the last on a secondary."""
_S_IFMT, _S_IFBLK = 0o170000, 0o060000
_TAGS = ("UUID", "LABEL", "PARTUUID", "PARTLABEL")


class FileSystem:
    """The file system of a mount that has been unmounted, as its in-use record identifies it."""

    def __init__(self, record: in_use.Record) -> None:
        """Raises OSError, and ValueError for a damaged record."""
        mount = self._mount = Mount(record[MOUNT])
        same = [one for one in read_table() if one.has_file_system_of(mount)]
        earlier = [one for one in same if one.id in record.get(EARLIER, "").split()]
        self.foreign = [one for one in earlier if mount.is_on_block_device and _are_unrelated(one, mount)]
        """The mounts that somebody had made of the same device before. They are not ours to remove."""
        # A further mount of a network file system is independent of ours, but the kernel shares their state.
        is_remote = not mount.source.startswith("/dev/")
        kept = [*earlier, *_recorded(same)]
        kept += [one for one in same if is_remote and _are_unrelated(one, mount)]
        is_reused = disk_sequence(mount.device) not in ("", record.get(DISK, ""))
        self.is_whole = not (kept or is_reused or mount.type in MEMORY_TYPES)
        """Whether the file system must leave the node. Otherwise only the copies of our mount must."""
        self._points = {mount.point, *(one.point for one in same if self.is_whole)}

    @property
    def device(self) -> str:
        """The path of the block device that must be free, or ""."""
        if not self.is_whole:
            return ""
        by_number = f"/dev/block/{self._mount.device}"  # unlike a name, it cannot lead to another disk
        return by_number if posix.access(by_number, posix.F_OK) else self._mount.source

    @property
    def name(self) -> str:
        """The device or export, for messages."""
        return self._mount.source

    def _is_ours(self, one: Mount) -> bool:
        is_copy = one.point == self._mount.point and one.root == self._mount.root
        return one.has_file_system_of(self._mount) and (self.is_whole or is_copy)

    def holders(self) -> Holders:
        """Return what still has the file system. Raises OSError.

        A namespace that has only inherited a copy keeps its processes. If it has the file system as a
        volume, they all count as users: after an unmount, their writes would go to the directory below.
        """
        every = namespaces()
        mounts = [(namespace, one) for namespace in every for one in namespace.table if self._is_ours(one)]
        volumes = [namespace for namespace, one in mounts if self._is_volume(namespace, one, every[0])]
        ids, devices = {one.id for _, one in mounts}, {self._mount.device}
        attached = {one.id for namespace in every for one in namespace.table}

        def is_user(pid: int) -> bool:
            for link, mount_id in open_files(pid, devices).items():
                is_detached = (self.is_whole or mount_id == self._mount.id) and mount_id not in attached
                if mount_id in ids or (is_detached and is_on(link, self._mount)):
                    return True
            return False

        pids = {pid for namespace in volumes for pid in namespace.pids} | set(filter(is_user, other_pids()))
        return Holders(sorted(pids), mounts)

    def _is_volume(self, namespace: Namespace, mount: Mount, own: Namespace) -> bool:
        roots = [top_mount(one.table, "/") for one in (namespace, own)]
        has_own_root = len({(root.device, root.root) for root in roots if root}) > 1
        is_inherited = any(is_within(mount.point, point) for point in self._points)
        return namespace is not own and self.is_whole and (has_own_root or not is_inherited)


def _are_unrelated(one: Mount, other: Mount) -> bool:
    """Return whether neither is a bind mount of the other. Only shared mounts, the default, show that."""
    return bool(one.groups and other.groups) and not one.groups & other.groups


def _recorded(mounts: list[Mount]) -> list[Mount]:
    """List the mounts that belong to other units of the cluster. The last of them frees the file system."""
    lines = [(in_use.read(unit) or {}).get(MOUNT) for unit in posix.listdir(f"{root_directory()}/{IN_USE}")]
    known = {(one.id, one.point) for one in map(Mount, filter(None, lines))}
    return [mount for mount in mounts if (mount.id, mount.point) in known]


def claim_problem(device: str, name: str, wait_sec: float = 0) -> str:
    """Return why a block device cannot be opened exclusively (open(2), O_EXCL); "" if it can, or is none."""
    deadline = time.monotonic() + wait_sec
    while True:
        try:
            if device.startswith("/") and posix.stat(device).st_mode & _S_IFMT == _S_IFBLK:
                posix.close(posix.open(device, posix.O_RDONLY | posix.O_EXCL))
        except OSError as error:
            if error.errno == errno.EBUSY and time.monotonic() < deadline:
                time.sleep(POLL_SEC)
                continue
            if error.errno == errno.EBUSY:
                return f"the device {name} is still in use"
            if error.errno not in _NO_DEVICE:
                return f"cannot tell whether the device {name} is free: {error.strerror}"
        return ""


def free(unit: str, file_system: FileSystem) -> str:
    """End the holders of an unmounted file system, and return why it is not free; "" if it is."""
    name, device = file_system.name, file_system.device
    if file_system.foreign:
        return f"the device {name} is also mounted on {file_system.foreign[0].point!a}"
    if device.startswith("/dev/block/") and not claim_problem(device, name):
        return ""  # every mount would have claimed the device, so there is no need to search
    holders = file_system.holders()
    if holders:
        from synod.early.mount_users import end_holders, may_end

        holders = end_holders(holders, file_system.holders) if may_end(unit, holders) else holders
    if holders:
        return f"the file system of {name} is still in use by {holders}"
    return claim_problem(device, name, RELEASE_SEC)


def check_unseen(unit: str, path: str) -> str:
    """Return why a mount that the agent has never seen may be in use, or "".

    Nothing is ended, because whatever has the device may have had it before the start.
    """
    import subprocess
    from os.path import realpath

    argv = ("systemctl", "show", "--property=What", "--value", "--", unit)
    shown = subprocess.run(argv, capture_output=True, text=True, check=False)
    if shown.returncode:
        raise OSError(f"systemctl show has ended with status {shown.returncode}")
    what = shown.stdout.strip()
    tag, _, value = what.partition("=")
    device = realpath(f"/dev/disk/by-{tag.lower()}/{value}" if tag in _TAGS else what)
    if device.startswith("/dev/"):
        mounts = [one for one in read_table() if one.source[:5] == "/dev/"]
        is_known = any(realpath(one.source) == device for one in _recorded(mounts))
        return "" if is_known else claim_problem(device, what, RELEASE_SEC)
    tops = [(space, one) for space in namespaces() if (one := top_mount(space.table, path))]
    copies = [(space, one) for space, one in tops if one.source == what and one.type not in MEMORY_TYPES]
    return f"the file system of {what} is still in use by {Holders([], copies)}" if copies else ""


def _prove(unit: str, path: str, record: in_use.Record) -> None:
    try:
        problem = free(unit, FileSystem(record)) if MOUNT in record else check_unseen(unit, path)
    except (OSError, ValueError) as error:
        problem = f"cannot tell whether its file system is still in use: {error}"
    if not problem:
        in_use.remove(unit)
    elif problem != record.get(in_use.PROBLEM):
        print(f"<3>The stop of {unit} is not proved: {problem}.")
        try:
            in_use.update(unit, {in_use.PROBLEM: problem.replace("\n", " ")})
        except FileNotFoundError:
            return  # an administrator has overridden it


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 3:
        print("usage: synod-mount-users UNIT PATH", file=sys.stderr)
        return 2
    _, unit, path = arguments
    if top_mount(read_table(), path) is not None:
        from synod.early.mount_users import free_busy

        free_busy(unit, path)
    elif (record := in_use.read(unit)) is not None:
        _prove(unit, path, record)
    return 0
