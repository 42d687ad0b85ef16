# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts committed entries to effects for the host, identically on every replica.

The first entry of a term repeats the configuration. It usually changes nothing, and then has no effect.
"""

from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.effects import Committed, ViewChange
from synod.log.protocol.entries import Entry
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot


class Delivery:
    """The configuration and the deduplication table as of the last committed entry."""

    def __init__(self, snapshot: Snapshot | None = None) -> None:
        """Start after the snapshot, or before the first entry if there is no snapshot."""
        self._view = snapshot.configuration if snapshot is not None else Configuration()
        self._requests = EffectiveRequests(snapshot.requests if snapshot is not None else ())

    def deliver(self, entry: Entry) -> Committed | ViewChange | None:
        """Return the effect of the next committed entry, or None if it has none."""
        if entry.req is not None:
            return Committed(
                index=entry.index,
                term=entry.term,
                req=entry.req,
                payload=entry.payload,
                duplicate=not self._requests.take(entry.req),
            )
        if entry.configuration is None or entry.configuration == self._view:
            return None
        before, after = self._view.members, entry.configuration.members
        self._view = entry.configuration
        return ViewChange(
            index=entry.index,
            term=entry.term,
            voters=entry.configuration.voters,
            learners=entry.configuration.learners,
            added=tuple(name for name in after if name not in before),
            removed=tuple(name for name in before if name not in after),
        )
