# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kernel's table of mounts, and the keys that identify a file system in the in-use record of its mount.

Source: proc_pid_mountinfo(5); the kernel's Documentation/ABI/stable/sysfs-block, "diskseq".
"""

import posix

from synod.early.in_use import Record

MOUNT = "mount"
"""The key for the mount's line in the table. A record lacks it if the agent has never seen the mount."""
EARLIER = "earlier"
"""The key for the IDs of the mounts of the same file system that were there before."""
DISK = "disk"
"""The key for the sequence number of the block device, which the kernel never reuses."""


class Mount:
    """A line of the table."""

    __slots__ = ("device", "groups", "id", "line", "parent", "point", "root", "source", "type")

    def __init__(self, line: str) -> None:
        """Raises ValueError for a malformed line."""
        head, _, tail = line.partition(" - ")
        self.line = line
        self.id, self.parent, self.device, root, point, _, *tags = head.split(" ")
        self.type, source, *_ = tail.split(" ")
        self.root, self.point, self.source = _unescape(root), _unescape(point), _unescape(source)
        self.groups = frozenset(tag.partition(":")[2] for tag in tags if ":" in tag)
        """The peer groups from which the mount receives unmounts."""

    @property
    def is_on_block_device(self) -> bool:
        """Whether ``device`` is the number of a block device. The others are reused as soon as possible."""
        return not self.device.startswith("0:")

    def has_file_system_of(self, other: "Mount") -> bool:
        """Return whether two mounts show the same file system, or parts of it."""
        is_same = (self.device, self.type) == (other.device, other.type)
        # The source of a network file system includes the directory that was mounted.
        is_related = self.source.partition(":/")[0] == other.source.partition(":/")[0]
        return is_same and (self.is_on_block_device or is_related)


def _unescape(field: str) -> str:
    if "\\" not in field:
        return field
    first, *rest = field.split("\\")
    return first + "".join(chr(int(part[:3], 8)) + part[3:] for part in rest)


def read_text(path: str, directory: int | None = None) -> str:
    """Return the contents of a file, whose path may be relative to an open directory. Raises OSError."""
    fd, chunks = posix.open(path, posix.O_RDONLY | posix.O_CLOEXEC, dir_fd=directory), []
    try:
        while chunk := posix.read(fd, 1 << 16):
            chunks.append(chunk)
    finally:
        posix.close(fd)
    return b"".join(chunks).decode("utf-8", "surrogateescape")


def read_table(path: str = "/proc/self/mountinfo", directory: int | None = None) -> list[Mount]:
    """Return the mounts of a namespace, in the order in which they were made. Raises OSError."""
    return [Mount(line) for line in read_text(path, directory).split("\n")[:-1]]


def is_within(path: str, directory: str) -> bool:
    """Return whether a path is a directory, or is below it."""
    return (path + "/").startswith(directory.rstrip("/") + "/")


def top_mount(table: list[Mount], path: str) -> Mount | None:
    """Return the mount that a path leads to, if the path is a mount point. An automount does not count."""
    stack = [mount for mount in table if mount.point == path and mount.type != "autofs"]
    return next((one for one in stack if all(other.parent != one.id for other in stack)), None)


def with_submounts(table: list[Mount], top: Mount) -> list[Mount]:
    """List a mount and the mounts below it."""
    found = [top]
    for outer in found:
        found.extend(mount for mount in table if mount.parent == outer.id != mount.id)
    return found


def disk_sequence(device: str) -> str:
    """Return the sequence number of the disk with a device MAJOR:MINOR; "" if it has none, or is gone."""
    for name in ("diskseq", "../diskseq"):  # the second is for a partition
        try:
            return read_text(f"/sys/dev/block/{device}/{name}").strip()
        except OSError:
            continue
    return ""


def identify(table: list[Mount], path: str) -> Record:
    """Return the keys for the file system that is mounted at a path; none if there is no mount."""
    mount = top_mount(table, path)
    if mount is None:
        return {}
    earlier = [one.id for one in table[: table.index(mount)] if one.has_file_system_of(mount)]
    return {MOUNT: mount.line, EARLIER: " ".join(earlier), DISK: disk_sequence(mount.device)}
