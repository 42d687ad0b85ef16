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
        self._said: dict[UnitName, int] = {}
        """Gates that are still to ask again, with the entry of their wish; 0 if they needed none."""
        self._undecided = dict.fromkeys(self._found)
        exclusive.defer_starts_of(self._undecided)

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell a question that is asked again from a new one."""
        return bool(self._found)

    def note(self, one: PendingGate) -> None:
        """Bring the memo of a gate that waits up to date."""
        if not self._view.is_current:
            return
        has_other_cause = self._cancellations.has_other_cause(one.unit, one.asked_at)
        one.note_cause(has_job=bool(self._view.observed(one.unit).job), has_other_cause=has_other_cause)
        if one.state is RequestState.COMMITTED:  # without an entry there is nothing to take back
            index = 0 if one.is_left else one.revision
            gate = SavedGate(is_committed=True, request_index=index, deadline=one.deadline)
        elif one.is_left:
            gate = NO_GATE
        else:
            gate = SavedGate(request_index=self._view.row(one.unit).revision + 1, deadline=one.deadline)
        self._saved.save(one.unit, gate)

    def forget(self, one: PendingGate) -> None:
        """Note that a client waits no more; if it has run out of time, its wish stays."""
        self._saved.save(one.unit, NO_GATE)
        if one.unit in self._found:
            self._found.remove(one.unit)
            self._let_go(one.unit)

    def resume(self, one: PendingGate) -> bool:
        """Give a gate that asks again its wish and the time that it has left; return whether it is one."""
        if one.unit not in self._said:
            return False
        one.resume(self._said.pop(one.unit), self._saved.gate(one.unit).deadline)
        self._let_go(one.unit)
        return True

    def reconcile(self) -> None:
        """Find out which wishes have reached the log, and take those back whose start is gone."""
        if not (self._found or self._said) or not self._view.are_units_read:
            return
        for unit in [unit for unit in (*self._found, *self._said) if unit not in self._view.specs]:
            self._disown(unit)
        if not self._view.can_classify_stops:
            return
        found, self._found = self._found, []
        for unit in found:
            gate, row = self._saved.gate(unit), self._view.row(unit)
            is_another = gate.deadline <= self._view.now and bool(self._view.observed(unit).job)
            if (gate.is_committed or gate.request_index <= row.revision) and not is_another:
                self._said[unit] = gate.request_index if gate.is_committed else row.revision
                self._stale_awaits.inherit(unit)
            else:
                self._end(unit)  # whoever asks wishes anew
        for unit in [unit for unit in self._said if not self._view.observed(unit).job]:
            self._cancellations.take_back_unasked(unit, self._said.pop(unit), self._end)

    def _disown(self, unit: UnitName) -> None:
        """Note that a start goes with its annotation, which may be back before the log is."""
        gate = self._saved.gate(unit)
        if unit in self._said:
            self._said[unit] = 0
        if gate.is_committed or unit in self._said:
            self._saved.save(unit, SavedGate(is_committed=True, deadline=gate.deadline))
        else:
            self._found.remove(unit)
            self._end(unit)

    def _end(self, unit: UnitName) -> None:
        self._saved.save(unit, NO_GATE)
        self._let_go(unit)

    def _let_go(self, unit: UnitName) -> None:
        self._undecided.pop(unit, None)
        self._view.outbox.enqueue([unit])
