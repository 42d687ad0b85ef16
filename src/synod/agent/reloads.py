# SPDX-License-Identifier: LGPL-2.1-or-later
"""Says when a daemon-reload comes near to costing this node a reset (safety rule 3.2).

PID 1 takes no feed of the fuse while it reloads, and the same reload takes far longer on a busy machine.
"""

from collections.abc import Callable
from typing import Final

from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.schema import LEASE_MAX
from synod.systemd.journal import Journal, Priority

MARGIN: Final = 3
"""How many reloads have to fit into a lease."""


class Reloads:
    """``lease`` returns how long that of this node is; None when no fuse hangs on it."""

    def __init__(self, journal: Journal, lease: Callable[[], Usec | None]) -> None:
        self._journal = journal
        self._lease = lease
        self._began: Usec | None = None
        self._advised = 0
        """The longest lease that this agent has advised, in seconds: reloads come in rows."""

    def note(self, now: Usec, *, is_reloading: bool) -> None:
        """Take the signal Reloading of org.freedesktop.systemd1(5)."""
        began, self._began = self._began, now if is_reloading else None
        lease = self._lease()
        if is_reloading or began is None or lease is None or MARGIN * (now - began) <= lease:
            return
        seconds = -(-MARGIN * (now - began) // USEC_PER_SEC)
        if seconds > self._advised:
            self._advised = seconds
            cure = f"set LeaseSec={seconds} or more in synod.conf(5)"
            if seconds * USEC_PER_SEC > LEASE_MAX:
                cure = "give it a fence device, see synod.fence(5)"
            text = (
                f"A daemon-reload took {(now - began) / USEC_PER_SEC:.1f} s. One that takes about"
                f" {format_span(lease)} resets this node while it runs exclusive units; {cure}."
            )
            self._journal.send(
                text, priority=Priority.WARNING, message_id=MessageId.SLOW_RELOAD, SYNOD_REASON=text
            )
