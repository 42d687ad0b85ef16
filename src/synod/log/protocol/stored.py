# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies Persist effects to a log in memory, for code that writes or replays the log on disk."""

from synod.base.ids import Index, Term
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable
from synod.log.protocol.snapshot import Snapshot


class Stored:
    """Hard state, the newest snapshot, and the entries after it."""

    def __init__(self, durable: Durable | None = None) -> None:
        """Start from a durable state, or with an empty log."""
        durable = durable if durable is not None else Durable()
        self.hard_state = durable.hard_state
        self.snapshot = durable.snapshot
        self.entries = list(durable.entries)
        self.base = _end_of(durable.snapshot)
        """The index and term of the entry that precedes ``entries``."""

    @property
    def durable(self) -> Durable:
        """The contents, in the form that a starting node needs."""
        return Durable(hard_state=self.hard_state, entries=tuple(self.entries), snapshot=self.snapshot)

    @property
    def last(self) -> tuple[Index, Term]:
        """Index and term of the last entry, or of the base."""
        return (self.entries[-1].index, self.entries[-1].term) if self.entries else self.base

    @property
    def last_index(self) -> Index:
        """Index of the last entry, or of the base."""
        return self.last[0]

    def write(self, persist: Persist) -> None:
        """Apply a write, except for its snapshot. Raise ValueError if it contradicts the log."""
        hard, cut = persist.hard_state, persist.truncate_from
        if hard is not None:
            if hard.term < self.hard_state.term:
                raise ValueError(f"term {hard.term} follows term {self.hard_state.term}")
            self.hard_state = hard
        if cut is not None:
            base, last = self.base[0], self.last[0]
            if not base < cut <= last + 1:
                raise ValueError(f"truncation at {cut} is outside entries {base + 1} to {last}")
            del self.entries[cut - base - 1 :]
        for entry in persist.entries:
            index, term = self.last
            if entry.index != index + 1 or entry.term < term:
                raise ValueError(
                    f"entry {entry.index} of term {entry.term} follows entry {index} of term {term}"
                )
            self.entries.append(entry)

    def begin_after(self, snapshot: Snapshot) -> None:
        """Replace the entries that a snapshot covers, or all entries if the log does not match it."""
        is_held = self.holds(snapshot.index, snapshot.term)
        self.entries = [entry for entry in self.entries if is_held and entry.index > snapshot.index]
        self.snapshot, self.base = snapshot, _end_of(snapshot)

    def holds(self, index: Index, term: Term) -> bool:
        """Whether the log contains this entry, or the snapshot covers it."""
        base, base_term = self.base
        if index <= base:
            return index < base or term == base_term
        place = index - base - 1
        return place < len(self.entries) and self.entries[place].term == term


def _end_of(snapshot: Snapshot | None) -> tuple[Index, Term]:
    return (snapshot.index, snapshot.term) if snapshot is not None else (Index(0), Term(0))
