# SPDX-License-Identifier: LGPL-2.1-or-later
"""The reservation commands for one path to a SCSI disk, or for an NVMe namespace.

The IOC_PR ioctls change a reservation. Debian's kernels have none that reads it, so that takes a command of
the protocol. The commands never go to a multipath map, which would turn "preempt and abort" into "preempt".

They need CAP_SYS_RAWIO and CAP_SYS_ADMIN, and may hang with the disk. The device is opened for reading,
because udev examines a disk again whenever a descriptor for writing is closed.

Source: <linux/pr.h>, <scsi/sg.h>, <linux/nvme_ioctl.h>; SPC-4, "PERSISTENT RESERVE IN" and "OUT"; NVM
Express Base Specification, "Reservation Report".
"""

import ctypes
import errno
import fcntl
import os
import struct

from synod.early.disks.device import Device
from synod.early.disks.reservation import RefusedError, Status

COMMAND_MSEC = 10_000
ATTENTIONS_MAX = 5
"""A disk reports each event, such as a new session or a preemption, by failing one command."""
_REPLY_BYTES = 8192
_REGISTER, _RESERVE, _PREEMPT_ABORT, _CLEAR = 200, 201, 204, 205
_IGNORE_KEY, _REGISTRANTS_ONLY = 1, 3
_SG_IO, _TO_DEVICE, _FROM_DEVICE = 0x2285, -2, -3
_SCSI_CONFLICT, _ILLEGAL_REQUEST, _UNIT_ATTENTION = 0x18, 5, 6
_NVME_IO_COMMAND, _NVME_REGISTER, _NVME_REPORT = 0xC0484E43, 0x0D, 0x0E
_NVME_UNKNOWN_COMMAND, _NVME_OTHER_HOST_ID_FORMAT, _NVME_CONFLICT = 0x01, 0x18, 0x83
_UNSUPPORTED = "it has no persistent reservations"


def request_number(number: int, size: int, machine: str) -> int:
    """Return _IOW('p', number, size). Some architectures have another bit for that direction."""
    is_other = machine.startswith(("ppc", "mips", "sparc", "alpha", "parisc"))
    return 1 << (31 if is_other else 30) | size << 16 | ord("p") << 8 | number


class _ScsiRequest(ctypes.Structure):
    """struct sg_io_hdr."""

    _fields_ = (
        ("interface", ctypes.c_int),
        ("direction", ctypes.c_int),
        ("command_bytes", ctypes.c_ubyte),
        ("sense_bytes_max", ctypes.c_ubyte),
        ("vectors", ctypes.c_ushort),
        ("data_bytes", ctypes.c_uint),
        ("data", ctypes.c_void_p),
        ("command", ctypes.c_char_p),
        ("sense", ctypes.c_void_p),
        ("timeout_msec", ctypes.c_uint),
        ("flags_and_id", ctypes.c_uint * 2),
        ("user", ctypes.c_void_p),
        ("status", ctypes.c_ubyte),
        ("other_statuses", ctypes.c_ubyte * 3),
        ("host_status", ctypes.c_ushort),
        ("driver_status", ctypes.c_ushort),
        ("rest", ctypes.c_uint * 3),
    )


