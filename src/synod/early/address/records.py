# SPDX-License-Identifier: LGPL-2.1-or-later
"""What this node remembers about the address of a unit, until the next boot.

The mark in the kernel is not enough: "ip address replace" and "nmcli device reapply" erase it. A record
that must not be missing is an empty file, which can be created while /run is full.
"""

import posix

from synod.early.address.settings import Address
from synod.early.paths import ADDRESSES, HANDOVER, root_directory


class Record:
    """A fact that is true of an address while a file exists."""

    def __init__(self, directory: str, suffix: str) -> None:
        self.directory, self.suffix = directory, suffix

    def path(self, address: Address) -> str:
        """Return the path of the file."""
        name = f"synod-address@{address.host}-{address.prefix}.service{self.suffix}"
        return f"{root_directory()}/{self.directory}/{name}"

    def exists(self, address: Address) -> bool:
        """Return whether the fact is true."""
        return posix.access(self.path(address), posix.F_OK)

    def identity(self, address: Address) -> str:
        """Return a text that changes when the file is created anew. Raises OSError if there is none."""
        found = posix.stat(self.path(address))
        return f"{found.st_ino}-{found.st_ctime_ns}"

    def write(self, address: Address, text: str = "") -> None:
        """Make the fact true. Raises OSError."""
        path = self.path(address)
        try:  # noqa: SIM105 (contextlib is written in Python)
            posix.mkdir(path.rpartition("/")[0], 0o755)
        except FileExistsError:
            pass
        file = posix.open(path, posix.O_CREAT | posix.O_WRONLY, 0o644)
        try:
            if text:
                posix.write(file, text.encode())
        finally:
            posix.close(file)

    def remove(self, address: Address) -> None:
        """Make the fact false. Raises OSError."""
        try:
            posix.unlink(self.path(address))
        except OSError:
            if self.exists(address):  # the monitor and ExecStopPost= may both remove it
                raise


OWNED = Record(ADDRESSES, ".owned")
"""From before the unit adds or adopts the address, until a stop has seen it on no interface."""
REMOVED = Record(ADDRESSES, ".removed")
"""The monitor has removed the address of the run whose $INVOCATION_ID is in the file; for ExecStopPost=."""
FOREIGN = Record(ADDRESSES, ".foreign")
"""The last start was refused, because this node had the address from another source."""
BY_NETWORK = Record(ADDRESSES, ".by-network")
"""The unit names no interface, and its last start has found the address's network on one."""
ADOPTABLE = Record(HANDOVER, "")
"""Pacemaker has added the address, perhaps with another prefix length. See "synodctl handover prepare"."""


def configured(interface: str) -> Record:
    """Return the record that an interface for the address has had one of the node's own addresses."""
    return Record(ADDRESSES, f".{interface}.configured")
