# SPDX-License-Identifier: LGPL-2.1-or-later
"""Periodically reconciles local units that wait for the start or stop of another unit.

A unit is normally reconciled when it or a direct neighbor in the dependency graph changes. But whether the
other unit will still start or stop can depend on more distant units. For example, A is ordered after B, B
waits for its provider C, and C's own provider was just stopped. A should no longer wait, but no change
queues it. So waiting units are polled.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NO_UNIT, NodeView
from synod.engine.dependencies.graph import pending_stop
from synod.engine.dependencies.start_check import StartCheck

RECHECK_USEC: Final = Usec(1 * USEC_PER_SEC)


class Rechecks:
    """Enqueues each waiting unit every RECHECK_USEC for as long as it waits."""

    def __init__(self, view: NodeView, start_check: StartCheck) -> None:
        self._view = view
        self._start_check = start_check
        self._waiting: dict[UnitName, UnitName] = {}
        """Each waiting unit, with one of the units that it waits for."""

    def reconcile(self, unit: UnitName) -> None:
        """Record whether the start of a local unit, or of its missing hold, waits because of ordering."""
        view = self._view
        is_here = unit in view.specs and (view.grant(unit) is not None or not view.is_exclusive(unit))
        is_at_gate = view.observed(unit).is_down or view.is_without_hold(unit)
        should_start = is_here and is_at_gate and (view.row(unit).is_due or view.observed(unit).is_called)
        pending = self._awaited(unit) if should_start else None
        if pending is None:
            self._waiting.pop(unit, None)
            return
        self._waiting[unit] = pending
        view.after(self, RECHECK_USEC, self._recheck)

    def _awaited(self, unit: UnitName) -> UnitName | None:
        return self._start_check.pending(unit, self._waiting.get(unit, NO_UNIT)) or pending_stop(
            self._view, unit
        )

    def _recheck(self) -> None:
        if self._waiting:
            self._view.outbox.enqueue(self._waiting)
            self._view.after(self, RECHECK_USEC, self._recheck)
