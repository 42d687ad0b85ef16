# SPDX-License-Identifier: LGPL-2.1-or-later
"""The POSIX locks on the files of one lockspace, with the rules of fcntl(2), "Advisory record locking"."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from synod.dlm.core.data import Range


def has_same_owner(one: Range, other: Range) -> bool:
    """Whether two ranges belong to the same process, or to the same open file description."""
    return one.owner == other.owner and one.node == other.node


def _overlaps(one: Range, other: Range) -> bool:
    return one.start <= other.end and other.start <= one.end


def _outside(held: Range, cut: Range) -> Iterator[Range]:
    if held.start < cut.start:
        yield replace(held, end=cut.start - 1)
    if held.end > cut.end:
        yield replace(held, start=cut.end + 1)


class RangeTable:
    """The locks by file. An owner's ranges never overlap, and those of the same kind never touch."""

    def __init__(self, ranges: Iterable[Range] = ()) -> None:
        self._files: dict[int, list[Range]] = {}
        for one in ranges:
            self._files.setdefault(one.file, []).append(one)

    def of_node(self, node: int, file: int | None = None) -> tuple[Range, ...]:
        """Return the locks of a node on one file, or on all files."""
        files = self._files.values() if file is None else [self._files.get(file, [])]
        return tuple(one for ranges in files for one in ranges if one.node == node)

    def conflict(self, wanted: Range) -> Range | None:
        """Return another owner's lock that excludes a range, or None."""
        overlapping = (held for held in self._files.get(wanted.file, ()) if _overlaps(held, wanted))
        others = (held for held in overlapping if not has_same_owner(held, wanted))
        return next((held for held in others if held.is_exclusive or wanted.is_exclusive), None)

    def exclusive_parts(self, within: Range) -> list[Range]:
        """List the parts of a range that its owner has locked exclusively."""
        return [
            replace(held, start=max(held.start, within.start), end=min(held.end, within.end))
            for held in self._files.get(within.file, ())
            if held.is_exclusive and has_same_owner(held, within) and _overlaps(held, within)
        ]

    def acquire(self, wanted: Range) -> None:
        """Add a lock that has no conflict(). The parts that its owner has exclusively stay exclusive."""
        for one in (wanted, *(() if wanted.is_exclusive else self.exclusive_parts(wanted))):
            self._put(one)

    def weaken(self, within: Range) -> None:
        """Make the owner's exclusive locks shared, within a range."""
        for part in self.exclusive_parts(within):
            self._put(replace(part, is_exclusive=False))

    def release(self, cut: Range) -> None:
        """Remove a range from its owner's locks."""
        kept: list[Range] = []
        for held in self._files.pop(cut.file, ()):
            kept += _outside(held, cut) if has_same_owner(held, cut) and _overlaps(held, cut) else [held]
        if kept:
            self._files[cut.file] = kept

    def _put(self, new: Range) -> None:
        self.release(new)
        kept, start, end = [], new.start, new.end
        for held in self._files.get(new.file, ()):
            touches = held.end + 1 == new.start or new.end + 1 == held.start
            if touches and has_same_owner(held, new) and held.is_exclusive == new.is_exclusive:
                start, end = min(start, held.start), max(end, held.end)
            else:
                kept.append(held)
        self._files[new.file] = [*kept, replace(new, start=start, end=end)]
