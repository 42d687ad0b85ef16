# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes each run of a job at most once, and tells PID 1 of a timer's last run (docs/safety.md, 6.8).

A job's gate opens only when the log records that it may begin. If its grant then ends without a release,
the log takes the outcome as unknown (model/grants.py). If the agent stops it halfway, it has failed.

A start request joins the run if PID 1 still has the job after this node has applied the request. The release
names the last such request, so that the log can tell whether a later one is still to be carried out.
"""

from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import NO_GATE, SavedStates
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import StampTimer
from synod.engine.units import endings
from synod.engine.units.instance import Instance, RunState
from synod.engine.units.reset import reset_local_units
from synod.model.commands import FINISHED_NORMALLY, Release, StopReason
from synod.model.rows import Grant
from synod.model.timers import NoteRun
from synod.model.unit_state import LocalUnit


class JobRuns:
    """The part of the grant permit that concerns jobs and timers."""

    def __init__(self, view: NodeView, proposals: Proposals, saved: SavedStates) -> None:
        self._view = view
        self._proposals = proposals
        self._saved = saved
        self._read_for: Final[dict[UnitName, int]] = view.unit_table()
        """The last request after which each job was read from PID 1."""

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
        self._note_run(unit, grant, at_usec=self._time_usec)
        return False

    def _note_run(self, unit: UnitName, grant: Grant, *, at_usec: int) -> None:
        command = NoteRun(unit=unit, node=self._view.me, at_usec=at_usec, epoch=grant.epoch)
        self._proposals.ensure((self, unit), command, lambda _: self._view.outbox.enqueue([unit]))

    def follow(self, instance: Instance, grant: Grant) -> None:
        """Record that a job is at work, and which start requests have joined its run."""
        unit, seen = instance.unit, self._view.observed(instance.unit)
        is_ahead = seen.job == "start" or (instance.state is RunState.WAITING and seen.is_gone)
        if is_ahead and not seen.unproved and self._is_job(unit):
            self.join(instance, grant)  # a short run may end before it is observed
        if seen.active == "activating" and grant.has_job_begun:
            instance.note_work(grant.begun)
        elif seen.active == "activating" and grant.begun and seen.job == "start":
            # Otherwise an interruption would repeat the job for the request that has joined it.
            self._note_run(unit, grant, at_usec=0)

    def join(self, instance: Instance, grant: Grant) -> None:
        """Let the last request join a start that seems to be under way.

        The last report of a job may be older than its end, so PID 1 is asked again, unless the run is still
        ahead. If the job has ended by then, the request gets a run of its own.
        """
        view, unit = self._view, instance.unit
        is_ahead = instance.state is RunState.WAITING or self._saved.gate(unit) != NO_GATE
        if grant.requested > instance.served_request and self._is_job(unit) and not is_ahead:
            if self._read_for.get(unit) != grant.requested:
                self._read_for[unit] = grant.requested
                view.jobs.invalidate(unit)
            if view.jobs.is_stale(unit) or view.observed(unit).job != "start":
                return
        instance.serve(grant.requested)

    def cut_short(self, instance: Instance, grant: Grant) -> Release | None:
        """Describe the end of a job that was at work when it had to stop. Return None for any other unit."""
        view, unit = self._view, instance.unit
        if not (grant.has_job_begun and instance.job_begun == grant.begun and view.row(unit).is_wanted):
            return None
        if (end := endings.report(view, instance, StopReason.FINISHED, FINISHED_NORMALLY)).has_worked:
            return end
        return replace(end, ending=StopReason.FAILED, reason="it was interrupted", is_failed_oneshot=True)

    def is_repeated(self, seen: LocalUnit) -> bool:
        """Whether a job with RepeatJob=yes was killed for its lease, which is no failure of its own."""
        spec = self._view.spec(seen.unit)
        is_killed = seen.has_failed and seen.unit in self._view.overdue
        return is_killed and spec is not None and spec.repeats_job

    def forget_interruption(self, unit: UnitName) -> None:
        """Reset the failed state that a stop has left here, once the job has succeeded on another node."""
        row = self._view.row(unit)
        if self._is_job(unit) and row.is_done and self._view.me not in row.fail_counts:
            reset_local_units(self._view, [unit])

    def complete(self, end: Release, served_request: int) -> Release:
        """Add to a job's release the last request that its run has served, and the time of its success."""
        if not self._is_job(end.unit):
            return end
        has_succeeded = end.ending is StopReason.FINISHED and end.has_worked
        succeeded_usec = self._time_usec if has_succeeded else 0
        return replace(end, served_request=served_request, succeeded_usec=succeeded_usec)
