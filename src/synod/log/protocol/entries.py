# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's log in memory: its entries, and how many of them are durable.

The log begins after its *base*, an index and a term that are (0, 0) before the first snapshot. Entries up to
the base have been compacted, and only the term of the last is still known. They were committed, so every
leader's log matches them. See the dissertation, section 3.5 and chapter 5.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.timing import (
    BATCH_BYTES_MAX,
    BATCH_ENTRIES_MAX,
    BOOT_LENGTH_MAX,
    COUNT_MAX,
    ENTRY_BYTES,
)

_NO_TERM: Final = Term(0)
_NO_INDEX: Final = Index(0)


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class ReqId:
    """The permanently unique id of a proposal, by which the log recognises a retry."""

    client: NodeName
    boot: str
    """Identifies a run of the client. A client that has lost its ``seq`` must use a new value."""

    seq: int
    """Starts at 1 and increases by 1 with each proposal."""

    @property
    def is_valid(self) -> bool:
        """Whether the fields are within their limits."""
        return 0 < self.seq < COUNT_MAX and len(self.boot) <= BOOT_LENGTH_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """An entry of the log."""

    index: Index
    term: Term
    payload: bytes = b""
    req: ReqId | None = None
    configuration: Configuration | None = None
    """If not None, the entry sets the members and has no payload. A term's first entry repeats them."""

    @property
    def cost(self) -> int:
        """The approximate number of bytes needed to store the entry."""
        return ENTRY_BYTES + len(self.payload)


@dataclass(frozen=True, slots=True, kw_only=True)
class HardState:
    """The state, other than entries, that a node must keep across a crash."""

    term: Term = _NO_TERM
    vote: NodeName | None = None
    """The candidate that this node voted for in ``term``. Once set, it never changes within the term."""

    commit: Index = _NO_INDEX
    """This node's entries up to this index are committed.

    The value may lag, but not behind a committed change away from two voters (see two_node.py).
    """

    horizon: Index = _NO_INDEX
    """The highest commit index that a leader has reported.

    A node whose log ends before this index must not campaign. This keeps a founder that was wiped and added
    again from electing itself with the initial configuration at index 1.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Durable:
    """The part of a node's log that is on disk and so survives a crash."""

    hard_state: HardState = HardState()
    entries: tuple[Entry, ...] = ()
    """The consecutive entries after the snapshot, or from index 1 if there is no snapshot."""

    snapshot: Snapshot | None = None


