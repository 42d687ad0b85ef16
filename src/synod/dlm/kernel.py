# SPDX-License-Identifier: LGPL-2.1-or-later
"""The interfaces of the kernel's DLM: configfs, sysfs, its uevents and its two devices.

Source: the observed behaviour of Linux, and its header linux/dlm_plock.h. All methods raise OSError.
"""

import errno
import ipaddress
import mmap
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from synod.dlm.core.data import Action, Operation, Range, Result

LOCKSPACES: Final = Path("/sys/kernel/dlm")
CONFIGURATION: Final = Path("/sys/kernel/config/dlm")
MONITOR: Final = Path("/dev/dlm-monitor")
"""The kernel allows joins while this is open, and stops all lockspaces when it is closed."""
POSIX_LOCKS: Final = Path("/dev/dlm_plock")

_CLUSTER: Final = CONFIGURATION / "cluster"
_SOCKADDR_STORAGE_BYTES: Final = 128
_UEVENT_BYTES_MAX: Final = 8192

_PLOCK_INFO: Final = struct.Struct("=3I4BIiiI4Q")
"""The version; optype, ex, wait and flags; pid, nodeid, rv and fsid; number, start, end and owner."""
_PLOCK_VERSION: Final = (1, 2, 0)
_SERIAL: Final = struct.Struct("=Q")
_LOCK, _UNLOCK, _GET, _CANCEL = range(1, 5)
_ACTIONS: Final = {
    (_LOCK, False, False): Action.TRY,
    (_LOCK, True, False): Action.WAIT,
    (_UNLOCK, False, False): Action.UNLOCK,
    (_UNLOCK, False, True): Action.CLOSE,
    (_GET, False, False): Action.TEST,
    (_CANCEL, False, False): Action.CANCEL,
}
"""By optype, whether the call waits, and whether it has the flag for close(2)."""
_OPTYPES: Final = {action: optype for (optype, _, _), action in _ACTIONS.items()}


def inodes() -> dict[str, int]:
    """Return the inode of each lockspace's directory, by the name of the lockspace."""
    with os.scandir(LOCKSPACES) as entries:
        return {entry.name: entry.inode() for entry in entries}


def has_id(lockspace: str) -> bool:
    """Whether some daemon has begun to serve a lockspace."""
    number = 0
    with _unless_gone():
        number = int((LOCKSPACES / lockspace / "id").read_text())
    return number != 0


def write(lockspace: str, attribute: str, value: int) -> None:
    """Write ``id``, ``control`` or ``event_done`` of a lockspace. It is no error if that is gone."""
    with _unless_gone():
        _write(LOCKSPACES / lockspace / attribute, value)


def configure(cluster: str, number: int, address: str) -> None:
    """Replace the whole configuration. Call this only while no lockspace is being served."""
    _CLUSTER.mkdir(exist_ok=True)
    for space in _directories(_CLUSTER / "spaces"):
        remove_space(space.name)
    for peer in _directories(_CLUSTER / "comms"):
        peer.rmdir()
    _write(_CLUSTER / "cluster_name", cluster)
    _write(_CLUSTER / "recover_callbacks", 1)  # GFS2 then assigns its journals without a daemon
    add_peer(number, address, is_local=True)


def add_peer(number: int, address: str, *, is_local: bool = False) -> None:
    """Add a node to comms/, or complete its entry."""
    path = _CLUSTER / "comms" / str(number)
    path.mkdir(exist_ok=True)
    if not (path / "addr_list").read_text().strip():
        _write(path / "nodeid", number)
        _write(path / "addr", _sockaddr(address))
    if is_local:
        _write(path / "local", 1)


def remove_peer(number: int) -> None:
    """Remove a node from comms/, which closes the connection to it."""
    with _unless_gone():
        (_CLUSTER / "comms" / str(number)).rmdir()


def add_member(lockspace: str, number: int) -> None:
    """Add a node to a lockspace, or complete its entry."""
    space = _CLUSTER / "spaces" / lockspace
    space.mkdir(exist_ok=True)
    (space / "nodes" / str(number)).mkdir(exist_ok=True)
    _write(space / "nodes" / str(number) / "nodeid", number)


def remove_member(lockspace: str, number: int, *, must_recover: bool) -> None:
    """Remove a node from a lockspace. Before Linux 6.18, ``must_recover`` has no effect."""
    path = _CLUSTER / "spaces" / lockspace / "nodes" / str(number)
    with _unless_gone():
        _write(path / "release_recover", int(must_recover))
    with _unless_gone():
        path.rmdir()


def remove_space(lockspace: str) -> None:
    """Remove a lockspace and its members from configfs."""
    space = _CLUSTER / "spaces" / lockspace
    with _unless_gone():
        for member in _directories(space / "nodes"):
            member.rmdir()
        space.rmdir()


