# SPDX-License-Identifier: LGPL-2.1-or-later
"""The units whose readiness a child needs from its parent.

These are the units on which its own annotations depend, and the units that depend on a unit which runs on
the child, both transitively. For any other unit the child starts and stops nothing. It only answers
commands about such a unit, and the states in the log are enough for that (dependencies/readiness.py).
"""

from collections.abc import Callable, Iterable, Mapping

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.spec import UNIT_LISTS, UnitSpec


class Subscription:
    """Computes the subscription again when an annotation changes or another unit runs here."""

    def __init__(self, view: NodeView, readiness: Readiness) -> None:
        self._view = view
        self._readiness = readiness
        self.units: tuple[UnitName, ...] = ()
        """The subscribed units, sorted."""
        self._own_specs: Mapping[UnitName, UnitSpec] | None = None
        self._adopted: dict[UnitName, UnitSpec | None] = view.unit_table()
        self._local: dict[UnitName, None] = {}
        """The units that have run here since the annotations were last read."""

    def note(self, units: Iterable[UnitName]) -> None:
        """Update the subscription for changed units, before any of them is reconciled."""
        view = self._view
        if not view.is_child:
            self._own_specs = None
            return
        is_outdated = self._own_specs is not view.specs
        if is_outdated:
            self._own_specs, self._local, units = view.specs, {}, list(view.state.rows)
        for unit in units:
            row = view.row(unit)
            if row.spec is not self._adopted.get(unit):
                self._adopted[unit], is_outdated = row.spec, True
            if unit not in self._local and (unit in view.live_units or row.grant_on(view.me) is not None):
                self._local[unit], is_outdated = None, True
        if is_outdated:
            needed = _closure([*view.specs, *self._local], self._providers)
            needed |= _closure(list(self._local), self._dependents)
            needed |= {unit for unit in self._local if view.is_exclusive(unit)}  # for moves
            self.units = tuple(sorted(needed))
            self._readiness.set_needed(frozenset(needed))

    def _providers(self, unit: UnitName) -> list[UnitName]:
        view, edges = self._view, self._view.state.edges
        specs = [spec for spec in (view.specs.get(unit), view.row(unit).spec) if spec is not None]
        named = [name for spec in specs for key in UNIT_LISTS for name in getattr(spec, key)]
        indexes = (edges.after, edges.bound_to, edges.conflicts, edges.serialized)
        return named + [name for index in indexes for name in index.get(unit, {})]

    def _dependents(self, unit: UnitName) -> list[UnitName]:
        edges = self._view.state.edges
        indexes = (edges.needed_by, edges.stopped_with, edges.reloaded_with, edges.before)
        return [name for index in indexes for name in index.get(unit, {})]


def _closure(queue: list[UnitName], related: Callable[[UnitName], list[UnitName]]) -> set[UnitName]:
    """Return the units that one or more steps lead to from the queued units."""
    found: set[UnitName] = set()
    while queue:
        new = [name for name in related(queue.pop()) if name not in found]
        found.update(new)
        queue += new
    return found
