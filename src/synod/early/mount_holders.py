# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds what keeps a file system mounted on this node: mounts in any namespace, and the users of mounts.

A process *uses* a mount if an open file, a mapped file, or its working or root directory is in it. Files are
compared by mount ID (proc_pid_fdinfo(5)). fuser(1) compares devices, and so cannot distinguish a bind mount
from the file system that it comes from.

system_calls is imported on demand, and always before a namespace is entered. The proof for a block device
that is free needs none of it, and ctypes would add a quarter to its time.

The caller must be root and have a single thread. Source: mount_namespaces(7), setns(2).
"""

import posix

from synod.early.mount_table import Mount, read_table, read_text, top_mount

NAMED_MAX = 5
_CLONE_NEWNS = 0x20000
_MNT_DETACH, _UMOUNT_NOFOLLOW = 2, 8
_MINOR_BITS = 20
_OWN = "/proc/self/ns/mnt"
_EXITED = (FileNotFoundError, ProcessLookupError)


class Namespace:
    """A mount namespace. ``path`` is a file that refers to it, and ``pids`` may be empty."""

    __slots__ = ("inode", "path", "pids", "table")

    def __init__(self, inode: int, path: str, table: list[Mount]) -> None:
        self.inode, self.path, self.table = inode, path, table
        self.pids: list[int] = []


class Holders:
    """The processes that must end, and the mounts that must then be unmounted. False if there is nothing."""

    __slots__ = ("kernel_users", "mounts", "pids")

    def __init__(
        self, pids: list[int], mounts: list[tuple[Namespace, Mount]], kernel_users: tuple[str, ...] = ()
    ) -> None:
        self.pids, self.mounts = pids, mounts
        self.kernel_users = kernel_users
        """Loop devices and swap files, which only an administrator removes."""

    def __bool__(self) -> bool:
        return bool(self.pids or self.mounts or self.kernel_users)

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
        name = "".join(one if " " <= one <= "~" else "?" for one in read_text(f"/proc/{pid}/comm").strip())
    except OSError:
        name = "?"
    return f"{name} (PID {pid})"


def other_pids() -> list[int]:
    """List all processes but this one."""
    return sorted({int(name) for name in posix.listdir("/proc") if name.isdecimal()} - {posix.getpid()})


def namespaces() -> list[Namespace]:
    """List the caller's namespace, and then those that a thread or a bind mount keeps. Raises OSError."""
    own = Namespace(posix.stat(_OWN).st_ino, _OWN, read_table())
    found = {own.inode: own}
    paths = [(0, mount.point) for mount in own.table if mount.type == "nsfs" and mount.root[:4] == "mnt:"]
    for pid in other_pids():
        try:
            paths += [
                (pid, f"/proc/{pid}/task/{name}/ns/mnt") for name in posix.listdir(f"/proc/{pid}/task")
            ]
        except _EXITED:
            continue
    for pid, path in paths:
        try:
            inode = posix.stat(path).st_ino
            if inode not in found:
                # /proc/PID/mountinfo would show only the mounts below the root directory of the process.
                with _Entered(inode, path) as proc:
                    found[inode] = Namespace(inode, path, read_table("self/mountinfo", proc))
        except _EXITED:
            continue
        if pid and pid not in found[inode].pids[-1:]:
            found[inode].pids.append(pid)
    return list(found.values())


class _Opened:
    """A descriptor for the duration of a block. Raises OSError."""

    def __init__(self, path: str, flags: int = posix.O_RDONLY) -> None:
        self._fd = posix.open(path, flags)

    def __enter__(self) -> int:
        return self._fd

    def __exit__(self, *_: object) -> None:
        posix.close(self._fd)


