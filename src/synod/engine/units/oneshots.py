# SPDX-License-Identifier: LGPL-2.1-or-later
"""The results of per-node units that end with their start."""

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.model.commands import OneshotResult
from synod.model.unit_state import UP_STATES


class OneshotResults:
    """Detects successful starts that leave no active unit: Type=oneshot, or skipped by a condition.

    Units that require such a unit wait for its start. The unit's state does not show the success, and there
    is no grant whose release would report it. So the reporter sends these results to the log.
    """

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._begun: dict[UnitName, bool] = {}
        """Unfinished starts, and whether PID 1 has reported success for each."""
        self._done: dict[UnitName, OneshotResult] = view.unit_table()

    def job_done(self, unit: UnitName, result: str) -> None:
        """Record the result of a start job that this agent requested."""
        if result == "done":
            self._begun[unit] = True
        else:
            self._begun.pop(unit, None)

    def reconcile(self, unit: UnitName, *, is_handled: bool) -> None:
        """Track a unit's state. ``is_handled`` means that the last request needs no further start."""
        view, seen = self._view, self._view.observed(unit)
        if seen.active in UP_STATES:
            self._begun.pop(unit, None)
            self._done.pop(unit, None)
        elif seen.job == "start" or view.jobs.is_being_started(unit):
            self._begun[unit] = False
        elif seen.is_gone:
            has_succeeded = self._begun.pop(unit, None)
            was_skipped = bool(has_succeeded) and seen.was_skipped  # else it may be from an earlier start
            if seen.has_failed and not seen.was_skipped:
                self._done.pop(unit, None)
            elif has_succeeded is not None and is_handled and (seen.has_worked or was_skipped):
                self._done[unit] = OneshotResult(revision=view.row(unit).revision, was_skipped=was_skipped)

    def unreported(self, unit: UnitName) -> OneshotResult | None:
        """Return the result of the last request for a unit, unless the log has it already."""
        oneshot_result, row = self._done.get(unit), self._view.row(unit)
        is_current = (
            oneshot_result is not None
            and oneshot_result.revision == row.revision
            and self._view.observed(unit).is_gone
        )
        return oneshot_result if is_current and not row.is_done_on(self._view.me) else None
