# SPDX-License-Identifier: LGPL-2.1-or-later
"""Local caches of entries read from etcd: a copy on disk, and a replay buffer for snapshots.

An agent that starts while etcd is unreachable begins with the copy on disk. The copy is committed but may be
stale, like the state of a partitioned node, so the engine does not act on it before etcd has accepted this
agent's registration (engine/node.py, law 3). No request to etcd depends on the copy, and nothing waits for
its writes. It has the format of the embedded log, so one writer and one set of tools serve both.

The replay buffer holds the entries delivered since the host last offered its state. A snapshot must contain
the log's deduplication state as of its last entry, while the log has moved on, so requests are replayed from
the buffer up to the entry that the host names. Every node does this, because any node may be the next
leader; only the leader writes the snapshot.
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
    """How many were written up to here."""

    index: Index
    """Of its last entry."""


class ReplayBuffer:
    """The entries delivered between one state that the host offers and the next."""

    def __init__(self) -> None:
        self.restart(BatchEnd(revision=0, batches=0, index=Index(0)), Index(0), Term(0), ())

    def restart(self, place: BatchEnd, index: Index, term: Term, heard: Iterable[Heard]) -> None:
        """Begin after entry ``index``, as a snapshot says; ``place`` is its last whole batch."""
        self.place = place
        """The last batch all of which was passed."""

        self.index = index
        self.term = term
        self.requests = EffectiveRequests(heard)
        self._ahead: deque[tuple[BatchEnd, Term, tuple[ReqId, ...]]] = deque()

    def add(self, place: BatchEnd, term: Term, reqs: tuple[ReqId, ...]) -> None:
        """Note a batch that was delivered."""
        self._ahead.append((place, term, reqs))

    def go_to(self, index: Index) -> bool:
        """Go on to an entry that was delivered; return False when it is not ahead."""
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
        """Begin with what the disk has; None: this node keeps nothing."""
        self._is_kept = durable is not None
        self._durable = durable if durable is not None else Durable()
        snapshot = self._durable.snapshot
        self.index = snapshot.index if snapshot is not None else Index(0)
        """The host was told everything up to here, but for a snapshot that is the first that it is told."""

        self._recalled: Committed | None = None  # the last entry that came from the disk
        self._entries: list[Entry] = []
        self._snapshot: Snapshot | None = None
        self._awaited: Index | None = None  # a snapshot ahead of the disk: what follows it has to wait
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
        """Whether the disk has something else in the place of an entry that etcd has."""
        recalled = self._recalled
        return recalled is not None and recalled.index == entry.index and recalled != entry

    # What is new

    def add(self, entry: Committed) -> None:
        """Keep an entry that the host is told."""
        self.index = entry.index
        if self._is_kept:
            self._entries.append(
                Entry(index=entry.index, term=entry.term, payload=entry.payload, req=entry.req)
            )

    def begin_after(self, snapshot: Snapshot) -> None:
        """Begin anew after a snapshot that the host gets in the place of its state."""
        self.index = snapshot.index
        self._entries.clear()
        if self._is_kept:
            self._snapshot, self._awaited = snapshot, snapshot.index

    def shorten(self, snapshot: Snapshot) -> None:
        """Keep a snapshot in the place of the entries up to its own, unless the disk is still at another."""
        if self._is_kept and self._awaited is None:
            self._snapshot = snapshot

    def take_unsaved(self) -> Persist | None:
        """Return what has to be written now, if anything."""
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
        """Go on after a snapshot that is durable; after a failure keep nothing more."""
        if isinstance(event, PersistFailed):
            self._is_kept, self._snapshot, self._awaited = False, None, None
            self._entries.clear()
        elif self._awaited is not None and self._awaited <= event.index:
            self._awaited = None
