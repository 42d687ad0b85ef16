# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which local units this node exports, that is, announces to its peers as up (docs/safety.md, 5.3).

A unit is exported while both the unit and its hold are up, until its stop barrier begins. The hold is
required because only an active hold calls the agent before the unit stops. Otherwise PID 1 would stop the
unit while its dependents on other nodes still run. readiness.py stores the exports and sends them.
"""

from synod.base.ids import UnitName
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.restart_deps import RestartDependencies
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.events import JobDone
from synod.model.commands import Desired
from synod.model.unit_state import DOWN_JOBS, DOWN_STATES, hold_of


class Publisher:
    """Starts missing holds, and publishes the units that are up."""

    def __init__(
        self, view: NodeView, readiness: Readiness, barriers: StopBarriers, restart_deps: RestartDependencies
    ) -> None:
        self._view = view
        self._readiness = readiness
        self._barriers = barriers
        self._restart_deps = restart_deps
        self._holds: dict[UnitName, int] = {}
        """Units whose hold this agent started, with the job number."""
        self._reconciled: dict[UnitName, None] = view.unit_table()
        """Units that this agent has reconciled against the current log. Others are not published yet."""

    def reconcile(self, unit: UnitName) -> None:
        """Start the unit's hold if it is missing, lower a finished barrier, and update the unit's export."""
        view, observed, hold = self._view, self._view.observed(unit), self._view.observed(hold_of(unit))
        if not view.are_units_read:
            return  # the previous agent's exports remain valid, or peers would stop bound dependents
        spec = view.spec(unit)
        grant = view.grant(unit)
        may_export = (
            view.may_act_on(unit) and spec is not None and (grant is not None or not spec.is_exclusive)
        )
        has_hold = hold.is_up  # also while it propagates a reload
        lacks_hold = observed.is_up and hold.active in DOWN_STATES and not hold.job
        if may_export and lacks_hold:
            is_starting = view.jobs.is_being_started(unit)  # that job also starts the hold
            if (
                unit not in self._holds
                and unit in view.open_gates
                and not is_starting
                and not view.is_shutting_down
            ):
                self._holds[unit] = view.jobs.run("start", hold_of(unit), self._hold_done)
        if has_hold or not observed.is_up or unit not in view.open_gates:
            self._holds.pop(unit, None)  # a skipped start is not repeated until something changes
        # After a failed restart, the hold waits at a closed gate as long as the units that stopped with this
        # unit are down.
        has_restart_ended = lacks_hold and not observed.job and self._barriers.is_for_a_restart(unit)
        if has_restart_ended or (observed.is_up and (has_hold or unit in view.stop_failed)):
            self._barriers.lower(unit)  # also after a failed stop, which is then retried
        is_going_down = self._barriers.is_raised(unit) or self._barriers.is_restarted(unit)
        # The barrier withdraws an existing export. A unit that is about to stop is not newly exported.
        is_published = self._readiness.exported(unit) and unit in self._reconciled
        is_going_down = is_going_down or (self._is_about_to_stop(unit) and not is_published)
        if view.may_act_on(unit) and unit not in self._reconciled:
            self._reconciled[unit] = None
            if unit in view.state.edges.named_by or unit in view.state.edges.bound_by:
                view.outbox.enqueue([unit])  # its mirrors were waiting for this
        is_up = may_export and has_hold and view.is_ready(unit) and not is_going_down
        epoch = grant.epoch if grant is not None else EPOCH_NONE
        if (epoch if is_up else None) != self._readiness.epoch(unit):
            is_stopping = self._barriers.is_raised(unit) or observed.job in DOWN_JOBS
            self._restart_deps.before_publish(unit, is_up=is_up)
            self._readiness.publish(unit, epoch, is_up=is_up, is_stopping=is_stopping)
        if observed.is_gone:
            self._barriers.lower(unit)

    def is_known(self, unit: UnitName) -> bool:
        """Whether the export of a local unit is accurate. A new agent must reconcile the unit first."""
        return unit in self._reconciled or not (unit in self._view.specs or unit in self._view.errors)

    def _is_about_to_stop(self, unit: UnitName) -> bool:
        """Whether the life cycle has requested a stop, or will after its start job or a failed stop."""
        view, grant = self._view, self._view.grant(unit)
        is_unwanted = grant is not None and (grant.is_revoked or view.row(unit).desired is Desired.STOPPED)
        is_stopping = view.jobs.is_being_stopped(unit) or unit in view.stop_failed
        return is_stopping or (is_unwanted and view.jobs.is_being_started(unit))

    def _hold_done(self, done: JobDone) -> None:
        """Allow another start of a hold if PID 1 may never have received the job."""
        if done.result == "unknown":
            self._holds = {unit: job for unit, job in self._holds.items() if job != done.job}
