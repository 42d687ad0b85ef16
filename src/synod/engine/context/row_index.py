# SPDX-License-Identifier: LGPL-2.1-or-later
"""Indexes of the rows in the replicated state, which replace scans of all units after each entry.

An index depends on what the rows say now. What depends only on the annotations is in model/spec_index.py.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, Generic, TypeVar

from synod.base.ids import UnitName
from synod.model.rows import Row

ValueT = TypeVar("ValueT")


class RowIndex(Generic[ValueT]):
    """A value for each row that has one. Only a read computes values, so an unused index costs little."""

    def __init__(self, row: Callable[[UnitName], Row], value_of: Callable[[Row], ValueT]) -> None:
        """``value_of`` may read the row and the nodes, but no other row. A false value is left out."""
        self._row: Final = row
        self._value_of: Final = value_of
        self._values: dict[UnitName, ValueT] = {}
        self._changed: dict[UnitName, None] = {}
        self.changes = 0
        """Grows whenever read() or discard() changes a value."""

    def note(self, units: Iterable[UnitName]) -> None:
        """Record that the values of these units may have changed."""
        self._changed.update(dict.fromkeys(units))

    def discard(self, unit: UnitName) -> None:
        """Forget a unit whose row is gone. An index that is never read would otherwise keep its name."""
        self._changed.pop(unit, None)
        self.changes += self._values.pop(unit, None) is not None

    def read(self) -> Mapping[UnitName, ValueT]:
        """Return the values, which are valid until the next entry. Their order depends on the history."""
        changed, self._changed = self._changed, {}
        for unit in changed:
            if value := self._value_of(self._row(unit)):
                self.changes += self._values.get(unit) != value
                self._values[unit] = value
            else:
                self.discard(unit)
        return self._values
