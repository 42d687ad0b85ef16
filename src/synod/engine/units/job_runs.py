# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes each run of a job at most once, and tells PID 1 of a timer's last run (docs/safety.md, 6.8).

A job's gate opens only when the log records that it may begin. If its grant then ends without a release,
the log takes the outcome as unknown (model/grants.py). If the agent stops it halfway, it has failed.
"""

from dataclasses import replace

from synod.base.ids import UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import StampTimer
from synod.engine.units import endings
from synod.engine.units.instance import Instance
from synod.model.commands import FINISHED_NORMALLY, Release, StopReason
from synod.model.rows import Grant
from synod.model.timers import NoteRun


class JobRuns:
    """The part of the grant permit that concerns jobs and timers."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals

    def _is_job(self, unit: UnitName) -> bool:
        view = self._view
        return (
            view.observed(unit).is_batch and unit.endswith(".service") and view.state.level >= NoteRun.LEVEL
        )

    @property
    def _time_usec(self) -> int:
        return self._proposals.boot_time_usec + self._view.now

    def admit(self, unit: UnitName, grant: Grant) -> bool:
        """Prepare the opening of a closed gate, and return whether it may open now."""
        view, spec = self._view, self._view.spec(unit)
        if unit.endswith(".timer"):
            # Its job may have been reported although the timer's own entry was lost.
            service = next((one for one, triggers in view.triggers.items() if unit in triggers), unit)
            if at_usec := max(view.row(unit).last_run_usec, view.row(service).last_run_usec):
                view.outbox.put(StampTimer(unit=unit, at_usec=at_usec))
        if not self._is_job(unit) or grant.has_job_begun or spec is None or spec.repeats_job:
            return True
        command = NoteRun(unit=unit, node=view.me, at_usec=self._time_usec, epoch=grant.epoch)
        self._proposals.ensure((self, unit), command, lambda _: view.outbox.enqueue([unit]))
        return False

    def follow(self, instance: Instance, grant: Grant) -> None:
        """Record that a job is at work."""
        if grant.has_job_begun and self._view.observed(instance.unit).active == "activating":
            instance.note_work(grant.begun)

    def cut_short(self, instance: Instance, grant: Grant) -> Release | None:
        """Describe the end of a job that was at work when it had to stop. Return None for any other unit."""
        view, unit = self._view, instance.unit
        if not (grant.has_job_begun and instance.job_begun == grant.begun and view.row(unit).is_wanted):
            return None
        if (end := endings.report(view, instance, StopReason.FINISHED, FINISHED_NORMALLY)).has_worked:
            return end
        return replace(end, ending=StopReason.FAILED, reason="it was interrupted", is_failed_oneshot=True)

    def with_time(self, end: Release) -> Release:
        """Add the time of a job's success to its release."""
        has_succeeded = end.ending is StopReason.FINISHED and end.has_worked and self._is_job(end.unit)
        return replace(end, succeeded_usec=self._time_usec) if has_succeeded else end
