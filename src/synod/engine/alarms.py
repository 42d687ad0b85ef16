# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clears this node's alarms when their causes on this node are gone (model/alarms.py).

The alarms in the replicated state are compared with the current local state. So an alarm also ends if an
earlier agent raised it, or if its cause ended while there was no agent or no quorum.
"""

from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.fencing.stop_failure import StopFailures
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.spec_drift import SpecDrift
from synod.model.commands import Alarm, AlarmKind, ClearAlarm, Desired


class LocalAlarms:
    """Proposes ClearAlarm for each of this node's alarms whose cause is gone."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        stop_failures: StopFailures,
        drift: SpecDrift,
        life: LifeCycle,
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._stop_failures = stop_failures
        self._drift = drift
        self._life = life

    def reconcile(self) -> None:
        """Check the alarms, unless the replicated state or the local units are not known yet."""
        view = self._view
        if view.state.alarms and view.is_current and view.are_units_read:
            for index, alarm in view.state.alarms:
                if alarm.node == view.me and self._is_cured(alarm):
                    self._proposals.ensure((self, index), ClearAlarm(node=view.me, index=index))

    def _is_cured(self, alarm: Alarm) -> bool:
        view, unit = self._view, alarm.unit
        match alarm.kind:
            case AlarmKind.STOP_FAILED:
                return self._stop_failures.is_cured(unit)
            case AlarmKind.FILE_ERROR:
                return self._drift.is_cured(alarm)
            case AlarmKind.UNHEALTHY if view.is_exclusive(unit):
                return not self._life.has_fault(unit)
            case AlarmKind.UNHEALTHY:
                is_back = view.observed(unit).is_up and not view.jobs.is_own_stop(unit)
                return is_back or unit not in view.specs or view.row(unit).desired is Desired.STOPPED
            case AlarmKind.ROGUE:
                may_run = view.grant(unit) is not None or not view.is_exclusive(unit)
                return may_run or view.observed(unit).is_still
            case AlarmKind.EVENT | AlarmKind.FENCING_FAILED | AlarmKind.SURPLUS:
                return False