class _Entered:
    """Runs a block in a namespace, with a descriptor of our own /proc. Raises OSError."""

    def __init__(self, inode: int, path: str) -> None:
        from synod.early.system_calls import setns

        self._inode, self._path, self._setns = inode, path, setns

    def __enter__(self) -> int:
        with _Opened("/proc") as proc, _Opened(_OWN) as home, _Opened(self._path) as target:
            if posix.fstat(target).st_ino != self._inode:
                raise ProcessLookupError(self._path)
            self._setns(target, _CLONE_NEWNS)
            self._proc, self._home = posix.dup(proc), posix.dup(home)
        return self._proc

    def __exit__(self, *_: object) -> None:
        try:
            self._setns(self._home, _CLONE_NEWNS)
        except OSError:
            raise SystemExit("Cannot return to the mount namespace of PID 1.") from None
        posix.close(self._proc)
        posix.close(self._home)


def detach(namespace: Namespace, mount: Mount) -> bool:
    """Unmount a mount and those below it, even if they are in use. Return whether it is gone."""
    from synod.early.system_calls import umount2

    try:
        with _Entered(namespace.inode, namespace.path) as proc:
            for _ in namespace.table:  # a sandbox may have stacked several mounts of it on the path
                table = read_table("self/mountinfo", proc)
                if all(one.line != mount.line for one in table):
                    return True
                with _Opened(mount.point, posix.O_PATH | posix.O_NOFOLLOW) as fd:
                    reached = _mount_id(f"self/fdinfo/{fd}", proc)
                top = top_mount(table, mount.point)
                if top is None or top.id != reached or not top.has_file_system_of(mount):
                    return False  # another file system covers it
                umount2(mount.point.encode("utf-8", "surrogateescape"), _MNT_DETACH | _UMOUNT_NOFOLLOW)
    except OSError:
        pass  # for example, a mount that a user namespace has inherited is locked
    return False


def _mount_id(fdinfo: str, directory: int | None = None) -> str:
    return read_text(fdinfo, directory).partition("mnt_id:")[2].partition("\n")[0].strip()


def open_files(pid: int, devices: set[str]) -> dict[str, str]:
    """Map the link in /proc of each file that a process uses to the ID of its mount.

    Of the mapped files, only those on the devices MAJOR:MINOR are included.
    """
    links = [f"/proc/{pid}/{name}" for name in ("cwd", "root", "exe")]
    try:
        links += [f"/proc/{pid}/fd/{name}" for name in posix.listdir(f"/proc/{pid}/fd")]
        links += _mapped_files(pid, devices)
    except OSError:
        pass  # it has exited
    found = {}
    for link in links:
        try:
            if posix.readlink(link).startswith("/"):
                # Unlike stat(2), O_PATH does not ask a network file system, which may hang.
                with _Opened(link, posix.O_PATH) as fd:
                    found[link] = _mount_id(f"/proc/self/fdinfo/{fd}")
        except OSError:
            continue
    return found


def _mapped_files(pid: int, devices: set[str]) -> list[str]:
    maps = read_text(f"/proc/{pid}/maps")
    wanted = {":".join(f"{int(number):02x}" for number in device.split(":")) for device in devices}
    spans = {}
    for line in maps.split("\n")[:-1] if any(device in maps for device in wanted) else ():
        span, _, _, device, inode, *_ = line.split(" ")
        if device in wanted:
            spans[device, inode] = "-".join(end.lstrip("0") for end in span.split("-"))
    return [f"/proc/{pid}/map_files/{span}" for span in spans.values()]


def is_on(link: str, mount: Mount) -> bool:
    """Return whether a file is on a mount's file system; False if it has been closed or cannot be read."""
    try:
        number = posix.stat(link).st_dev
        major, minor = posix.major(number), posix.minor(number)
        if mount.type == "btrfs" and not major:
            major, minor = _superblock_device(link)
    except OSError:
        return False
    return f"{major}:{minor}" == mount.device


def _superblock_device(link: str) -> tuple[int, int]:
    """Return the device that mountinfo shows for a file. stat(2) has another for each subvolume of btrfs."""
    from synod.early.system_calls import inotify_watch

    fd = inotify_watch(link.encode())
    try:
        number = read_text(f"/proc/self/fdinfo/{fd}").partition(" sdev:")[2].partition(" ")[0]
    finally:
        posix.close(fd)
    return divmod(int(number, 16), 1 << _MINOR_BITS)
