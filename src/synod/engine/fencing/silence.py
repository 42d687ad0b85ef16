# SPDX-License-Identifier: LGPL-2.1-or-later
"""For how long a node cannot have renewed its lease, which completes a disk's proof (docs/safety.md, 3.20).

A node that cannot read its fencing disk keeps running while it renews its lease. So the message on that disk
proves a reset only together with a *silence* of the node, whose length the device reports. Two nodes can be
sure of a silence:

- One of two voters, since its partner is disconnected. The partner has no quorum without it.
- The leader, from its last reply to the node until a majority last confirmed that it still leads.

During a pause a node needs neither. There is no silence then, until the node has confirmed the resume.
"""

from collections.abc import Callable

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.fencing.lease import Lease
from synod.engine.fencing.pause import unconfirmed


def age_for_disk(view: NodeView, lease: Lease, now: Usec) -> Usec | None:
    """Return the age of this node's lease as synod-fence-disk.service counts it; None without a renewal.

    All nodes must have confirmed a pause, because one of two voters may not have applied it yet.
    """
    state, own = view.state, view.state.nodes.get(view.me)
    is_confirmed = view.is_registered and own is not None and own.ignores_disk
    return Usec(0) if state.is_paused and is_confirmed and not unconfirmed(state) else lease.age_at(now)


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

    def missing_since(self, name: NodeName) -> Usec | None:
        """Return since when a node is the disconnected partner, or None. A leader needs its rounds."""
        return self._missed_at if name == self._missing else None

    def pause_passed(self, name: NodeName) -> int | None:
        """Return the index of the last resume, or 0; None while a pause may keep a node running."""
        state, row = self._view.state, self._view.state.nodes.get(name)
        return None if state.is_paused or (row is not None and row.ignores_disk) else state.pause_index

    def has_lasted(self, name: NodeName, length: int, *, beyond: Usec) -> bool:
        """Whether a node has had a silence of ``length`` microseconds that did not end before ``beyond``."""
        if name == self._missing and self._missed_at + length <= self._view.now:
            return True
        renewed_at = self._lease.renewed_at(name)
        return renewed_at is not None and max(renewed_at + length, beyond) <= self._lease.last_round_at