class Log:
    """The entries after the base, of which a prefix is durable.

    Invariants: indices are consecutive, terms never decrease, base_index <= stable <= last_index.
    """

    def __init__(
        self, entries: Iterable[Entry] = (), *, base_index: Index = _NO_INDEX, base_term: Term = _NO_TERM
    ) -> None:
        self.base_index = base_index
        self.base_term = base_term
        self._entries = list(entries)
        self.stable = self.last_index
        """The highest index that is durable on this node."""

        self._handed = self.last_index  # highest index passed to the host for writing
        self._cut: Index | None = None  # truncation not yet passed to the host
        self._writes: deque[tuple[int, Index]] = deque()  # (seq, last index) of each write in progress
        for previous, entry in zip(self._entries, self._entries[1:], strict=False):
            assert entry.index == previous.index + 1
            assert entry.term >= previous.term
        assert not self._entries or self._entries[0].index == base_index + 1

    @property
    def last_index(self) -> Index:
        """The index of the newest entry, durable or not; the base index if there is no entry."""
        return Index(self.base_index + len(self._entries))

    @property
    def last_term(self) -> Term:
        """Term of the newest entry."""
        return self._entries[-1].term if self._entries else self.base_term

    def term_at(self, index: Index) -> Term | None:
        """Return the term of an entry or of the base, or None if the index is outside the log."""
        if index == self.base_index:
            return self.base_term
        if self.base_index < index <= self.last_index:
            return self._entries[index - self.base_index - 1].term
        return None

    def between(self, first: Index, last: Index) -> Sequence[Entry]:
        """Return the existing entries from ``first`` to ``last``, inclusive."""
        return self._entries[max(0, first - self.base_index - 1) : max(0, last - self.base_index)]

    def batch(self, first: Index) -> tuple[Entry, ...]:
        """Return entries from ``first`` within the batch limits, but at least one entry if it exists."""
        taken: list[Entry] = []
        size = 0
        for entry in self.between(first, Index(first + BATCH_ENTRIES_MAX - 1)):
            size += len(entry.payload)
            if taken and size > BATCH_BYTES_MAX:
                break
            taken.append(entry)
        return tuple(taken)

    def is_up_to_date(self, last_term: Term, last_index: Index) -> bool:
        """Whether a log with this last term and index is at least as up to date (section 3.6.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def append(self, entry: Entry) -> None:
        """Add the next entry."""
        assert entry.index == self.last_index + 1
        assert entry.term >= self.last_term
        self._entries.append(entry)

    def first_conflict(self, entries: Sequence[Entry]) -> Index | None:
        """Return the first index at which this log has an entry of a different term, or None."""
        for entry in entries:
            if self.base_index < entry.index <= self.last_index and self.term_at(entry.index) != entry.term:
                return entry.index
        return None

    def agrees(self, index: Index, term: Term) -> bool:
        """Whether this log matches, up to ``index``, a leader's log that has ``term`` there."""
        return index < self.base_index or self.term_at(index) == term

    def truncate(self, index: Index) -> None:
        """Remove the entries at ``index`` and later. They immediately cease to count as durable."""
        assert self.base_index < index <= self.last_index
        del self._entries[index - self.base_index - 1 :]
        last = Index(index - 1)
        if self._handed > last:  # a removed entry has been written, or is being written
            self._cut = index if self._cut is None else min(self._cut, index)
            self._handed = last
        self.stable = min(self.stable, last)
        self._writes = deque((seq, min(end, last)) for seq, end in self._writes)

    def forget(self, index: Index, tail_bytes: int) -> None:
        """Drop the entries up to ``index``, which a durable snapshot covers, but keep ``tail_bytes``."""
        self.stable = max(self.stable, index)
        while index > self.base_index and tail_bytes > 0:
            tail_bytes -= self._entries[index - self.base_index - 1].cost
            index = Index(index - 1)
        if index > self.base_index:
            term, count = self.term_at(index), index - self.base_index
            assert term is not None
            del self._entries[:count]
            self.base_index, self.base_term = index, term

    def restart(self, index: Index, term: Term) -> None:
        """Discard all entries and continue after a durable snapshot that this log does not match."""
        assert self.term_at(index) != term
        assert not self.has_unsaved
        self.base_index, self.base_term = index, term
        self._entries.clear()
        self._writes.clear()
        self.stable = self._handed = index

    def agreement_limit(self, index: Index, term: Term) -> Index:
        """Return the highest index <= ``index`` whose term is <= ``term``.

        No later entry can match a log that has ``term`` at ``index``. This hint lets a leader skip a whole
        term per round trip (section 3.5, last paragraphs). Both the leader and the follower apply it.
        """
        limit = min(index, self.last_index)
        while limit > self.base_index:
            found = self.term_at(limit)
            if found is None or found <= term:
                break
            limit = Index(limit - 1)
        return limit

    @property
    def has_unsaved(self) -> bool:
        """Whether there are changes that have not been passed to the host for writing."""
        return self._cut is not None or self._handed < self.last_index

    def take_unsaved(self, seq: int) -> tuple[Index | None, tuple[Entry, ...]]:
        """Return the truncation index and the entries to append, and record them as write ``seq``."""
        cut, entries = self._cut, tuple(self.between(Index(self._handed + 1), self.last_index))
        self._cut, self._handed = None, self.last_index
        self._writes.append((seq, self.last_index))
        return cut, entries

    def saved(self, seq: int) -> None:
        """Record that every write up to ``seq`` is durable."""
        while self._writes and self._writes[0][0] <= seq:
            self.stable = max(self.stable, self._writes.popleft()[1])
