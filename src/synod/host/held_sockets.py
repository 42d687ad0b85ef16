# SPDX-License-Identifier: LGPL-2.1-or-later
"""The descriptor of a lock or an inhibitor: a datagram socket that is bound to a file in /run.

Only the holder keeps the socket open, and it has no peer, so it outlasts the agent and the bus service. They
reach it through the file, with sockets of their own, and so wait for nothing that the holder controls.
connect(2) fails with ECONNREFUSED once the last process has closed the descriptor. Source: unix(7).
"""

import errno
import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

PROBE_SEC: Final = 0.05
"""The interval between two checks of a socket. The kernel has no event for its close."""


def bind(path: Path | str, mode: int) -> int:
    """Return a new socket. It and its file get ``mode``. Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as held:
        os.fchmod(held.fileno(), mode)
        held.bind(str(path))
        os.chmod(path, mode)  # bind(2) applies the umask
        return held.detach()


class SocketFile:
    """A reference to a socket's file, which stays valid if somebody removes the file."""

    def __init__(self, path: Path | str) -> None:
        """Raise OSError if the file is missing."""
        self._file = os.open(path, os.O_PATH | os.O_NOFOLLOW)
        self._address = f"/proc/self/fd/{self._file}"

    def is_held(self) -> bool:
        """Return False only if the kernel says that no process has the socket."""
        with suppress(OSError), _own_socket() as probe:
            return probe.connect_ex(self._address) != errno.ECONNREFUSED
        return True

    def send(self, data: bytes) -> None:
        """Send a datagram, unless the holder is gone or does not accept it. Raises OSError."""
        # A new socket each time, because unread datagrams count against the buffer of their sender.
        with _own_socket() as sender, suppress(ConnectionError, PermissionError, BlockingIOError):
            sender.sendto(data, self._address)

    def close(self) -> None:
        """Drop the reference. The holder notices nothing."""
        os.close(self._file)


def _own_socket() -> socket.socket:
    return socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
