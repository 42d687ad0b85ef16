# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that wait at their gates while one agent ends and the next one begins (safety rule 6.1).

A gate that has lost its agent asks again. Taken for a new wish, that would undo a stop that came in between
and repeat a start that has failed; and a start that was called off meanwhile has no gate left to ask. So a
gate has a memo for as long as it waits.
"""

from synod.base.ids import UnitName
from synod.engine.context.saved_state import NO_GATE, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.jobs.cancel import Cancellations
from synod.engine.jobs.request_state import PendingGate, RequestState
from synod.engine.jobs.stale_awaits import StaleAwaits
from synod.engine.units.exclusive import ExclusiveController
from synod.model.saved_state import SavedGate


class Resumption:
    """Leaves the memos of gates, and takes up those that an earlier agent has left."""

    def __init__(
        self,
        view: NodeView,
        saved: SavedStates,
        exclusive: ExclusiveController,
        cancellations: Cancellations,
        stale_awaits: StaleAwaits,
    ) -> None:
        self._view = view
        self._saved = saved
        self._cancellations = cancellations
        self._stale_awaits = stale_awaits
        self._found = list(saved.waiting_gates)
        self._committed: dict[UnitName, int] = {}
        """Gates that are still to ask again, with the entry of their wish; 0 if they needed none."""
        self._undecided = dict.fromkeys(self._found)
        exclusive.defer_starts_of(self._undecided)

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell a question that is asked again from a new one."""
        return bool(self._found)

    def note(self, gate: PendingGate) -> None:
        """Bring the memo of a gate that waits up to date."""
        if not self._view.is_current:
            return
        has_other_cause = self._cancellations.has_other_cause(gate.unit, gate.received_at)
        gate.note_cause(has_job=bool(self._view.observed(gate.unit).job), has_other_cause=has_other_cause)
        if gate.state is RequestState.COMMITTED:  # without an entry there is nothing to take back
            index = 0 if gate.has_other_cause else gate.revision
            saved = SavedGate(is_committed=True, request_index=index, deadline=gate.deadline)
        elif gate.has_other_cause:
            saved = NO_GATE
        else:
            saved = SavedGate(request_index=self._view.row(gate.unit).revision + 1, deadline=gate.deadline)
        self._saved.save(gate.unit, saved)

    def forget(self, gate: PendingGate) -> None:
        """Note that a client waits no more; if it has run out of time, its wish stays."""
        self._saved.save(gate.unit, NO_GATE)
        if gate.unit in self._found:
            self._found.remove(gate.unit)
            self._allow_start(gate.unit)

    def resume(self, gate: PendingGate) -> bool:
        """Give a gate that asks again its wish and the time that it has left; return whether it is one."""
        if gate.unit not in self._committed:
            return False
        gate.resume(self._committed.pop(gate.unit), self._saved.gate(gate.unit).deadline)
        self._allow_start(gate.unit)
        return True

    def reconcile(self) -> None:
        """Find out which wishes have reached the log, and take those back whose start is gone."""
        if not (self._found or self._committed) or not self._view.are_units_read:
            return
        for unit in [unit for unit in (*self._found, *self._committed) if unit not in self._view.specs]:
            self._drop_unannotated(unit)
        if not self._view.can_classify_stops:
            return
        found, self._found = self._found, []
        for unit in found:
            saved, row = self._saved.gate(unit), self._view.row(unit)
            is_another = saved.deadline <= self._view.now and bool(self._view.observed(unit).job)
            if (saved.is_committed or saved.request_index <= row.revision) and not is_another:
                self._committed[unit] = saved.request_index if saved.is_committed else row.revision
                self._stale_awaits.inherit(unit)
            else:
                self._end(unit)  # whoever asks wishes anew
        for unit in [unit for unit in self._committed if not self._view.observed(unit).job]:
            self._cancellations.revert_without_gate(unit, self._committed.pop(unit), self._end)

    def _drop_unannotated(self, unit: UnitName) -> None:
        """Note that a start goes with its annotation, which may be back before the log is."""
        saved = self._saved.gate(unit)
        if unit in self._committed:
            self._committed[unit] = 0
        if saved.is_committed or unit in self._committed:
            self._saved.save(unit, SavedGate(is_committed=True, deadline=saved.deadline))
        else:
            self._found.remove(unit)
            self._end(unit)

    def _end(self, unit: UnitName) -> None:
        self._saved.save(unit, NO_GATE)
        self._allow_start(unit)

    def _allow_start(self, unit: UnitName) -> None:
        self._undecided.pop(unit, None)
        self._view.outbox.enqueue([unit])