def _directories(path: Path) -> list[Path]:
    return [one for one in path.iterdir() if one.is_dir()]


def _write(path: Path, value: int | str | bytes) -> None:
    descriptor = os.open(path, os.O_WRONLY)  # with O_CREAT, a missing attribute would be EACCES
    try:
        os.write(descriptor, value if isinstance(value, bytes) else str(value).encode())
    finally:
        os.close(descriptor)


@contextmanager
def _unless_gone() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENODEV):
            raise


def _sockaddr(text: str) -> bytes:
    """Return a struct sockaddr_storage without a port; see ip(7) and ipv6(7)."""
    address = ipaddress.ip_address(text)
    family, padding = (
        (socket.AF_INET, 2) if isinstance(address, ipaddress.IPv4Address) else (socket.AF_INET6, 6)
    )
    return (struct.pack("=H", family) + bytes(padding) + address.packed).ljust(
        _SOCKADDR_STORAGE_BYTES, b"\0"
    )


@dataclass(frozen=True, slots=True)
class Uevent:
    """``action`` is "online" for a join, "offline" for a leave, or "add" or "remove" for the directory."""

    action: str
    lockspace: str
    must_recover: bool


def uevents(netlink: socket.socket) -> Iterator[Uevent]:
    """Yield the DLM's events from a socket that does not block.

    An event leaves the socket only when the next is requested, so the end of this process loses none.
    """
    while True:
        try:
            data, (sender, _) = netlink.recvfrom(_UEVENT_BYTES_MAX, socket.MSG_PEEK)
        except BlockingIOError:
            return
        pairs = (line.partition("=") for line in data.decode(errors="replace").split("\0"))
        values = {key: value for key, _, value in pairs}
        if sender == 0 and values.get("SUBSYSTEM") == "dlm" and "LOCKSPACE" in values:
            yield Uevent(values["ACTION"], values["LOCKSPACE"], values.get("RELEASE_RECOVER", "0") != "0")
        netlink.recv(1)


class PosixLockDevice:
    """The device through which the kernel asks for POSIX locks.

    The kernel hands out each operation once, and its process cannot be killed until it has a result. So an
    operation is read straight into a file, which outlasts this process.
    """

    def __init__(self, inbox: Path, node: int) -> None:
        self._node = node
        self._descriptor = os.open(POSIX_LOCKS, os.O_RDWR)
        with inbox.open("ab+") as file:
            os.posix_fallocate(file.fileno(), 0, _PLOCK_INFO.size + _SERIAL.size)
            self._inbox = mmap.mmap(file.fileno(), 0)

    def fileno(self) -> int:
        """Return the descriptor, which is readable while an operation waits."""
        return self._descriptor

    def fetch(self, serial: int) -> None:
        """Read the next operation, if any, into the inbox. That must be empty."""
        _SERIAL.pack_into(self._inbox, _PLOCK_INFO.size, serial)
        with suppress(BlockingIOError):
            os.readv(self._descriptor, [memoryview(self._inbox)[: _PLOCK_INFO.size]])

    def peek(self) -> Operation | None:
        """Return the operation in the inbox. One of an unknown kind is refused and dropped."""
        values = list(_PLOCK_INFO.unpack_from(self._inbox))
        major, _, _, optype, is_exclusive, waits, flags, pid, _, _, fsid, file, start, end, owner = values
        action = _ACTIONS.get((optype, bool(waits) and optype == _LOCK, bool(flags & 1)))
        if major and action is None:
            os.write(self._descriptor, _PLOCK_INFO.pack(*values[:9], -errno.EINVAL, *values[10:]))
            self.clear()
        if not major or action is None:
            return None
        wanted = Range(
            file=file,
            node=self._node,
            owner=owner,
            pid=pid,
            start=start,
            end=end,
            is_exclusive=bool(is_exclusive),
        )
        (serial,) = _SERIAL.unpack_from(self._inbox, _PLOCK_INFO.size)
        return Operation(serial=serial, lockspace_id=fsid, action=action, range=wanted)

    def clear(self) -> None:
        """Empty the inbox."""
        self._inbox[0:4] = bytes(4)

    def answer(self, operation: Operation, result: Result) -> None:
        """Write a result. The kernel ignores one for which no call waits."""
        asked, shown = operation.range, result.conflict or operation.range
        flags = (_OPTYPES[operation.action], shown.is_exclusive, operation.action is Action.WAIT, 0)
        value = 1 if result.conflict is not None else -result.error
        numbers = (shown.pid, shown.node, value, operation.lockspace_id)
        data = _PLOCK_INFO.pack(
            *_PLOCK_VERSION, *flags, *numbers, asked.file, shown.start, shown.end, asked.owner
        )
        os.write(self._descriptor, data)
