# SPDX-License-Identifier: LGPL-2.1-or-later
"""The local copy of the entries that this node has read from etcd or from its parent, in memory and on disk.

An agent that starts while etcd is unreachable begins with the copy on disk. The copy is committed but may be
stale, like the state of a partitioned node, so the engine does not act on it before etcd has accepted this
agent's registration (engine/node.py, invariant 3). Nothing waits for the writes of the copy.
It has the format of the embedded log, so the same writer and tools serve both.

The copy in memory serves the children of a parent (log/relay). It also yields the deduplication table for a
snapshot, which must be the table as of the snapshot's last entry although the log has advanced since.
"""

from synod.base.ids import Index, Term
from synod.log.protocol.dedup import EffectiveRequests
from synod.log.protocol.effects import Committed, Install, Persist
from synod.log.protocol.entries import Durable, Entry, HardState, Log, ReqId
from synod.log.protocol.events import Compact, Learn, PersistFailed, SnapshotPersisted
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot


class Cache:
    """The newest snapshot, and the entries after it that were delivered to the host."""

    def __init__(self, durable: Durable | None, tail_bytes: int) -> None:
        """Start from the copy on disk. With None, this node keeps no copy on disk."""
        self._tail_bytes = tail_bytes
        self._log = Log()
        self._snapshot: Snapshot | None = None
        self._requests = EffectiveRequests()
        self.disk = DiskCopy(is_kept=durable is not None)
        durable = durable if durable is not None else Durable()
        installed = [self._restart(durable.snapshot)] if durable.snapshot is not None else []
        self._recalled: list[Install | Committed] = [*installed, *map(self._append, durable.entries)]

    @property
    def index(self) -> Index:
        """The index of the last delivered entry."""
        return self._log.last_index

    @property
    def term(self) -> Term:
        """The term of the last delivered entry."""
        return self._log.last_term

    def recall(self) -> list[Install | Committed]:
        """Return the effects that deliver the copy on disk. Later calls return none."""
        recalled, self._recalled = self._recalled, []
        return recalled

    def after(self, index: Index) -> tuple[Entry, ...] | Snapshot:
        """Return a batch of the entries after ``index``, or the snapshot if the next entry was compacted."""
        if self._snapshot is not None and index < self._log.base_index:
            return self._snapshot
        return self._log.batch(Index(index + 1))

    def contradicts(self, index: Index, req: ReqId, payload: bytes) -> bool:
        """Whether the copy has a different entry at ``index``."""
        return any((own.req, own.payload) != (req, payload) for own in self._log.between(index, index))

    def add(self, term: Term, req: ReqId, payload: bytes) -> Committed:
        """Deliver the next entry. Its term is raised to that of the previous entry if it is lower."""
        entry = Entry(index=Index(self.index + 1), term=max(term, self.term), payload=payload, req=req)
        self.disk.add(entry)
        return self._append(entry)

    def install(self, snapshot: Snapshot) -> Install:
        """Deliver a snapshot that ends after the last entry."""
        self.disk.begin_after(snapshot)
        return self._restart(snapshot)

    def learn(self, event: Learn) -> list[Install | Committed]:
        """Deliver what is new in a part of a parent's log, unless that would leave a gap."""
        if isinstance(event.content, Snapshot):
            return [self.install(event.content)] if event.last_index > self.index else []
        delivered: list[Install | Committed] = []
        for entry in event.content:
            if entry.index != self.index + 1 or entry.req is None:
                continue
            delivered.append(self.add(entry.term, entry.req, entry.payload))
        return delivered

    def compact(self, event: Compact) -> Snapshot | None:
        """Take a snapshot of the host's state and return it; None if it would not be the newest."""
        old, term = self._snapshot, self._log.term_at(event.index)
        first = Index(old.index + 1 if old is not None else 1)
        if event.index < first or not term:
            return None
        requests = EffectiveRequests(old.requests if old is not None else ())
        for entry in self._log.between(first, event.index):
            assert entry.req is not None
            requests.take(entry.req)
        self._snapshot = Snapshot(
            index=event.index,
            term=term,
            configuration=Configuration(),
            requests=requests.heard(),
            state=event.state,
        )
        self._log.forget(event.index, self._tail_bytes)
        self.disk.shorten(self._snapshot)
        return self._snapshot

    def _restart(self, snapshot: Snapshot) -> Install:
        self._log = Log(base_index=snapshot.index, base_term=snapshot.term)
        self._snapshot, self._requests = snapshot, EffectiveRequests(snapshot.requests)
        return Install(index=snapshot.index, term=snapshot.term, state=snapshot.state)

    def _append(self, entry: Entry) -> Committed:
        assert entry.req is not None
        self._log.append(entry)
        is_new = self._requests.take(entry.req)
        return Committed(
            index=entry.index, term=entry.term, req=entry.req, payload=entry.payload, duplicate=not is_new
        )


class DiskCopy:
    """The changes of the cache that are still to be written to the local disk."""

    def __init__(self, *, is_kept: bool) -> None:
        self._is_kept = is_kept
        self._entries: list[Entry] = []
        self._snapshot: Snapshot | None = None
        self._awaited: Index | None = None  # snapshot being written; later entries wait for it
        self._seq = 0

    def add(self, entry: Entry) -> None:
        """Record an entry that is delivered to the host."""
        if self._is_kept:
            self._entries.append(entry)

    def begin_after(self, snapshot: Snapshot) -> None:
        """Restart the copy after a snapshot that replaces the host's state."""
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
