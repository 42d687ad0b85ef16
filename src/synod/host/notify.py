# SPDX-License-Identifier: LGPL-2.1-or-later
"""Messages to the service manager about this process.

``Notifier`` is for daemons with an event loop, which must not wait for PID 1. Without ``NOTIFY_SOCKET`` it
does nothing, so that a daemon run by hand behaves the same. The caller decides when the watchdog is pinged.

Source: sd_notify(3), sd_watchdog_enabled(3).
"""

import asyncio
import errno
import logging
import os
from typing import Final

from synod.base.usec import Usec
from synod.early.notify import notify

RETRY_SEC: Final = 0.02
"""The delay between attempts while PID 1's socket queue is full, as when hundreds of services start."""
ATTEMPT_SEC: Final = 0.001
"""How long an attempt may wait for room in that queue. The event loop is blocked meanwhile."""

_logger = logging.getLogger(__name__)


class Notifier:
    """The notification socket of this process."""

    def __init__(self) -> None:
        self._unsent: dict[str, str] = {}
        """The last assignment to each variable."""
        self._retry: asyncio.TimerHandle | None = None

    @property
    def watchdog_usec(self) -> Usec | None:
        """The watchdog timeout of this process; None if there is none, or WATCHDOG_USEC is malformed."""
        own, text = str(os.getpid()), os.environ.get("WATCHDOG_USEC", "")
        if os.environ.get("WATCHDOG_PID", own) != own or not (text.isascii() and text.isdecimal()):
            return None
        return Usec(int(text)) or None

    def send(self, *lines: str) -> bool:
        """Send assignments such as ``READY=1`` in one datagram; return whether the datagram was sent.

        Waits for ATTEMPT_SEC at most. While PID 1's queue is full, the running loop retries. Any other
        failure is logged and ignored.
        """
        if self._retry is not None:
            self._retry.cancel()
        pending, self._unsent = self._unsent | {line.partition("=")[0]: line for line in lines}, {}
        result = notify("\n".join(pending.values()), wait_sec=ATTEMPT_SEC)
        if result == -errno.EAGAIN:
            self._unsent, self._retry = pending, asyncio.get_running_loop().call_later(RETRY_SEC, self.send)
        elif result < 0:
            _logger.warning("Cannot notify the service manager, ignoring: %s", os.strerror(-result))
        return result > 0

    def ready(self, status: str = "") -> bool:
        """Report that startup, or a reload, has finished."""
        return self.send("READY=1", *_status(status))

    def status(self, text: str) -> bool:
        """Set the one line that ``systemctl status`` shows."""
        return self.send(*_status(text))

    def stopping(self) -> bool:
        """Report that this process is shutting down."""
        return self.send("STOPPING=1")

    def watchdog(self, timeout: Usec | None = None) -> bool:
        """Ping the watchdog of this process (WatchdogSec=). ``timeout`` replaces that of the unit file."""
        return self.send(*(() if timeout is None else (f"WATCHDOG_USEC={timeout}",)), "WATCHDOG=1")


def _status(text: str) -> tuple[str, ...]:
    return (f"STATUS={' '.join(text.splitlines())}",) if text else ()
