# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clears this node's alarms when their causes are gone (model/alarms.py), and raises those of defects.

The alarms in the replicated state are compared with the current local state. So an alarm also ends if an
earlier agent raised it, or if its cause ended while there was no agent or no quorum.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.fencing.stop_failure import StopFailures
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.spec_drift import SpecDrift
from synod.model.alarms import ALARMS_MAX, shortened
from synod.model.commands import Alarm, AlarmKind, ClearAlarm, Desired

DEFECT_PAUSE_USEC: Final = Usec(1 * USEC_PER_SEC)
"""The time between two alarms about units that are set aside."""


def unnamed_defects(view: NodeView) -> list[UnitName]:
    """List the units that are set aside on this node, and have no alarm that says so."""
    known = {alarm.text for _, alarm in view.state.alarms}
    return [unit for unit, text in view.defects.aside.items() if shortened(text) not in known]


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
        if view.defects.aside and view.is_current and view.timers.at(self) is None:
            self._name_defect()

    def _name_defect(self) -> None:
        """Raise an alarm for one unit that is set aside and has none, also if that was acknowledged.

        A defect may concern every unit, and its alarms must not displace the others.
        """
        view, unnamed = self._view, unnamed_defects(self._view)
        view.after(self, DEFECT_PAUSE_USEC)
        if unnamed and len(view.state.alarms) < ALARMS_MAX // 2:
            unit, at_usec = unnamed[0], self._proposals.boot_time_usec + view.now
            text = shortened(view.defects.aside[unit])
            self._proposals.ensure(self, Alarm(node=view.me, unit=unit, text=text, at_usec=at_usec))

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
