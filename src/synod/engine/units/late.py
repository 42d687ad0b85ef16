# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells *late* instances from pre-existing instances (docs/safety.md, 7.2).

A node that lacks a unit's annotation starts the unit without a gate, for example at boot. An instance is
late if it began after the cluster's first annotation of the unit, or if its node was absent then and the
cluster has started or stopped the unit without it. The log accepts a late instance only if there is room for
it (model/adoption.py). Otherwise it is a rogue instance.

A node that was absent at that annotation may never get it, if the files are copied by hand. Such a node
watches the unit all the same.
"""

from collections.abc import Mapping

from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.model import adoption
from synod.model.rows import boot_of
from synod.model.unit_state import LocalUnit


class LateInstances:
    """Knows when this node's instances without a grant began."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._began: dict[UnitName, Usec] = view.unit_table()
        """For each unit: a time before which its current or next instance did not begin."""

    def loaded(self, started: Mapping[UnitName, Usec]) -> None:
        """Record ``SpecsLoaded.started``."""
        self._began |= started

    def seen(self, seen: LocalUnit) -> None:
        """Follow the state of a unit that has no gate here."""
        if seen.is_still and seen.unit in self._view.state.rows and seen.unit not in self._view.specs:
            self._began[seen.unit] = self._view.now

    def is_late(self, unit: UnitName) -> bool:
        """Whether an instance that the log does not know is late.

        If the node was absent, a boot shows that without a clock. Otherwise two times of day are compared.
        """
        view, row = self._view, self._view.row(unit)
        if not row.annotated or view.me in row.reports or view.me in row.found:
            return False
        if view.me in row.missed_by and (
            row.is_requested or row.missed_by[view.me] not in ("", boot_of(view.boot))
        ):
            return True
        began = self._began.get(unit)
        return began is not None and self._proposals.boot_time_usec + began > row.annotated_usec

    def is_watched(self, unit: UnitName) -> bool:
        """Whether this node must check a unit whose annotation it has missed, and will not install."""
        view, row = self._view, self._view.row(unit)
        is_missed = view.me in row.missed_by and adoption.is_missed(row, view.state.nodes[view.me])
        return is_missed and unit not in view.specs and not view.has_outdated_files

    def is_unreported(self, unit: UnitName) -> bool:
        """Whether a watched unit runs here, and the log must record it as a pre-existing instance."""
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        if not self.is_watched(unit) or view.me in row.found or seen.is_still or seen.is_unclear:
            return False
        return not (self.is_late(unit) and adoption.is_full(row))
