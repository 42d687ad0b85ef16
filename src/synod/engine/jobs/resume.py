# SPDX-License-Identifier: LGPL-2.1-or-later
"""Resumes starts that were waiting at their gates when the agent was restarted (docs/safety.md, 6.1).

The agent saves the state of each waiting gate, for two reasons:

- A gate that loses its connection repeats its request to the next agent. If that were taken for a new
  request, it would undo a stop that was committed in between, or repeat a failed start.
- If the start was canceled while no agent was running, no gate is left to call the next agent. That agent
  must still revert the request.
"""

from synod.base.ids import UnitName
from synod.engine.context.saved_state import NO_GATE, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.jobs.cancel import Cancellations
from synod.engine.jobs.intents import Intents, Sign
from synod.engine.jobs.request_state import PendingGate, RequestState
from synod.engine.jobs.stale_awaits import StaleAwaits
from synod.model.saved_state import SavedGate


class Resumption:
    """Saves the state of waiting gates, and resumes the gates that the previous agent has saved."""

    def __init__(
        self,
        view: NodeView,
        saved: SavedStates,
        intents: Intents,
        cancellations: Cancellations,
        stale_awaits: StaleAwaits,
    ) -> None:
        self._view = view
        self._saved = saved
        self._cancellations = cancellations
        self._stale_awaits = stale_awaits
        self._found = list(saved.waiting_gates)
        self._committed: dict[UnitName, int] = {}
        """Units whose gate has yet to repeat a committed request, with its log index; 0 if it has no entry.
        """
        self._intents = intents
        for unit in self._found:
            intents.suspect(unit, Sign.SAVED_GATE)

    @property
    def is_pending(self) -> bool:
        """Whether a repeated request cannot be distinguished from a new request yet."""
        return bool(self._found)

    def note(self, gate: PendingGate) -> None:
        """Update the saved state of a waiting gate."""
        if not self._view.is_current:
            return
        has_other_cause = self._cancellations.has_other_cause(gate)
        gate.note_cause(has_job=bool(self._view.observed(gate.unit).job), has_other_cause=has_other_cause)
        if gate.state is RequestState.COMMITTED:  # without an entry there is nothing to revert
            index = 0 if gate.has_other_cause else gate.revision
            saved = SavedGate(is_committed=True, request_index=index, deadline=gate.deadline)
        elif gate.has_other_cause:
            saved = NO_GATE
        else:
            saved = SavedGate(request_index=self._view.row(gate.unit).revision + 1, deadline=gate.deadline)
        self._saved.save(gate.unit, saved)

    def forget(self, gate: PendingGate) -> None:
        """Remove the saved state of a gate that has ended. A timeout does not revert its request."""
        self._saved.save(gate.unit, NO_GATE)
        if gate.unit in self._found:
            self._found.remove(gate.unit)
            self._allow_start(gate.unit)

    def resume(self, gate: PendingGate) -> bool:
        """Return whether the gate repeats a request. If so, restore its log index and its deadline."""
        if gate.unit not in self._committed:
            return False
        gate.resume(self._committed.pop(gate.unit), self._saved.gate(gate.unit).deadline)
        self._allow_start(gate.unit)
        return True

    def reconcile(self) -> None:
        """Find out which saved requests were committed, and revert those whose start job is gone."""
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
                self._stale_awaits.inherit(unit, is_of_boot=False)
            else:
                self._end(unit)  # a repeated request is treated as new
        for unit in [unit for unit in self._committed if not self._view.observed(unit).job]:
            self._cancellations.revert_without_gate(unit, self._committed.pop(unit), self._end)

    def _drop_unannotated(self, unit: UnitName) -> None:
        """Make sure that no request is reverted for a unit that has lost its annotation.

        The annotation may be restored before the log is available again.
        """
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
        self._intents.dismiss(unit, Sign.SAVED_GATE)
        self._view.outbox.enqueue([unit])
