# SPDX-License-Identifier: LGPL-2.1-or-later
"""Describes a block device from sysfs, procfs and udev's database, without any I/O to it.

An exclusive open would be the simplest test for a user. But a mount or mkfs at the same moment would fail,
and any open keeps LVM from deactivating a volume and DRBD from demoting it. So the device is opened only if
a process has kept it open for reading, and then only once.

Source: the kernel's Documentation/ABI/stable/sysfs-block; proc(5); open(2), O_EXCL.
"""

import contextlib
import errno
import os
import select
import stat
from typing import NamedTuple

from synod.early.mount_table import Mount, read_text
from synod.early.system_calls import pidfd_open

SECTOR_BYTES = 512
OPEN_SEC = 0.25
"""How long a process must keep a device open to count as its user. udev and blkid need less."""
PROBE_SEC = 1
"""How long an exclusive open may take. It waits while SCSI recovers from an error."""
_IDENTITIES = ("DM_UUID", "ID_WWN_WITH_EXTENSION", "ID_FS_UUID")
"""The properties of udev that stay the same when a device grows, the best first."""


class Device(NamedTuple):
    """A block device. ``number`` is MAJOR:MINOR, and ``name`` its directory in /sys/class/block."""

    number: str
    name: str

    def attribute(self, path: str) -> str:
        """Return a file of the device in sysfs; "" if there is none."""
        return _read(f"/sys/class/block/{self.name}/{path}").strip()

    @property
    def size_bytes(self) -> int:
        """The size; 0 if the device is gone or is not configured, or if SCSI has given up on it."""
        if self.attribute("device/state") in ("offline", "transport-offline"):
            return 0
        return int(self.attribute("size") or 0) * SECTOR_BYTES

    @property
    def properties(self) -> dict[str, str]:
        """What udev has found when it last examined the device."""
        lines = (line.partition("=") for line in _read(f"/run/udev/data/b{self.number}").split("\n"))
        return {key[2:]: value for key, _, value in lines if key.startswith("E:")}

    @property
    def identity(self) -> str:
        """The best of _IDENTITIES that udev knows, or ""."""
        return next(filter(None, map(self.properties.get, _IDENTITIES)), "")

    @property
    def holders(self) -> "list[Device]":
        """The devices that are built on this device."""
        return list(map(named, list_directory(f"/sys/class/block/{self.name}/holders")))

    @property
    def node(self) -> str:
        """The device's own node. sysfs has an exclamation mark for a slash."""
        return "/dev/" + self.name.replace("!", "/")

    @property
    def completed(self) -> list[str]:
        """The numbers of completed reads and writes."""
        return self.attribute("stat").split()[0:5:4]


def _read(path: str) -> str:
    try:
        return read_text(path)
    except OSError:
        return ""


def list_directory(path: str) -> list[str]:
    """List a directory of sysfs or procfs, which may be gone."""
    try:
        return sorted(os.listdir(path))
    except OSError:
        return []


def named(name: str) -> Device:
    """Return the device that has a name in /sys/class/block."""
    return Device(Device("", name).attribute("dev"), name)


def numbered(number: str) -> Device | None:
    """Return the device MAJOR:MINOR, or None if the kernel has none."""
    try:
        return Device(number, os.readlink(f"/sys/dev/block/{number}").rpartition("/")[2])
    except OSError:
        return None


