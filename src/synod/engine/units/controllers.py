# SPDX-License-Identifier: LGPL-2.1-or-later
"""Passes each unit to the permit of its kind (life_cycle.py), and publishes whether it is up."""

from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.per_node import NodePermit


class Controllers:
    """The permits of exclusive and of per-node units. engine/floating/ reconciles whole groups."""

    def __init__(
        self,
        view: NodeView,
        life: LifeCycle,
        exclusive: GrantPermit,
        per_node: NodePermit,
        publisher: Publisher,
        barriers: StopBarriers,
        start_check: StartCheck,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._life = life
        self.exclusive: Final = exclusive
        self.per_node: Final = per_node
        self._publisher = publisher
        self._barriers = barriers
        self._start_check = start_check
        for unit, record in saved.runs.items():
            if record.stopped_by:
                barriers.note_stopped_by(unit, record.stopped_by)

    def is_pending(self, unit: UnitName) -> bool:
        """Whether this node will start a unit that is down as soon as it can, and without a request.

        While the adopted and the local annotation differ, a start needs a grant if either makes the unit
        exclusive. reconcile() uses only the adopted annotation, because the planner makes grants for that.
        """
        return (self.exclusive if self._view.is_exclusive(unit) else self.per_node).is_pending(unit)

    def reconcile(self, unit: UnitName) -> None:
        """Reconcile one unit of this node by its adopted annotation, and publish whether it is up."""
        defects = self._view.defects
        if unit not in defects.aside:
            with defects.confine(unit):
                self._pass_to_permit(unit)
        with defects.confine(unit):
            self._publisher.reconcile(unit)

    def _pass_to_permit(self, unit: UnitName) -> None:
        spec = self._view.spec(unit)
        if unit in self._barriers.stopped_by and self._runs_again(unit):
            self._barriers.forget_stopped_by(unit)
        if spec is None or spec.is_exclusive or unit not in self._view.specs:
            self.exclusive.reconcile(unit)  # a unit that has lost its annotation may still hold a grant
        elif spec.is_floating:
            if unit in self._life.granted:
                self._life.drop(unit)
            self.per_node.forget(unit)
        else:
            self.per_node.reconcile(unit)

    def reconcile_independent(self, units: dict[UnitName, None]) -> None:
        """While the state is not current, reconcile those of the units that do not need it to be."""
        if self._view.is_current:
            return
        for unit in self._view.independent:
            if unit in units:
                self.reconcile(unit)
        self._view.defects.each(self, self.per_node.save_stopped_by, units)

    def stop_lapsed(self, units: dict[UnitName, None]) -> None:
        """Stop those of the units whose ticket lease is ending, whether or not the log is current."""
        for unit in self._view.lapsed:
            if unit not in units or not self._view.are_units_read:
                continue
            with self._view.defects.confine(unit):
                if unit in self.exclusive.granted():
                    self.exclusive.stop_for_lease(unit)
                else:
                    self.per_node.stop_until_allowed(unit)

    def _runs_again(self, unit: UnitName) -> bool:
        """Whether a unit that was stopped with its provider is running again, however it was started."""
        observed, provider = self._view.observed(unit), self._barriers.stopped_by[unit]
        is_stopping = self._view.jobs.is_own_stop(unit) or self._barriers.has_barrier(provider)
        is_running = not (observed.is_down or observed.is_unclear or is_stopping)
        return is_running and self._start_check.may_start(unit)
