# SPDX-License-Identifier: LGPL-2.1-or-later
"""What this node remembers about the address of a unit, until the next boot.

The mark in the kernel is not enough: "ip address replace" and "nmcli device reapply" erase it. A record is
an empty file, which can be created while /run is full.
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

    def write(self, address: Address) -> None:
        """Make the fact true. Raises OSError."""
        path = self.path(address)
        try:  # noqa: SIM105 (contextlib is written in Python)
            posix.mkdir(path.rpartition("/")[0], 0o755)
        except FileExistsError:
            pass
        posix.close(posix.open(path, posix.O_CREAT, 0o644))

    def remove(self, address: Address) -> None:
        """Make the fact false. Raises OSError."""
        if self.exists(address):
            posix.unlink(self.path(address))


OWNED = Record(ADDRESSES, ".owned")
"""From before the unit adds or adopts the address, until a stop has seen it on no interface."""
FOREIGN = Record(ADDRESSES, ".foreign")
"""The last start was refused, because this node had the address from another source."""
ADOPTABLE = Record(HANDOVER, "")
"""Pacemaker has added the address, perhaps with another prefix length. See "synodctl handover prepare"."""
