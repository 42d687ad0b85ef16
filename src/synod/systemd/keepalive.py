# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keep-alive messages to PID 1 on behalf of another process, and whether PID 1 reads them now.

PID 1 reads its notification socket before anything else, so it answers there while hundreds of jobs keep
every question on the bus waiting. Source: sd_notify(3), WATCHDOG_USEC= and BARRIER=1; unix(7).
"""

import asyncio
import os
import socket
import struct
from pathlib import Path

from synod.base.usec import Usec


def send_watchdog(path: Path, pid: int, span: Usec) -> bool:
    """Set a process's watchdog to end ``span`` after PID 1 has read this; return whether the message left.

    To speak for another process needs CAP_SYS_ADMIN. A span that is over is not sent: 0 means no watchdog.
    """
    credentials = struct.pack("iII", pid, os.getuid(), os.getgid())
    text = b"WATCHDOG_USEC=%d\nWATCHDOG=1" % span
    return span > 0 and _send(path, text, socket.SCM_CREDENTIALS, credentials)


async def pass_barrier(path: Path) -> bool:
    """Wait until PID 1 has read all that was sent so far; False, at once, when it cannot be asked.

    It says so by closing a pipe. The caller limits the time.
    """
    loop, closed = asyncio.get_running_loop(), asyncio.Event()
    try:
        ours, theirs = os.pipe()
    except OSError:
        return False
    was_sent = _send(path, b"BARRIER=1", socket.SCM_RIGHTS, struct.pack("i", theirs))
    os.close(theirs)
    try:
        loop.add_reader(ours, closed.set)
        return was_sent and await closed.wait()
    finally:
        loop.remove_reader(ours)
        os.close(ours)


def _send(path: Path, text: bytes, kind: int, ancillary: bytes) -> bool:
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
            sender.sendmsg([text], [(socket.SOL_SOCKET, kind, ancillary)], 0, os.fspath(path))
    except OSError:  # mostly a queue that is full
        return False
    return True
