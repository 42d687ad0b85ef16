# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that wait at their gates while one agent ends and the next one begins (safety rule 6.1).

A gate that has lost its agent asks again. Taken for a new wish, that would undo a stop that came in between
and repeat a start that has failed; and a start that was called off meanwhile has no gate left to ask. So a
gate has a memo for as long as it waits.
"""

from synod.base.ids import UnitName
from synod.engine.context.saved_state import SavedStates
from synod.engine.context.view import NodeView
from synod.engine.jobs.cancel import Cancellations
from synod.engine.jobs.request_state import PendingRequest
from synod.engine.jobs.stale_awaits import StaleAwaits
from synod.engine.protocol.requests import GateRequest
from synod.engine.units.exclusive import ExclusiveController
from synod.model.saved_state import BLANK, SavedState
from synod.model.unit_state import gate_of, subject_of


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
        waited = (name for name, saved_state in saved.kept.items() if saved_state != BLANK)
        self._found = [subject_of(name) for name in waited if name == gate_of(subject_of(name))]
        self._said: dict[UnitName, int] = {}
        """Gates that are still to ask again, with the entry of their wish; 0 if they needed none."""
        self._undecided = dict.fromkeys(self._found)
        exclusive.defer_starts_of(self._undecided)

    @property
    def is_pending(self) -> bool:
        """Whether it is too early to tell a question that is asked again from a new one."""
        return bool(self._found)

    def note(self, one: PendingRequest) -> None:
        """Bring the memo of a gate that waits up to date."""
        if not isinstance(one.request, GateRequest) or not self._view.is_current:
            return
        has_ended = one.is_left and not self._view.observed(one.unit).job
        one.is_left = has_ended or self._cancellations.has_other_cause(one.unit, one.asked_at)
        if one.is_committed:  # without an entry there is nothing to take back
            saved_state = SavedState(
                revision=0 if one.is_left else one.revision, is_said=True, until=one.deadline
            )
        elif one.is_left:
            saved_state = BLANK
        else:
            saved_state = SavedState(revision=self._view.row(one.unit).revision + 1, until=one.deadline)
        self._saved.leave(gate_of(one.unit), saved_state)

    def forget(self, one: PendingRequest) -> None:
        """Note that a client waits no more; if it has run out of time, its wish stays."""
        if not isinstance(one.request, GateRequest):
            return
        self._saved.leave(gate_of(one.unit), BLANK)
        if one.unit in self._found:
            self._found.remove(one.unit)
            self._let_go(one.unit)

    def resume(self, one: PendingRequest) -> bool:
        """Give a gate that asks again its wish and the time that it has left; return whether it is one."""
        if not isinstance(one.request, GateRequest) or one.unit not in self._said:
            return False
        one.is_committed, one.has_job, one.revision = True, True, self._said.pop(one.unit)
        one.deadline = self._saved.of(gate_of(one.unit)).until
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
            saved_state, row = self._saved.of(gate_of(unit)), self._view.row(unit)
            is_another = saved_state.until <= self._view.now and bool(self._view.observed(unit).job)
            if (saved_state.is_said or saved_state.revision <= row.revision) and not is_another:
                self._said[unit] = saved_state.revision if saved_state.is_said else row.revision
                self._stale_awaits.inherit(unit)
            else:
                self._end(unit)  # whoever asks wishes anew
        for unit in [unit for unit in self._said if not self._view.observed(unit).job]:
            self._cancellations.take_back_unasked(unit, self._said.pop(unit), self._end)

    def _disown(self, unit: UnitName) -> None:
        """Note that a start goes with its annotation, which may be back before the log is."""
        saved_state = self._saved.of(gate_of(unit))
        if unit in self._said:
            self._said[unit] = 0
        if saved_state.is_said or unit in self._said:
            self._saved.leave(gate_of(unit), SavedState(is_said=True, until=saved_state.until))
        else:
            self._found.remove(unit)
            self._end(unit)

    def _end(self, unit: UnitName) -> None:
        self._saved.leave(gate_of(unit), BLANK)
        self._let_go(unit)

    def _let_go(self, unit: UnitName) -> None:
        self._undecided.pop(unit, None)
        self._view.outbox.enqueue([unit])
