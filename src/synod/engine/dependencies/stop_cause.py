# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides who stopped a local unit (docs/safety.md, 6.4)."""

from collections.abc import Iterable
from dataclasses import replace

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.graph import all_dependencies
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.stop_barrier import StopBarriers


class StopCauses:
    """Attributes the stops of this node's units."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, saved: SavedStates
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._saved = saved

    # Stops that PID 1 propagates through dependencies in [Unit]

    def propagated(self, job: int, units: Iterable[UnitName]) -> None:
        """Record that PID 1 stops these units because of a stop job of this agent."""
        view = self._view
        for unit in units if view.jobs.is_stop(job) else ():
            if unit not in view.specs or view.jobs.is_own_stop(unit):
                continue
            provider = view.jobs.mark_propagated(job, unit)
            if not view.is_exclusive(unit) or view.row(unit).grant_on(view.me) is not None:
                self._barriers.note_stopped_by(unit, provider)
                self._saved.save(unit, replace(self._saved.hold(unit), stopped_by=provider))

    def awaited_provider(self, unit: UnitName) -> UnitName | None:
        """Return the unit with which PID 1 has stopped this unit, until it is up again on any node.

        An earlier start would pull that provider in, and so undo its stop. A user's start job does not wait.
        """
        view, provider = self._view, self._barriers.stopped_by.get(unit)
        if provider is None or provider != self._saved.hold(unit).stopped_by or provider not in view.specs:
            return None
        is_back = self._readiness.is_up(provider) or view.row(provider).is_done
        may_start = is_back or unit in all_dependencies(view, provider)
        is_over = may_start and not view.jobs.is_own_stop(provider)
        return provider if view.observed(unit).is_gone and not is_over else None
