# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes this node's own snapshots and those from a leader, and compacts the log afterwards.

Invariant: every entry that was dropped from the log is covered by a durable snapshot. So entries are
dropped, and a leader's snapshot is applied and acknowledged, only after SnapshotPersisted.

Entries are not kept until every follower has them, because one dead disk would fill the leader's memory.
"""

from collections import deque

from synod.base.ids import Index
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.events import Compact
from synod.log.protocol.snapshot import Snapshot
from synod.log.raft.state import State


class Compaction:
    """Snapshots that are being written."""

    def __init__(self, state: State, tail_bytes: int) -> None:
        self._state = state
        self._tail_bytes = tail_bytes
        self._writing: deque[Snapshot] = deque()
        # The deduplication table as of the newest snapshot. The table in Delivery is ahead of it.
        self._requests = EffectiveRequests(state.snapshot.requests if state.snapshot is not None else ())

    def compact(self, event: Compact) -> None:
        """Take a snapshot of the host's state, unless it is outdated or another is being written."""
        state = self._state
        begin = state.snapshot.index if state.snapshot is not None else Index(0)
        if self._writing or not begin < event.index <= state.commit:
            return
        for entry in state.log.between(Index(begin + 1), event.index):
            if entry.req is not None:
                self._requests.take(entry.req)
        term = state.log.term_at(event.index)
        assert term is not None
        self._write(
            Snapshot(
                index=event.index,
                term=term,
                configuration=state.views.at(event.index),
                requests=self._requests.heard(),
                state=event.state,
            )
        )

    def take(self, snapshot: Snapshot) -> None:
        """Write a leader's snapshot, which is ahead of this node's commit index."""
        assert snapshot.index > self._state.commit
        self._state.is_installing = True
        self._write(snapshot)

    def _write(self, snapshot: Snapshot) -> None:
        self._writing.append(snapshot)
        self._state.save(snapshot)

    def persisted(self, index: Index) -> None:
        """Install each snapshot that has become durable, or drop the entries that it covers."""
        while self._writing and self._writing[0].index <= index:
            self._state.snapshot = snapshot = self._writing.popleft()
            if snapshot.index > self._state.commit:
                self._state.install(snapshot)
                self._requests = EffectiveRequests(snapshot.requests)
            else:
                # The previous snapshot may still be in transit to a peer, which then needs the entries after
                # it.
                tail_bytes = max(self._tail_bytes, len(snapshot.state))
                self._state.forget(snapshot.index, tail_bytes)
