# SPDX-License-Identifier: LGPL-2.1-or-later
"""The saved state: records in /run/synod/state that this agent keeps for the next agent of this boot.

The records hold facts that neither the log nor PID 1 knows, such as a start that is still pending. The agent
may be killed after any step, so a changed record is written in the step that changes it.
synod/model/saved_state.py defines the records.
"""

from collections.abc import Callable
from typing import Final, TypeVar

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import RemoveSavedState, WriteSavedState
from synod.model.saved_state import (
    SavedBoundTarget,
    SavedCheck,
    SavedDeadline,
    SavedExclusiveRun,
    SavedFault,
    SavedGate,
    SavedHold,
    SavedPendingTarget,
    SavedPerNodeRun,
    SavedRestart,
    SavedRun,
    SavedState,
    SavedTrigger,
    deadlines_in,
    non_default_fields,
)
from synod.model.unit_state import (
    bound_of,
    deadline_of,
    fault_of,
    gate_of,
    health_check_of,
    hold_of,
    pending_of,
    restart_of,
    subject_of,
    trigger_of,
)

NO_GATE: Final = SavedGate()
NO_DEADLINE: Final = SavedDeadline()
NO_HOLD: Final = SavedHold()
NO_BOUND_TARGET: Final = SavedBoundTarget()
NO_PENDING_TARGET: Final = SavedPendingTarget()
NO_RESTART: Final = SavedRestart()
NO_FAULT: Final = SavedFault()
NO_TRIGGER: Final = SavedTrigger()
NO_CHECK: Final = SavedCheck()
_NO_PER_NODE_RUN: Final = SavedPerNodeRun()
_NO_EXCLUSIVE_RUN: Final = SavedExclusiveRun()
_NAMES: Final[dict[type, Callable[[UnitName], UnitName]]] = {
    SavedGate: gate_of,
    SavedHold: hold_of,
    SavedBoundTarget: bound_of,
    SavedPendingTarget: pending_of,
    SavedRestart: restart_of,
    SavedFault: fault_of,
    SavedTrigger: trigger_of,
    SavedCheck: health_check_of,
    SavedDeadline: deadline_of,
}
"""The file name of each kind of record. That of a run is the unit's own name."""
_BLANKS: Final[dict[type, SavedState]] = {kind: kind() for kind in _NAMES}
RecordT = TypeVar("RecordT", bound=SavedState)


class SavedStates:
    """The records that the next agent would find. Every method takes the name of the annotated unit."""

    def __init__(self, view: NodeView, found: dict[UnitName, SavedState]) -> None:
        """``found`` holds the records of an earlier agent of this boot, by file name."""
        self._view = view
        self._records = found

    @property
    def runs(self) -> dict[UnitName, SavedRun]:
        """The records of the annotated units themselves."""
        records = self._records.items()
        return {unit: run for unit, run in records if isinstance(run, SavedRun)}

    @property
    def waiting_gates(self) -> list[UnitName]:
        """The units whose start waits at the gate."""
        gates = (name for name, record in self._records.items() if isinstance(record, SavedGate))
        return [unit for unit in map(subject_of, gates) if self.gate(unit) != NO_GATE]

    @property
    def committed_holds(self) -> list[UnitName]:
        """The units whose hold is still waiting although the stop request is committed."""
        holds = (name for name, record in self._records.items() if isinstance(record, SavedHold))
        return [unit for unit in map(subject_of, holds) if self.hold(unit).is_committed]

    @property
    def deadlines(self) -> dict[UnitName, SavedDeadline]:
        """The deadlines of the units with expiring tickets."""
        return deadlines_in(self._records)

    def run(self, unit: UnitName) -> SavedRun:
        """Return a unit's own record. Its kind (exclusive or per-node) is outdated if Instances= changed."""
        run = self._records.get(unit)
        return run if isinstance(run, SavedRun) else _NO_PER_NODE_RUN

    def _get(self, unit: UnitName, blank: RecordT) -> RecordT:
        record = self._records.get(_NAMES[type(blank)](unit))
        return record if isinstance(record, type(blank)) else blank

    def gate(self, unit: UnitName) -> SavedGate:
        """Return the record of a unit's gate."""
        return self._get(unit, NO_GATE)

    def hold(self, unit: UnitName) -> SavedHold:
        """Return the record of a unit's hold."""
        return self._get(unit, NO_HOLD)

    def bound_target(self, provider: UnitName) -> SavedBoundTarget:
        """Return the record of a provider's bound target."""
        return self._get(provider, NO_BOUND_TARGET)

    def pending_target(self, unit: UnitName) -> SavedPendingTarget:
        """Return the record of a unit's pending target."""
        return self._get(unit, NO_PENDING_TARGET)

    def restart(self, unit: UnitName) -> SavedRestart:
        """Return the record of a unit's restart."""
        return self._get(unit, NO_RESTART)

    def fault(self, unit: UnitName) -> SavedFault:
        """Return the record of a unit's fault."""
        return self._get(unit, NO_FAULT)

    def trigger(self, unit: UnitName) -> SavedTrigger:
        """Return the record of the timer that starts a unit."""
        return self._get(unit, NO_TRIGGER)

    def check(self, unit: UnitName) -> SavedCheck:
        """Return the record of a unit's health check."""
        return self._get(unit, NO_CHECK)

    def save(self, unit: UnitName, record: SavedState) -> None:
        """Replace the unit's record of the same type. The file is written only if a value changes."""
        name, known = self._slot(unit, record)
        if record == known or (known is _NO_PER_NODE_RUN and record == _NO_EXCLUSIVE_RUN):
            return
        # When Instances= changes the kind of a unit, the old record may hold the same values as the new.
        if type(record) is type(known) or non_default_fields(record) != non_default_fields(known):
            self._records[name] = record
            self._view.outbox.put(WriteSavedState(unit=name, saved_state=record))

    def discard(self, unit: UnitName) -> None:
        """Drop what is known of a forgotten template instance."""
        for name in (unit, *(name_of(unit) for name_of in _NAMES.values())):
            if self._records.pop(name, None) is not None:
                self._view.outbox.put(RemoveSavedState(unit=name))

    def _slot(self, unit: UnitName, record: SavedState) -> tuple[UnitName, SavedState]:
        """Return the file name for a record, and the record that the file holds now."""
        if isinstance(record, SavedRun):
            return unit, self.run(unit)
        name = _NAMES[type(record)](unit)
        return name, self._records.get(name) or _BLANKS[type(record)]