def at(path: str) -> Device | None:
    """Return the device to which a path leads, or None. Raises ValueError for another type of file."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    if not stat.S_ISBLK(status.st_mode):
        raise ValueError(f"{path} is not a block device")
    return numbered(f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}")


def mounted_from(mount: Mount) -> Device | None:
    """Return the device of a mount, or None if it has none or that is gone. btrfs has only a source."""
    if mount.is_on_block_device:
        return numbered(mount.device)
    with contextlib.suppress(ValueError):
        return at(mount.source) if mount.source.startswith("/dev/") else None
    return None


def outermost(device: Device) -> Device:
    """Return the multipath map or DRBD device that presents the same data as a device, or else that device.

    A link in /dev/disk may lead to the inner device, because both have the same label and UUID.
    """
    for holder in device.holders:
        if holder.name.startswith("drbd") or holder.attribute("dm/uuid").startswith("mpath-"):
            return outermost(holder)
    return device


def kernel_user(device: Device, mounts: list[Mount]) -> str:
    """Describe how the kernel uses a device, or return "". ``mounts`` are those of it in this namespace."""
    # Each node may have its own btrfs, with a subvolume that the cluster mounts.
    fstab = [line.split()[1:2] for line in _read("/etc/fstab").split("\n")] if mounts else []
    foreign = [mount for mount in mounts if mount.type != "btrfs" or [mount.point] not in fstab]
    if mounts:
        return f"mounted on {foreign[0].point}" if foreign else ""
    for holder in device.holders:
        return f"held by {holder.attribute('dm/name') or holder.name}"
    if any(line.split()[:1] == [device.node] for line in _read("/proc/swaps").split("\n")):
        return "it is a swap area"
    if os.path.exists("/run/systemd/container"):
        return ""  # the rest would show the users in all containers of the host
    for name in list_directory("/sys/block"):
        if name.startswith("loop") and Device("", name).attribute("loop/backing_file") == device.node:
            return f"held by {name}"
    # A file system has such a directory for as long as it exists, in whichever namespace.
    places = [f"/sys/fs/{kind}/{device.name}" for kind in ("ext4", "xfs", "f2fs")]
    places += [f"/sys/fs/btrfs/{uuid}/devices/{device.name}" for uuid in list_directory("/sys/fs/btrfs")]
    return "mounted in another namespace, or lazily unmounted" if any(map(os.path.exists, places)) else ""


class Openers:
    """The processes that have a device open. The caller says when that may have changed."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._since: dict[str, float] = {}
        """/proc/PID/fd/FD -> when that descriptor was first seen."""
        self._lasting: list[str] = []
        self._is_exclusive: bool | None = None
        """Whether one of ``_lasting`` has claimed the device; None before the probe."""
        self.is_outdated = True

    def __bool__(self) -> bool:
        return bool(self._since)

    def user(self, now: float, *, may_probe: bool) -> str:
        """Describe a process that has the device open for writing or exclusively, or return ""."""
        links = _descriptors() if self.is_outdated else list(self._since)
        found = {link: self._since.get(link, now) for link in links if _leads_to(link, self._device.node)}
        self._since, self.is_outdated = found, False
        lasting = [link for link, since in found.items() if since + OPEN_SEC <= now]
        # A short open must cause no probe: mount(8) and mkfs read a device just before they claim it.
        if lasting != self._lasting:
            self._lasting, self._is_exclusive = lasting, None
        writers = list(filter(_is_writable, lasting))
        if lasting and not writers and may_probe and self._is_exclusive is None:
            self._is_exclusive = _is_claimed(self._device.node)
        for link in writers or (lasting if self._is_exclusive else ()):
            pid = link.split("/")[2]
            return f"opened by {_read(f'/proc/{pid}/comm').strip()}, PID {pid}"
        return ""


def _descriptors() -> list[str]:
    pids = filter(str.isdecimal, list_directory("/proc"))
    return [f"/proc/{pid}/fd/{fd}" for pid in pids for fd in list_directory(f"/proc/{pid}/fd")]


def _leads_to(link: str, path: str) -> bool:
    """Compare by name, because the status of a file on a network file system may hang."""
    try:
        return os.readlink(link) == path
    except OSError:
        return False


def _is_writable(link: str) -> bool:
    """The mode of such a link shows how its file was opened. It does not show O_EXCL."""
    try:
        return bool(os.lstat(link).st_mode & stat.S_IWUSR)
    except OSError:
        return False


def _is_claimed(node: str) -> bool:
    # Never call this at intervals: a mount or mkfs at the same moment would fail.
    pid = os.fork()
    if not pid:
        try:
            os.close(os.open(node, os.O_RDONLY | os.O_EXCL | os.O_NONBLOCK))
        except OSError as error:
            os._exit(error.errno == errno.EBUSY)
        os._exit(0)
    process = pidfd_open(pid)
    has_ended = select.select([process], [], [], PROBE_SEC)[0]
    os.close(process)
    return bool(has_ended) and os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 1
