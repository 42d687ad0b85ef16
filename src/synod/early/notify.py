# SPDX-License-Identifier: LGPL-2.1-or-later
"""Sends notifications to the service manager. Source: sd_notify(3)."""

import posix
import sys
from _socket import AF_UNIX, SCM_RIGHTS, SOCK_DGRAM, SOL_SOCKET, socket
from errno import EAGAIN, EINVAL

WAIT_SEC = 90.0
"""systemd's default timeout for a start, which would fail if its READY=1 were dropped."""
_INT_BYTES = 4


def notify(text: str, descriptors: tuple[int, ...] = (), *, wait_sec: float = WAIT_SEC) -> int:
    """Send lines such as ``READY=1`` to $NOTIFY_SOCKET in one datagram, with descriptors for FDSTORE=.

    Like sd_notify(3), returns 1 if it was sent, 0 without a socket, and otherwise a negative errno. That is
    -EAGAIN if the socket's queue was full for ``wait_sec``, as when hundreds of services start.
    """
    address = posix.environ.get(b"NOTIFY_SOCKET")
    if not address:
        return 0
    rights = b"".join(one.to_bytes(_INT_BYTES, sys.byteorder) for one in descriptors)
    try:
        manager = socket(AF_UNIX, SOCK_DGRAM)
        try:
            manager.settimeout(wait_sec)
            # Only on a connected socket does poll(2) wait for room in the receiver's queue.
            manager.connect(b"\0" + address[1:] if address.startswith(b"@") else address)
            manager.sendmsg(
                [text.encode(errors="replace")], [(SOL_SOCKET, SCM_RIGHTS, rights)] if rights else []
            )
        finally:
            manager.close()
    except TimeoutError:
        return -EAGAIN
    except OSError as error:
        return -(error.errno or EINVAL)
    return 1
