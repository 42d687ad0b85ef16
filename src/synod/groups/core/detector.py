# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the daemons that keep a view from delivering. A wrong suspicion ends memberships, but is safe."""

from collections.abc import Iterable
from typing import Final

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec

HEARTBEAT_USEC: Final = Usec(250 * USEC_PER_MSEC)
"""The interval of heartbeats, and the resolution of all timeouts of the core."""
SILENT_USEC: Final = Usec(3 * USEC_PER_SEC)
"""How long a daemon may be silent. All groups wait meanwhile. It leaves time to try the other links."""
NO_QUORUM_USEC: Final = Usec(10 * USEC_PER_SEC)
"""How long a daemon may lack a quorum or the current view: longer than the restart of a hung agent."""
GRACE_USEC: Final = Usec(1500 * USEC_PER_MSEC)
"""The time for the streams to recover after this daemon was stalled or had no quorum."""
MARGIN_USEC: Final = Usec(2 * HEARTBEAT_USEC)
"""How far the timeouts of two daemons for the same peer may be apart."""


class Detector:
    """Keeps two deadlines for each peer: for any data, and for a heartbeat that shows it at work."""

    def __init__(self) -> None:
        self._data: dict[int, int] = {}
        self._work: dict[int, int] = {}

    def watch(self, peers: Iterable[int], now: Usec) -> None:
        """Watch exactly these peers. Those that are watched already keep their deadlines."""
        self._data = {peer: self._data.get(peer, now + SILENT_USEC) for peer in peers}
        self._work = {peer: self._work.get(peer, now + NO_QUORUM_USEC) for peer in self._data}

    def heard(self, peer: int, now: Usec, *, is_working: bool = False) -> None:
        """Record that data has arrived from a peer."""
        if peer in self._data:
            self._data[peer] = now + SILENT_USEC
            if is_working:
                self._work[peer] = now + NO_QUORUM_USEC

    def extend(self, now: Usec) -> None:
        """Extend all deadlines, because the fault may have been this daemon's, or the whole network's."""
        self._data = {peer: max(due, now + GRACE_USEC) for peer, due in self._data.items()}
        self._work = dict.fromkeys(self._work, now + NO_QUORUM_USEC)

    def suspects(self, at: int) -> tuple[int, ...]:
        """List the peers with a deadline up to the time ``at``."""
        return tuple(peer for peer, due in self._data.items() if min(due, self._work[peer]) <= at)