class DevicePath:
    """A ``reservation.Path``, for a whole disk."""

    def __init__(self, device: Device) -> None:
        self._node = device.node
        self._namespace = int(device.attribute("nsid") or 0)
        """0 for SCSI."""

    def read(self) -> Status:
        """Return the keys and the holder."""
        if self._namespace:
            return self._nvme_status()
        keys, holders = (self._scsi_keys(action) for action in (0, 1))
        return Status(keys, holders[0] if holders else None)

    def register(self, old: int | None, new: int) -> bool:
        """Replace the key of this path; with None, whichever key it has."""
        try:
            return self._change(_REGISTER, "QQII", old or 0, new, _IGNORE_KEY if old is None else 0, 0)
        except OSError:
            if self._namespace:
                raise
        # The kernel demands that the keys outlast a power loss (APTPL), which some targets cannot promise.
        # Linux's own target then fails the command after it has registered the key.
        command = struct.pack(">BB3xIx", 0x5F, 6 if old is None else 0, 24)
        olds = dict.fromkeys((old or 0, new))
        return any(self._scsi(command, struct.pack(">QQ8x", one, new)) is not None for one in olds)

    def unregister(self, key: int) -> bool:
        """Remove the key of this path. For NVMe, the ioctl would replace it by the valid key 0."""
        if not self._namespace:
            return self.register(key, 0)
        return _has_succeeded(self._nvme(_NVME_REGISTER, 1, 0, struct.pack("<Q8x", key))[0])

    def reserve(self, key: int) -> bool:
        """Reserve the disk for all registered paths."""
        return self._change(_RESERVE, "QII", key, _REGISTRANTS_ONLY, 0)

    def preempt(self, key: int, victim: int) -> bool:
        """Remove another key. The kernel calls the caller's own key the old one."""
        return self._change(_PREEMPT_ABORT, "QQII", key, victim, _REGISTRANTS_ONLY, 0)

    def clear(self, key: int) -> bool:
        """Remove all keys."""
        return self._change(_CLEAR, "QII", key, 0, 0)

    def _ioctl(self, request: int, argument: bytearray | _ScsiRequest) -> int:
        fd = os.open(self._node, os.O_RDONLY | os.O_NONBLOCK)
        try:
            return int(fcntl.ioctl(fd, request, argument))
        except OSError as error:
            if error.errno in (errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL):
                raise RefusedError(_UNSUPPORTED) from None
            raise
        finally:
            os.close(fd)

    def _change(self, number: int, layout: str, *fields: int) -> bool:
        argument = bytearray(struct.pack("=" + layout, *fields))
        request = request_number(number, len(argument), os.uname().machine)
        for _ in range(ATTENTIONS_MAX):  # older kernels return a unit attention like any other error
            status = self._ioctl(request, argument)
            if not status or _is_conflict(status):
                break
        return _has_succeeded(status)

    def _scsi_keys(self, action: int) -> tuple[int, ...]:
        reply = self._scsi(struct.pack(">BB5xHx", 0x5E, action, _REPLY_BYTES), b"")
        if reply is None:
            raise RefusedError("another machine has reserved it with SCSI-2")
        (length,) = struct.unpack_from(">4xI", reply)
        if length > _REPLY_BYTES - 8:
            raise RefusedError("it has too many keys")
        return struct.unpack_from(f">{length // 8}Q", reply, 8)

    def _scsi(self, command: bytes, data: bytes) -> bytes | None:
        """Send ``data``, or else return the reply. None stands for a reservation conflict."""
        buffer = ctypes.create_string_buffer(data, len(data) or _REPLY_BYTES)
        for _ in range(ATTENTIONS_MAX):
            sense = ctypes.create_string_buffer(32)
            request = _ScsiRequest(ord("S"), _TO_DEVICE if data else _FROM_DEVICE, len(command), len(sense))
            request.data_bytes, request.data = len(buffer), ctypes.addressof(buffer)
            request.command, request.sense = command, ctypes.addressof(sense)
            request.timeout_msec = COMMAND_MSEC
            self._ioctl(_SG_IO, request)
            if request.status == _SCSI_CONFLICT:
                return None
            if not (request.status or request.host_status):
                return buffer.raw
            kind = sense.raw[1 if sense.raw[0] & 0x7E == 0x72 else 2] & 0xF  # descriptor or fixed format
            if kind == _ILLEGAL_REQUEST:
                raise RefusedError(_UNSUPPORTED)
            if kind != _UNIT_ATTENTION:
                break
        raise OSError(f"a reservation command has failed (status {request.status:#x}, sense key {kind})")

    def _nvme_status(self) -> Status:
        for is_extended in (True, False):
            status, reply = self._nvme(_NVME_REPORT, _REPLY_BYTES // 4 - 1, is_extended, bytes(_REPLY_BYTES))
            if status != _NVME_OTHER_HOST_ID_FORMAT:
                break
        if status == _NVME_UNKNOWN_COMMAND:
            raise RefusedError(_UNSUPPORTED)
        if status:
            raise OSError(f"a reservation command has failed (status {status:#x})")
        return read_nvme_report(reply, is_extended=is_extended)

    def _nvme(self, opcode: int, word_10: int, word_11: int, data: bytes) -> tuple[int, bytes]:
        buffer = ctypes.create_string_buffer(data, len(data))
        fields = (opcode, self._namespace, ctypes.addressof(buffer), len(data), word_10, word_11)
        command = bytearray(struct.pack("=B3xI16xQ4xIII16xI4x", *fields, COMMAND_MSEC))
        return self._ioctl(_NVME_IO_COMMAND, command) & 0x7FF, buffer.raw


def read_nvme_report(report: bytes, *, is_extended: bool) -> Status:
    """Read a Reservation Status data structure. The extended form has host identifiers of 128 bits."""
    layout = struct.Struct("<2xB5xQ48x" if is_extended else "<2xB13xQ")
    kind, count = struct.unpack_from("<4xBH", report)
    if (count + 1) * layout.size > len(report):
        raise RefusedError("it has too many keys")
    hosts = list(layout.iter_unpack(report[layout.size : (count + 1) * layout.size]))
    holder = next((key for flags, key in hosts if flags & 1), 0)
    return Status(tuple(key for _, key in hosts), holder if kind else None)


def _is_conflict(status: int) -> bool:
    """Before Linux 6.2 the ioctls return the status of the protocol."""
    return status & 0xFF == _SCSI_CONFLICT or status & 0x7FF == _NVME_CONFLICT


def _has_succeeded(status: int) -> bool:
    if status and not _is_conflict(status):
        raise OSError(f"a reservation command has failed (status {status:#x})")
    return not status
