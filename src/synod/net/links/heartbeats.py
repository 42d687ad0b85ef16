# SPDX-License-Identifier: LGPL-2.1-or-later
"""A single timer for all connections with the same heartbeat interval.

A check also sends the heartbeats that are nearly due. So an interval has only a few checks, however many
connections there are.
"""

import asyncio
import math

from synod.base.usec import USEC_PER_SEC, Usec
from synod.net.links.connection import NEARLY, Connection


class HeartbeatTimer:
    """Calls Connection.check() when a connection needs it. Without connections it causes no wakeup."""

    def __init__(self, interval_usec: Usec, check_usec: Usec) -> None:
        """``check_usec`` is the shortest time between two checks."""
        self.interval_usec = interval_usec
        self._pause = check_usec / USEC_PER_SEC
        self._connections: dict[Connection, None] = {}
        self._timer: asyncio.Handle | None = None
        self._due = self._may_check_at = math.inf
        self._caught_up_at = -math.inf

    def add(self, connection: Connection) -> None:
        """Check a connection from now on, or take note that it may need a check sooner."""
        self._connections[connection] = None
        self._arm(connection.due(self.interval_usec))

    def discard(self, connection: Connection) -> None:
        """Stop checking a connection, if it was added."""
        self._connections.pop(connection, None)

    def note_wakeup(self, now: float) -> None:
        """Run a check that is nearly due, because the loop is awake anyway. ``now`` is the loop time."""
        if now >= self._may_check_at:
            self.cancel()
            self._timer, self._due = asyncio.get_running_loop().call_soon(self.check), now

    def catch_up(self) -> None:
        """Send the heartbeats of a check that is late, because a turn of the loop is still going on."""
        now = asyncio.get_running_loop().time()
        if now >= max(self._due, self._caught_up_at) + self._pause:
            self._caught_up_at = now
            for connection in tuple(self._connections):
                connection.keep_alive(self.interval_usec)

    def cancel(self) -> None:
        """Cancel the next check."""
        if self._timer is not None:
            self._timer.cancel()
        self._due = self._may_check_at = math.inf

    def check(self) -> None:
        """Check all connections, and schedule the next check."""
        self.cancel()
        for connection in tuple(self._connections):
            connection.check(self.interval_usec)
        if self._connections:
            self._arm(min(connection.due(self.interval_usec) for connection in self._connections))

    def _arm(self, due: float) -> None:
        loop = asyncio.get_running_loop()
        now, interval = loop.time(), self.interval_usec / USEC_PER_SEC
        due = max(min(due, now + interval), now + self._pause)
        if due < self._due:
            self.cancel()
            self._timer, self._due = loop.call_at(due, self.check), due
            # Count back from the next check. Counted from this check, the messages that make a heartbeat
            # unnecessary would always arrive slightly too early. Frequent checks are never run early.
            self._may_check_at = max(due - (1 - NEARLY) * interval, now + NEARLY * interval / 2)
