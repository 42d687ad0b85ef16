# SPDX-License-Identifier: LGPL-2.1-or-later
"""The one way in which the agent stops a local unit.

A component that wants a unit down calls demand() whenever it reconciles that unit, and keeps no record.
So a job that was lost, canceled or survived is repeated, and a stop ends when nobody demands it.
"""

from collections.abc import Callable

from synod.base.ids import UnitName
from synod.engine.context.job_tracker import OnDone
from synod.engine.context.view import NodeView
from synod.engine.protocol.events import JobDone
from synod.model.unit_state import DOWN_JOBS


class Stops:
    """Decides when a unit that must stop gets a stop job."""

    def __init__(self, view: NodeView, is_clear: Callable[[UnitName], bool]) -> None:
        """``is_clear`` tells whether a unit's dependents let it stop (dependencies/stop_barrier.py)."""
        self._view = view
        self._is_clear = is_clear
        self._on_named: Callable[[UnitName, int], None] = lambda _unit, _revision: None

    def observe(self, on_named: Callable[[UnitName, int], None]) -> None:
        """Report each stop that a user has requested too, with the unit's revision when its job began."""
        self._on_named = on_named

    def _request(self, unit: UnitName, on_done: OnDone | None) -> int:
        revision = self._view.row(unit).revision

        def ended(done: JobDone) -> None:
            if done.is_named:
                self._on_named(unit, revision)
            if on_done is not None:
                on_done(done)

        return self._view.jobs.stop(unit, ended)

    def is_due(self, unit: UnitName, *, cancels_start: bool = False) -> bool:
        """Whether a stop job would bring a unit nearer to being down."""
        view, seen = self._view, self._view.observed(unit)
        if seen.is_unclear or seen.job in DOWN_JOBS or view.jobs.is_being_stopped(unit):
            return False
        # A stop job would not end leftover processes, and would cancel a start that has yet to make its
        # request at the gate.
        if (seen.is_down and not cancels_start) or (seen.job == "start" and seen.active == "deactivating"):
            return False
        if view.jobs.is_being_reloaded(unit) and not (
            view.is_exclusive(unit) and view.must_stop_for_lease(unit)
        ):
            return False  # PID 1 would kill the agent's own reload, and leave the unit failed
        # PID 1 has its own stop jobs, which wait for synod-shutdown.service. So would a job of the agent.
        is_left_to_pid1 = view.is_shutting_down and not view.is_rescuing
        return not (is_left_to_pid1 or unit in view.stop_failed or unit in view.awaiting_turn)

    def demand(
        self,
        unit: UnitName,
        on_done: OnDone | None = None,
        *,
        cancels_start: bool = False,
        is_ordered: bool = True,
    ) -> int | None:
        """Take the next step towards the stop of a unit and its parts. Return the number of a new job.

        The caller has closed the gate. Without ``is_ordered``, only an active hold waits for the dependents.
        """
        self.stop_parts(unit)
        if self.is_due(unit, cancels_start=cancels_start) and (not is_ordered or self._is_clear(unit)):
            return self._request(unit, on_done)
        return None

    def force(self, unit: UnitName, on_done: OnDone | None = None) -> int | None:
        """Request a stop job in place of any other job, even in a shutdown and for a unit that is down.

        Returns None while a failed stop has its pause, or while the unit waits for its dependents.
        """
        view = self._view
        has_dependents = unit in view.state.rows and view.observed(unit).is_up
        if unit in view.stop_failed or (has_dependents and not self._is_clear(unit)):
            return None
        return self._request(unit, on_done)

    def stop_parts(self, unit: UnitName) -> None:
        """Stop the parts of a unit that is down.

        PID 1 stops them with the unit's stop job, but not when the unit fails, finishes or is skipped.
        """
        view, seen = self._view, self._view.observed(unit)
        for part in seen.parts if seen.is_down else ():
            # A part that is deactivating may already have the start job of the unit's next start.
            is_stopping = part.job in DOWN_JOBS or part.active == "deactivating"
            if not (part.is_down or is_stopping or view.jobs.is_being_stopped(part.unit)):
                self.force(part.unit)
