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
_GET_SUPPORT: Final = (0x80285700, 0x40285700)
"""WDIOC_GETSUPPORT. The second number is that of PowerPC, MIPS, SPARC and Alpha, which reject the first."""
_SUPPORT: Final = struct.Struct("I36x")
_MAGIC_CLOSE: Final = 0x100
_INT: Final = struct.Struct("i")
_FIRST: Final = os.makedev(10, 130)
"""/dev/watchdog, which is another name for watchdog0."""
_IN_USE: Final = "is in use, as by RuntimeWatchdogSec=; name another device in the option watchdog="


def require_free(path: str) -> None:
    """Raises RefusedError unless a path is a watchdog that does not run. To open it would start it."""
    if _attribute(path, "state") == "active":
        raise RefusedError(f"{path} {_IN_USE}")


def _attribute(path: str, name: str) -> str:
    """Return a value from sysfs; "" without CONFIG_WATCHDOG_SYSFS. Raises RefusedError for no watchdog."""
    number = Path(path).stat().st_rdev if Path(path).is_char_device() else 0
    folder = Path(f"/sys/dev/char/{os.major(number)}:{os.minor(number)}")
    if number == _FIRST:
        folder = Path("/sys/class/watchdog/watchdog0")
    elif (folder / "subsystem").resolve().name != "watchdog":
        hint = "load the driver of this machine's watchdog at each boot, or else the module softdog"
        raise RefusedError(f"{path} is no watchdog device; {hint}")
    with suppress(OSError):
        return (folder / name).read_text(encoding="ascii").strip()
    return ""


class Watchdog:
    """A running watchdog. It keeps running if this process ends without disarm()."""

    def __init__(self, path: str) -> None:
        """Start the device. Raises RefusedError."""
        is_unstoppable = _attribute(path, "nowayout") == "1"
        try:
            self._descriptor = os.open(path, os.O_WRONLY)
        except OSError as error:
            problem = _IN_USE if error.errno == errno.EBUSY else f"cannot be opened: {error.strerror}"
            raise RefusedError(f"{path} {problem}") from None
        self.ping()  # until a write, the kernel may remember an earlier request to stop at the close
        if not is_unstoppable and not self._options() & _MAGIC_CLOSE:
            self.disarm()
            hint = "load its driver with nowayout=1, or the module softdog for the option watchdog="
            raise RefusedError(f"{path} would stop if this service were killed; {hint}")

    def _options(self) -> int:
        for request in _GET_SUPPORT:
            with suppress(OSError):
                return int(_SUPPORT.unpack(fcntl.ioctl(self._descriptor, request, bytes(_SUPPORT.size)))[0])
        return 0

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
