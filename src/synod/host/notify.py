# SPDX-License-Identifier: LGPL-2.1-or-later
"""Messages to the service manager about this process.

Without ``NOTIFY_SOCKET`` every method does nothing, so that a daemon run by hand behaves the same. It
decides nothing: when the watchdog deserves a ping is the caller's judgement. Source: sd_notify(3),
sd_watchdog_enabled(3).

Keep-alive messages to PID 1 on behalf of another process, and whether PID 1 reads them now.

PID 1 reads its notification socket before anything else, so it answers there while hundreds of jobs keep
every question on the bus waiting. Source: sd_notify(3), WATCHDOG_USEC= and BARRIER=1; unix(7).
"""

import asyncio
import logging
import os
import socket
import struct
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from synod.base.usec import Usec

RETRY_SEC: Final = 0.02
"""Between two attempts while the queue of PID 1's socket is full, as when hundreds of services start."""

_logger = logging.getLogger(__name__)


class Notifier:
    """One notification socket."""

    def __init__(self, environ: Mapping[str, str] = os.environ) -> None:
        path = environ.get("NOTIFY_SOCKET", "")
        # A leading "@" stands for the abstract namespace; vsock is for virtual machines' own PID 1.
        self._address = "\0" + path[1:] if path.startswith("@") else path if path.startswith("/") else ""
        self._watchdog_usec = _watchdog_usec(environ)
        self._unsent: dict[str, str] = {}
        """The last assignment to each variable."""
        self._retry: asyncio.TimerHandle | None = None

    @property
    def is_enabled(self) -> bool:
        """Whether somebody listens."""
        return bool(self._address)

    @property
    def watchdog_usec(self) -> Usec | None:
        """Time within which PID 1 wants a ping, or None; send one at half of it."""
        return self._watchdog_usec

    def send(self, *lines: str) -> bool:
        """Send assignments such as ``READY=1`` in one datagram; return whether they were handed over.

        Never blocks: what PID 1 has no room for is sent later by the running loop.
        """
        if not self._address:
            return False
        if self._retry is not None:
            self._retry.cancel()
        due, self._unsent = self._unsent | {line.partition("=")[0]: line for line in lines}, {}
        try:
            with socket.socket(
                socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
            ) as sender:
                sender.sendto("\n".join(due.values()).encode(), self._address)
        except BlockingIOError:
            self._unsent, self._retry = due, asyncio.get_running_loop().call_later(RETRY_SEC, self.send)
            return False
        except OSError as error:
            _logger.warning("Cannot notify the service manager, ignoring: %s", error)
            return False
        return True

    def ready(self, status: str = "") -> bool:
        """Say that startup, or a reload, is finished."""
        return self.send("READY=1", *_status(status))

    def status(self, text: str) -> bool:
        """Set the one line that ``systemctl status`` shows."""
        return self.send(*_status(text))

    def stopping(self, status: str = "") -> bool:
        """Say that shutdown has begun."""
        return self.send("STOPPING=1", *_status(status))

    def watchdog(self) -> bool:
        """Say that this process is alive and well."""
        return self.send("WATCHDOG=1")

    def extend_timeout(self, span: Usec) -> bool:
        """Ask for at least ``span`` more, from now on, for the start or stop under way."""
        return self.send(f"EXTEND_TIMEOUT_USEC={int(span)}")

    def main_pid(self, pid: int) -> bool:
        """Name the process to supervise."""
        return self.send(f"MAINPID={pid}")


def _status(text: str) -> tuple[str, ...]:
    return (f"STATUS={' '.join(text.splitlines())}",) if text else ()


def _watchdog_usec(environ: Mapping[str, str]) -> Usec | None:
    text, pid = environ.get("WATCHDOG_USEC", ""), environ.get("WATCHDOG_PID", "")
    if not text.isdecimal() or int(text) == 0 or (pid and pid != str(os.getpid())):
        return None
    return Usec(int(text))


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
