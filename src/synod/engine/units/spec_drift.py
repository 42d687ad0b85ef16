# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports disagreements between nodes about a unit: differing annotations, and too many instances.

A node whose annotation differs from the adopted annotation writes that to its own journal. Only the leader
raises the alarm about too many instances, so that the log gets a single entry. A node also raises an alarm
when an error in a unit's files keeps the unit from starting there. This module starts and stops nothing.
"""

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.view import NodeView
from synod.model import adoption
from synod.model.alarms import shortened
from synod.model.commands import Alarm, AlarmKind
from synod.model.rows import Row
from synod.model.unit_state import ocf_stop_of


class SpecDrift:
    """Reports each disagreement once, and again only if it changes."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._differing: dict[UnitName, tuple[str, object]] = {}
        self._surpluses: dict[UnitName, str] = {}
        self._errors: dict[UnitName, str] = {}

    def became_leader(self) -> None:
        """Check the pre-existing instances for conflicts, without repeating the alarms in the log."""
        alarms = self._view.state.alarms
        self._surpluses = {known.unit: known.text for _, known in alarms if known.kind is AlarmKind.SURPLUS}
        self._view.outbox.enqueue(unit for unit, row in self._view.state.rows.items() if row.found)

    def reconcile(self, unit: UnitName) -> None:
        """Check a unit whose row or local state has changed."""
        self._check_error(unit)
        row = self._view.state.rows.get(unit)
        if row is not None:
            if not self._view.is_witness:
                self._check_own_annotation(row)
            if self._view.is_leading:
                self._check_instance_count(row)

    def _check_error(self, unit: UnitName) -> None:
        """Raise an alarm if the unit cannot start here."""
        view, error = self._view, self._view.errors.get(unit)
        # An OCF resource whose drop-in was removed lingers as an instance of the template, with an error.
        may_be_removed = unit in view.specs and ocf_stop_of(unit) and not view.row(unit).is_wanted
        if error is None or view.is_witness:
            self._errors.pop(unit, None)
        elif self._errors.get(unit) != error and not may_be_removed:
            self._errors[unit] = error
            text = self._error_text(unit, error)
            if all(known.text != shortened(text) for _, known in view.state.alarms):
                kind = AlarmKind.FILE_ERROR
                alarm(view, self._proposals, MessageId.GENERATOR_PROBLEM, text, unit, kind=kind)

    def is_cured(self, known: Alarm) -> bool:
        """Whether the error that a FILE_ERROR alarm of this node reports is gone."""
        error = self._view.errors.get(known.unit)
        return error is None or shortened(self._error_text(known.unit, error)) != known.text

    def _error_text(self, unit: UnitName, error: str) -> str:
        return f"'{unit}' will not start on {self._view.me}: {error}"

    def _check_own_annotation(self, row: Row) -> None:
        unit, spec, mine = row.unit, row.spec, row.reports.get(self._view.me)
        if spec is None or mine is None or self._view.state.specs.is_same(mine, spec):
            self._differing.pop(unit, None)
        elif self._differing.get(unit) != (mine, spec):
            self._differing[unit] = (mine, spec)
            text = (
                f"The annotation of '{unit}' on this node differs from the adopted annotation, so this node "
                "gets no new grant for it. Make the annotations equal, or adopt this node's version with: "
                f"synodctl adopt {unit} --from {self._view.me}"
            )
            self._view.outbox.report(MessageId.SPEC_DIFFERS, PRIORITY_WARNING, text, unit)

    def _check_instance_count(self, row: Row) -> None:
        state = self._view.state
        text = adoption.alarm_text(adoption.surplus(row, state.nodes, state.specs), state.level)
        if not text:
            self._surpluses.pop(row.unit, None)
        elif self._surpluses.get(row.unit) != shortened(text):
            self._surpluses[row.unit] = shortened(text)
            kind = AlarmKind.SURPLUS
            alarm(self._view, self._proposals, MessageId.UNIT_CONFLICT, text, row.unit, kind=kind)
