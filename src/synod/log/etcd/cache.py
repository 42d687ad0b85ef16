# SPDX-License-Identifier: LGPL-2.1-or-later
"""Local caches of entries read from etcd: a copy on disk, and a replay buffer for snapshots.

An agent that starts while etcd is unreachable begins with the copy on disk. The copy is committed but may be
stale, like the state of a partitioned node, so the engine does not act on it before etcd has accepted this
agent's registration (engine/node.py, invariant 3). No request to etcd depends on the copy, and nothing waits
for its writes. It has the format of the embedded log, so the same writer and tools serve both.

The replay buffer holds the entries delivered since the host last offered its state. A snapshot must contain
the deduplication table as of its last entry, but the log has advanced since. So the requests in the buffer
are replayed up to the entry that the host names. Every node does this, because any node may be the next
leader. Only the leader writes the snapshot to etcd.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from synod.base.ids import Index, Term
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.effects import Committed, Install, Persist
from synod.log.protocol.entries import Durable, Entry, HardState, ReqId
from synod.log.protocol.events import PersistFailed, SnapshotPersisted
from synod.log.protocol.snapshot import Heard, Snapshot


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchEnd:
    """The position of the end of a batch in the log."""

    revision: int
    batches: int
    """The number of batches up to and including this batch."""

    index: Index
    """The index of the batch's last entry."""


class ReplayBuffer:
    """The entries delivered since the host last offered its state for a snapshot."""

    def __init__(self) -> None:
        self.restart(BatchEnd(revision=0, batches=0, index=Index(0)), Index(0), Term(0), ())

    def restart(self, place: BatchEnd, index: Index, term: Term, heard: Iterable[Heard]) -> None:
        """Restart after a snapshot that ends at ``index``. ``place`` is its last complete batch."""
        self.place = place
        """The last batch that has been replayed completely."""

        self.index = index
        self.term = term
        self.requests = EffectiveRequests(heard)
        self._ahead: deque[tuple[BatchEnd, Term, tuple[ReqId, ...]]] = deque()

    def add(self, place: BatchEnd, term: Term, reqs: tuple[ReqId, ...]) -> None:
        """Record a delivered batch."""
        self._ahead.append((place, term, reqs))

    def go_to(self, index: Index) -> bool:
        """Replay up to ``index``. Return False if that entry was already replayed, or not delivered."""
        if not self._ahead or not self.index < index <= self._ahead[-1][0].index:
            return False
        while self.index < index:
            place, self.term, reqs = self._ahead[0]
            begin = place.index - len(reqs)
            for req in reqs[max(0, self.index - begin) : index - begin]:
                self.requests.take(req)
            self.index = min(index, place.index)
            if self.index == place.index:
                self.place = self._ahead.popleft()[0]
        return True


class DiskCache:
    """The entries delivered to the host, to be written to the local disk."""

    def __init__(self, durable: Durable | None) -> None:
        """Start from the copy on disk. With None, this node keeps no copy."""
        self._is_kept = durable is not None
        self._durable = durable if durable is not None else Durable()
        snapshot = self._durable.snapshot
        self.index = snapshot.index if snapshot is not None else Index(0)
        """The host has the entries up to this index, once recall() has delivered the initial snapshot."""

        self._recalled: Committed | None = None  # the last entry read from the disk
        self._entries: list[Entry] = []
        self._snapshot: Snapshot | None = None
        self._awaited: Index | None = None  # snapshot being written; later entries wait for it
        self._seq = 0

    def recall(self, replay_buffer: ReplayBuffer) -> Iterator[Install | Committed]:
        """Yield the entries that were delivered before this start, and add them to ``replay_buffer``."""
        durable, self._durable = self._durable, Durable()
        snapshot, requests = durable.snapshot, EffectiveRequests()
        if snapshot is not None:
            requests = EffectiveRequests(snapshot.requests)
            place = BatchEnd(revision=0, batches=0, index=snapshot.index)
            replay_buffer.restart(place, snapshot.index, snapshot.term, snapshot.requests)
            yield Install(index=snapshot.index, term=snapshot.term, state=snapshot.state)
        for entry in durable.entries:
            assert entry.req is not None
            replay_buffer.add(BatchEnd(revision=0, batches=0, index=entry.index), entry.term, (entry.req,))
            self.index = entry.index
            self._recalled = Committed(
                index=entry.index,
                term=entry.term,
                req=entry.req,
                payload=entry.payload,
                duplicate=not requests.take(entry.req),
            )
            yield self._recalled

    def contradicts(self, entry: Committed) -> bool:
        """Whether ``entry`` from etcd differs from the last entry read from disk, at the same index."""
        recalled = self._recalled
        return recalled is not None and recalled.index == entry.index and recalled != entry

    # New entries and snapshots

    def add(self, entry: Committed) -> None:
        """Record an entry that is delivered to the host."""
        self.index = entry.index
        if self._is_kept:
            self._entries.append(
                Entry(index=entry.index, term=entry.term, payload=entry.payload, req=entry.req)
            )

    def begin_after(self, snapshot: Snapshot) -> None:
        """Restart the copy after a snapshot that replaces the host's state."""
        self.index = snapshot.index
        self._entries.clear()
        if self._is_kept:
            self._snapshot, self._awaited = snapshot, snapshot.index

    def shorten(self, snapshot: Snapshot) -> None:
        """Compact the copy with a snapshot, unless an installed snapshot is still being written."""
        if self._is_kept and self._awaited is None:
            self._snapshot = snapshot

    def take_unsaved(self) -> Persist | None:
        """Return the Persist for the unsaved changes, or None if there are none."""
        snapshot, self._snapshot = self._snapshot, None
        entries: tuple[Entry, ...] = ()
        if self._awaited is None:
            entries, self._entries = tuple(self._entries), []
        if snapshot is None and not entries:
            return None
        self._seq += 1
        hard_state = HardState(term=entries[-1].term, commit=entries[-1].index) if entries else None
        return Persist(
            seq=self._seq, hard_state=hard_state, truncate_from=None, entries=entries, snapshot=snapshot
        )

    def hear(self, event: SnapshotPersisted | PersistFailed) -> None:
        """Resume writing entries when the snapshot is durable. After a failure, stop keeping the copy."""
        if isinstance(event, PersistFailed):
            self._is_kept, self._snapshot, self._awaited = False, None, None
            self._entries.clear()
        elif self._awaited is not None and self._awaited <= event.index:
            self._awaited = None
