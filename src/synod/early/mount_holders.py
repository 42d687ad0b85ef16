# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds what keeps a file system mounted on this node: mounts in any namespace, and the users of mounts.

A process *uses* a mount if an open file, a mapped file, or its working or root directory is in it. Files are
compared by mount ID (proc_pid_fdinfo(5)). fuser(1) compares devices, and so cannot distinguish a bind mount
from the file system that it comes from.

The caller must be root and have a single thread. Source: mount_namespaces(7), setns(2).
"""

import contextlib
import ctypes
import os
from collections.abc import Collection, Iterator
from typing import NamedTuple

from synod.early.mount_table import Mount, read_table, read_text, top_mount

_CLONE_NEWNS = 0x20000
_MNT_DETACH, _UMOUNT_NOFOLLOW = 2, 8
_OWN = "/proc/self/ns/mnt"

_libc = ctypes.CDLL(None, use_errno=True)


class Namespace(NamedTuple):
    """A mount namespace. ``path`` is a file that refers to it, and ``pids`` may be empty."""

    inode: int
    path: str
    pids: list[int]
    table: list[Mount]


class OpenFile(NamedTuple):
    """A file that a process uses. ``link`` is its symbolic link in /proc."""

    mount_id: str
    link: str


def other_pids() -> list[int]:
    """List all processes but this one."""
    return sorted(int(name) for name in os.listdir("/proc") if name.isdecimal() and int(name) != os.getpid())


def namespaces() -> list[Namespace]:
    """List the caller's namespace, and then those that a thread or a bind mount keeps. Raises OSError."""
    own = Namespace(os.stat(_OWN).st_ino, _OWN, [], read_table())
    found = {own.inode: own}
    paths = [(0, mount.point) for mount in own.table if mount.type == "nsfs" and mount.root[:4] == "mnt:"]
    for pid in other_pids():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            paths += [(pid, f"/proc/{pid}/task/{name}/ns/mnt") for name in os.listdir(f"/proc/{pid}/task")]
    for pid, path in paths:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has exited
            inode = os.stat(path).st_ino
            if inode not in found:
                # /proc/PID/mountinfo would show only the mounts below the root directory of the process.
                with _entered(inode, path) as proc:
                    found[inode] = Namespace(inode, path, [], read_table("self/mountinfo", proc))
            if pid and pid not in found[inode].pids[-1:]:
                found[inode].pids.append(pid)
    return list(found.values())


@contextlib.contextmanager
def _opened(path: str, flags: int = os.O_RDONLY) -> Iterator[int]:
    fd = os.open(path, flags)
    try:
        yield fd
    finally:
        os.close(fd)


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextlib.contextmanager
def _entered(inode: int, path: str) -> Iterator[int]:
    """Run a block in a namespace, and yield a descriptor of our own /proc. Raises OSError."""
    with _opened("/proc") as proc, _opened(_OWN) as home, _opened(path) as target:
        if os.fstat(target).st_ino != inode:
            raise ProcessLookupError(path)
        _check(_libc.setns(target, _CLONE_NEWNS))
        try:
            yield proc
        finally:
            if _libc.setns(home, _CLONE_NEWNS):
                raise SystemExit("Cannot return to the mount namespace of PID 1.")


def detach(namespace: Namespace, mount: Mount) -> bool:
    """Unmount a mount and those below it, even if they are in use. Return whether it is gone."""
    try:
        with _entered(namespace.inode, namespace.path) as proc:
            for _ in namespace.table:  # a sandbox may have stacked several mounts of it on the path
                table = read_table("self/mountinfo", proc)
                if all(one.line != mount.line for one in table):
                    return True
                with _opened(mount.point, os.O_PATH | os.O_NOFOLLOW) as fd:
                    reached = _mount_id(f"self/fdinfo/{fd}", proc)
                top = top_mount(table, mount.point)
                if top is None or top.id != reached or not top.has_file_system_of(mount):
                    return False  # another file system covers it
                _check(_libc.umount2(os.fsencode(mount.point), _MNT_DETACH | _UMOUNT_NOFOLLOW))
    except OSError:
        pass  # for example, a mount that a user namespace has inherited is locked
    return False


def _mount_id(fdinfo: str, directory: int | None = None) -> str:
    return read_text(fdinfo, directory).partition("mnt_id:")[2].partition("\n")[0].strip()


def open_files(pid: int, devices: Collection[str]) -> Iterator[OpenFile]:
    """Yield the files that a process uses; of its mapped files, only those on the devices MAJOR:MINOR."""
    links, mapped = [f"/proc/{pid}/{name}" for name in ("cwd", "root", "exe")], set()
    with contextlib.suppress(OSError):  # it has exited
        links += [entry.path for entry in os.scandir(f"/proc/{pid}/fd")]
        for line in read_text(f"/proc/{pid}/maps").split("\n")[:-1]:
            span, _, _, device, inode, *_ = line.split(" ")
            if (device, inode) not in mapped and _decimal(device) in devices:
                links.append(
                    f"/proc/{pid}/map_files/" + "-".join(end.lstrip("0") for end in span.split("-"))
                )
            mapped.add((device, inode))
    for link in links:
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith("/"):
                # Unlike stat(2), O_PATH does not ask a network file system, which may hang.
                with _opened(link, os.O_PATH) as fd:
                    mount_id = _mount_id(f"/proc/self/fdinfo/{fd}")
                yield OpenFile(mount_id, link)


def _decimal(device: str) -> str:
    return ":".join(str(int(number, 16)) for number in device.split(":"))


def device_of(file: OpenFile) -> str:
    """Return MAJOR:MINOR of a file's file system, or "" if the file has been closed or cannot be read."""
    try:
        number = os.stat(file.link).st_dev
    except OSError:
        return ""
    return f"{os.major(number)}:{os.minor(number)}"
