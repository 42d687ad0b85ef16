# SPDX-License-Identifier: LGPL-2.1-or-later
"""A runner's connection to synod-monitor.service, which then undoes each SIGSTOP (monitor/processes.py)."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec
from synod.early.agent_call import Connection

_GREETING: Final = b"clone - \n"
"""See monitor/stub.py. The monitor sends nothing in return."""
_RECONNECT_USEC: Final = USEC_PER_SEC


class MonitorLink:
    """Connects to each monitor in turn. Nothing else depends on the monitor, so no call blocks."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._connection: Connection | None = None
        self.deadline: Usec | None = None
        """When stay_connected() connects again."""

    @property
    def descriptor(self) -> int | None:
        """The descriptor that becomes readable when the monitor has ended."""
        return None if self._connection is None else self._connection.fileno()

    def close(self) -> None:
        """Disconnect."""
        if self._connection is not None:
            self._connection.close()
        self._connection = None

    def stay_connected(self, now: Usec) -> None:
        """Notice the end of the monitor, or try to connect to the next one if that is due."""
        try:
            if self._connection is not None:
                with suppress(BlockingIOError):
                    self._connection.receive()
            elif self.deadline is None or self.deadline <= now:
                self._connection, self.deadline = Connection(_GREETING, 0, str(self._path)), None
        except OSError:
            self.close()
            self.deadline = Usec(now + _RECONNECT_USEC)
