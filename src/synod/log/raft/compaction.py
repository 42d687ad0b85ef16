# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's snapshots, made of its host's state or got from a leader, and what follows once durable.

Law: what is gone from the log is in a durable snapshot. An entry is forgotten, and a snapshot that came from
a leader is applied and acknowledged, only after SnapshotPersisted.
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
        # The requests that had taken effect by the newest snapshot: the table of Delivery is ahead of it.
        self._requests = EffectiveRequests(state.snapshot.requests if state.snapshot is not None else ())

    def compact(self, event: Compact) -> None:
        """Make a snapshot of the host's state, unless it is old or the disk is still at the last one."""
        state = self._state
        begin = state.snapshot.index if state.snapshot is not None else Index(0)
        if self._writing or not begin < event.index <= state.commit:
            return
        for entry in state.log.between(Index(begin + 1), event.index):
            if entry.req is not None:
                self._requests.take(entry.req)
        term = state.log.term_at(event.index)
        assert term is not None
        self._write(Snapshot(index=event.index, term=term, configuration=state.views.at(event.index),
                             requests=self._requests.heard(), state=event.state))

    def take(self, snapshot: Snapshot) -> None:
        """Keep a leader's snapshot, which is ahead of all that is committed here."""
        assert snapshot.index > self._state.commit
        self._state.is_installing = True
        self._write(snapshot)

    def _write(self, snapshot: Snapshot) -> None:
        self._writing.append(snapshot)
        self._state.save(snapshot)

    def persisted(self, index: Index) -> None:
        """Draw the conclusions from a snapshot that is durable."""
        while self._writing and self._writing[0].index <= index:
            self._state.snapshot = snapshot = self._writing.popleft()
            if snapshot.index > self._state.commit:
                self._state.install(snapshot)
                self._requests = EffectiveRequests(snapshot.requests)
            else:
                # It may be under way to a peer when the next one comes: what follows must still be there.
                tail_bytes = max(self._tail_bytes, len(snapshot.state))
                self._state.forget(snapshot.index, tail_bytes)
