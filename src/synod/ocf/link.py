# SPDX-License-Identifier: LGPL-2.1-or-later
"""A runner's connection to a daemon that may be restarted: the agent, or synod-monitor.service."""

from pathlib import Path
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.early.agent_call import Connection

RECONNECT_USEC: Final = USEC_PER_SEC // 2


class Link:
    """Sends each request on a new connection, and repeats the last one to the next daemon. Never blocks."""

    def __init__(self, path: Path, request: bytes = b"") -> None:
        """The first receive() sends ``request``, if there is one."""
        self._path = path
        self._request = request
        self._connection: Connection | None = None
        self.deadline: Usec | None = None
        """When receive() connects again."""

    @property
    def descriptor(self) -> int | None:
        """The descriptor that becomes readable when receive() has work."""
        return None if self._connection is None else self._connection.fileno()

    def close(self) -> None:
        """Disconnect. The daemon still gets the last request."""
        if self._connection is not None:
            self._connection.close()
        self._connection, self.deadline = None, None

    def receive(self, now: Usec) -> list[bytes]:
        """Return the new lines of the reply. Notice the end of the daemon, and connect when that is due."""
        if self._connection is None and self._request and (self.deadline or now) <= now:
            self._connect(self._request, now)
        try:
            return [] if self._connection is None else self._connection.receive()
        except BlockingIOError:
            return []
        except OSError:
            self._lose(now)
            return []

    def _connect(self, request: bytes, now: Usec) -> None:
        self.close()
        self._request = request
        try:
            self._connection = Connection(request, 0, str(self._path))
        except OSError:
            self._lose(now)

    def _lose(self, now: Usec) -> None:
        self.close()
        self.deadline = Usec(now + RECONNECT_USEC)
