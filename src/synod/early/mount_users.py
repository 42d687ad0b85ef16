# SPDX-License-Identifier: LGPL-2.1-or-later
"""Frees the file system of a mount, and proves its stop: the program of synod-mount-users@.service.

    synod-mount-users UNIT PATH

While the path is mounted, the program ends the processes that keep it busy, so that PID 1 can unmount it.

An unmount affects only the mounts to which it propagates. A container, a bind mount, or an open file after a
lazy unmount keeps the file system alive, and the kernel goes on writing to the disk. So once the path is
unmounted, the program ends those users too, and unmounts the remaining copies. It removes the unit's in-use
record only if nothing has the file system any more, and its block device can be opened exclusively
(docs/safety.md, 2.2). Otherwise it writes the reason into the record.

It changes nothing unless the agent agrees (KillMountUsers=).
"""

import contextlib
import errno
import glob
import os
import re
import select
import signal
import stat
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from synod.early import in_use
from synod.early.agent_call import call
from synod.early.mount_holders import Namespace, detach, device_of, namespaces, open_files, other_pids
from synod.early.mount_table import (
    DISK,
    EARLIER,
    MOUNT,
    Mount,
    disk_sequence,
    read_table,
    read_text,
    top_mount,
    with_submounts,
)
from synod.early.paths import IN_USE, root_directory

AGENT_SEC = 5
# Each round has its signals, and the seconds to wait. An interactive shell ignores SIGTERM, but not SIGHUP.
# SIGKILL is repeated for the processes that were forked meanwhile.
ROUNDS = (
    ((signal.SIGTERM, signal.SIGHUP, signal.SIGCONT), 2),
    ((signal.SIGKILL,), 1),
    ((signal.SIGKILL,), 1),
)
RELEASE_SEC = 3
"""How long the kernel may keep the device after the last user. It writes the dirty pages first."""
POLL_SEC = 0.02
PROTECTED_GROUPS = ("/synod.service\n", "/synod-watchdog.service\n")
NAMED_MAX = 5
MEMORY_TYPES = ("tmpfs", "ramfs")
"""No other node can write to these, and nothing tells one from the next that gets its device number."""
_TAGS = ("UUID", "LABEL", "PARTUUID", "PARTLABEL")
_NO_DEVICE = (errno.ENOENT, errno.ENXIO, errno.ENODEV, errno.ENOMEDIUM, errno.EMEDIUMTYPE)
"""The errors of a device that is gone or detached. DRBD gives the last on a secondary."""


class Holders(NamedTuple):
    """The processes that must end, and the mounts that must then be unmounted."""

    pids: list[int]
    mounts: list[tuple[Namespace, Mount]]
    kernel_users: tuple[str, ...] = ()
    """Loop devices and swap files, which only an administrator removes."""

    def __str__(self) -> str:
        names = [*map(describe, self.pids), *self.kernel_users]
        for namespace, mount in self.mounts:
            place = f" in the namespace of {describe(namespace.pids[0])}" if namespace.pids else ""
            names.append(f"a mount on {mount.point!a}{place}")
        more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
        return ", ".join(names[:NAMED_MAX]) + more


def describe(pid: int) -> str:
    """Return the printable name and the PID of a process."""
    try:
        name = re.sub(r"[^ -~]", "?", read_text(f"/proc/{pid}/comm").strip())
    except OSError:
        name = "?"
    return f"{name} (PID {pid})"


@contextlib.contextmanager
def pidfd(pid: int) -> Iterator[int]:
    """Open a process, so that no signal reaches a later process with its PID. Raises OSError."""
    fd = os.pidfd_open(pid)
    try:
        yield fd
    finally:
        os.close(fd)


def is_protected(pid: int) -> bool:
    """Return whether the node depends on this process. Raises OSError if it has exited."""
    return pid == 1 or read_text(f"/proc/{pid}/cgroup").endswith(PROTECTED_GROUPS)


def _is_within(path: str, directory: str) -> bool:
    return (path + "/").startswith(directory.rstrip("/") + "/")


def busy_users(path: str) -> Holders:
    """Return the users of the mounts at and below a path, and of the copies that an unmount would remove."""
    own, *others = namespaces()
    top = top_mount(own.table, path)
    mounts = with_submounts(own.table, top) if top else []
    for namespace in others:
        copy = top_mount(namespace.table, path)
        below = with_submounts(namespace.table, copy) if copy else []
        mounts += [one for one in below if any(one.groups & ours.groups for ours in mounts)]
    ids, devices = {mount.id for mount in mounts}, {mount.device for mount in mounts}
    pids = [pid for pid in other_pids() if any(file.mount_id in ids for file in open_files(pid, devices))]
    return Holders(pids, [], tuple(_kernel_users(path)))


def _kernel_users(path: str) -> Iterator[str]:
    """Describe the loop devices and swap areas whose files are below a path."""
    for file in sorted(glob.glob("/sys/block/loop*/loop/backing_file")):
        with contextlib.suppress(OSError):  # it has been detached
            if _is_within(read_text(file), path):
                yield f"the loop device /dev/{file.split('/')[3]}"
    with contextlib.suppress(OSError):  # a kernel without swap
        for line in read_text("/proc/swaps").split("\n")[1:-1]:
            if _is_within(name := line.split()[0].replace("\\040", " "), path):
                yield f"the swap file {name!a}"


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
        return by_number if os.path.exists(by_number) else self._mount.source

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
        ids, devices = {one.id for _, one in mounts}, (self._mount.device,)
        attached = {one.id for namespace in every for one in namespace.table}

        def is_user(pid: int) -> bool:
            for file in open_files(pid, devices):
                may_be_ours = self.is_whole or file.mount_id == self._mount.id
                is_detached = may_be_ours and file.mount_id not in attached
                if file.mount_id in ids or (is_detached and device_of(file) in devices):
                    return True
            return False

        pids = {pid for namespace in volumes for pid in namespace.pids} | set(filter(is_user, other_pids()))
        return Holders(sorted(pids), mounts)

    def _is_volume(self, namespace: Namespace, mount: Mount, own: Namespace) -> bool:
        roots = [top_mount(one.table, "/") for one in (namespace, own)]
        has_own_root = len({(root.device, root.root) for root in roots if root}) > 1
        is_inherited = any(_is_within(mount.point, point) for point in self._points)
        return namespace is not own and self.is_whole and (has_own_root or not is_inherited)


