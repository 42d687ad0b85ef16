# SPDX-License-Identifier: LGPL-2.1-or-later
"""For how long a node cannot have renewed its lease, which completes a disk's proof (docs/safety.md, 3.20).

A node that cannot read its fencing disk keeps running while it renews its lease. So the message on that disk
proves a reset only together with a *silence* of the node, whose length the device reports. Two nodes can be
sure of a silence:

- One of two voters, since its partner is disconnected. The partner has no quorum without it.
- The leader, from its last reply to the node until a majority last confirmed that it still leads.
"""

from collections.abc import Callable

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease


class Silences:
    """Measures the silence of other nodes."""

    def __init__(self, view: NodeView, lease: Lease, partner: Callable[[], NodeName | None]) -> None:
        """``partner`` returns the other of two voters, if it cannot have continued alone."""
        self._view = view
        self._lease = lease
        self._partner = partner
        self._missing: NodeName | None = None
        self._missed_at = Usec(0)

    def note_partner(self) -> None:
        """Record since when the partner is disconnected. Call this in every step."""
        partner = self._partner()
        missing = None if partner in self._view.connected else partner
        if missing != self._missing:
            self._missing, self._missed_at = missing, self._view.now

    def deadline(self, name: NodeName, length: int) -> list[Usec]:
        """Return when the partner's silence has a length. The leader learns more only from its rounds."""
        return [Usec(self._missed_at + length)] if name == self._missing else []

    def has_lasted(self, name: NodeName, length: int, *, beyond: Usec) -> bool:
        """Whether a node has had a silence of ``length`` microseconds that did not end before ``beyond``."""
        if name == self._missing and self._missed_at + length <= self._view.now:
            return True
        renewed_at = self._lease.renewed_at(name)
        return renewed_at is not None and max(renewed_at + length, beyond) <= self._lease.last_round_at
