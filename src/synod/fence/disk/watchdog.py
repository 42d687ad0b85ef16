# SPDX-License-Identifier: LGPL-2.1-or-later
"""A watchdog device of the kernel. Source: Documentation/watchdog/watchdog-api.rst in the kernel's tree."""

import errno
import fcntl
import os
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from synod.base.errors import RefusedError

_SET_TIMEOUT: Final = 0xC0045706
"""WDIOC_SETTIMEOUT. A request that reads and writes has the same number on all architectures."""
_INT: Final = struct.Struct("i")
_FIRST: Final = os.makedev(10, 130)
"""/dev/watchdog, which is another name for watchdog0."""
_IN_USE: Final = "is in use, as by RuntimeWatchdogSec=; name another device in the option watchdog="


def require_free(path: str) -> None:
    """Raises RefusedError unless a path is a watchdog that does not run. To open it would start it."""
    number = Path(path).stat().st_rdev if Path(path).is_char_device() else 0
    folder = Path(f"/sys/dev/char/{os.major(number)}:{os.minor(number)}")
    if number == _FIRST:
        folder = Path("/sys/class/watchdog/watchdog0")
    elif (folder / "subsystem").resolve().name != "watchdog":
        hint = "load the driver of this machine's watchdog at each boot, or else the module softdog"
        raise RefusedError(f"{path} is no watchdog device; {hint}")
    with suppress(OSError):  # the kernel may lack CONFIG_WATCHDOG_SYSFS
        if (folder / "state").read_text(encoding="ascii").strip() == "active":
            raise RefusedError(f"{path} {_IN_USE}")


class Watchdog:
    """A running watchdog. It keeps running if this process ends without disarm()."""

    def __init__(self, path: str) -> None:
        """Start the device. Raises RefusedError."""
        try:
            self._descriptor = os.open(path, os.O_WRONLY)
        except OSError as error:
            problem = _IN_USE if error.errno == errno.EBUSY else f"cannot be opened: {error.strerror}"
            raise RefusedError(f"{path} {problem}") from None
        self.ping()  # until a write, the kernel may remember an earlier request to stop at the close

    def set_timeout(self, seconds: int) -> int:
        """Also ping. Returns the timeout as the driver has rounded it, or 0 if the driver refuses it."""
        try:
            return int(_INT.unpack(fcntl.ioctl(self._descriptor, _SET_TIMEOUT, _INT.pack(seconds)))[0])
        except OSError:
            return 0

    def ping(self) -> None:
        """Begin the timeout again."""
        os.write(self._descriptor, b"\0")

    def disarm(self) -> None:
        """Stop the device, unless its driver has nowayout."""
        os.write(self._descriptor, b"V")
        os.close(self._descriptor)