def _are_unrelated(one: Mount, other: Mount) -> bool:
    """Return whether neither is a bind mount of the other. Only shared mounts, the default, show that."""
    return bool(one.groups and other.groups) and not one.groups & other.groups


def _recorded(mounts: list[Mount]) -> list[Mount]:
    """List the mounts that belong to other units of the cluster. The last of them frees the file system."""
    lines = [(in_use.read(unit) or {}).get(MOUNT) for unit in os.listdir(f"{root_directory()}/{IN_USE}")]
    known = {(one.id, one.point) for one in map(Mount, filter(None, lines))}
    return [mount for mount in mounts if (mount.id, mount.point) in known]


def _signal(pids: list[int], signals: tuple[signal.Signals, ...], seconds: float) -> None:
    """Signal processes, and wait for their end."""
    with contextlib.ExitStack() as stack:
        signalled = []
        for pid in pids:
            with contextlib.suppress(OSError):
                process = stack.enter_context(pidfd(pid))
                if not is_protected(pid):
                    print(f"<4>Sending {signals[0].name} to {describe(pid)}.")
                    for number in signals:
                        signal.pidfd_send_signal(process, number)
                    signalled.append(process)
        deadline = time.monotonic() + seconds
        for process in signalled:
            poll = select.poll()
            poll.register(process)
            poll.poll(max(deadline - time.monotonic(), 0) * 1000)


def end_holders(holders: Holders, find: Callable[[], Holders]) -> Holders:
    """End the processes as ROUNDS says, and unmount the mounts. Return what is left."""
    for signals, seconds in ROUNDS:
        pids = holders.pids
        for namespace, mount in () if pids else holders.mounts:
            print(f"<4>Unmounting {Holders([], [(namespace, mount)])}.")
            if not detach(namespace, mount) and 1 not in namespace.pids:
                pids = [*pids, *namespace.pids]  # the mount ends with the namespace
        _signal(sorted(set(pids)), signals, seconds)
        holders = find()
        if not any(holders):
            return holders
    if holders.pids or not any(detach(*one) for one in list(holders.mounts)):
        return holders
    return find()


def may_end(unit: str, holders: Holders) -> bool:
    """Report the holders to the agent, and return whether it allows ending them."""
    return call("mount-busy", {"unit": unit, "users": str(holders)}, AGENT_SEC)[0]


def claim_problem(device: str, name: str, wait_sec: float = 0) -> str:
    """Return why a block device cannot be opened exclusively (open(2), O_EXCL); "" if it can, or is none."""
    deadline = time.monotonic() + wait_sec
    while True:
        try:
            if device.startswith("/") and stat.S_ISBLK(os.stat(device).st_mode):
                os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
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
    if any(holders) and may_end(unit, holders):
        holders = end_holders(holders, file_system.holders)
    if any(holders):
        return f"the file system of {name} is still in use by {holders}"
    return claim_problem(device, name, RELEASE_SEC)


def check_unseen(unit: str, path: str) -> str:
    """Return why a mount that the agent has never seen may be in use, or "".

    Nothing is ended, because whatever has the device may have had it before the start.
    """
    argv = ("systemctl", "show", "--property=What", "--value", "--", unit)
    what = subprocess.run(argv, capture_output=True, text=True, check=True).stdout.strip()
    tag, _, value = what.partition("=")
    device = os.path.realpath(f"/dev/disk/by-{tag.lower()}/{value}" if tag in _TAGS else what)
    if device.startswith("/dev/"):
        mounts = [one for one in read_table() if one.source[:5] == "/dev/"]
        is_known = any(os.path.realpath(one.source) == device for one in _recorded(mounts))
        return "" if is_known else claim_problem(device, what, RELEASE_SEC)
    tops = [(space, one) for space in namespaces() if (one := top_mount(space.table, path))]
    copies = [(space, one) for space, one in tops if one.source == what and one.type not in MEMORY_TYPES]
    return f"the file system of {what} is still in use by {Holders([], copies)}" if copies else ""


def _prove(unit: str, path: str, record: in_use.Record) -> None:
    try:
        problem = free(unit, FileSystem(record)) if MOUNT in record else check_unseen(unit, path)
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        problem = f"cannot tell whether its file system is still in use: {error}"
    if not problem:
        in_use.remove(unit)
    elif problem != record.get(in_use.PROBLEM):
        print(f"<3>The stop of {unit} is not proved: {problem}.")
        with contextlib.suppress(FileNotFoundError):  # an administrator has overridden it
            in_use.update(unit, {in_use.PROBLEM: problem.replace("\n", " ")})


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 3:
        print("usage: synod-mount-users UNIT PATH", file=sys.stderr)
        return 2
    _, unit, path = arguments
    if top_mount(read_table(), path) is None:
        if (record := in_use.read(unit)) is not None:
            _prove(unit, path, record)
    elif not any(users := busy_users(path)):
        print(f"No process uses {unit}. Look for NFS exports: exportfs -v")
    elif may_end(unit, users):
        end_holders(users, lambda: busy_users(path))
    return 0
