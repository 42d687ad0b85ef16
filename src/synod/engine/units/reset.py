# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node's part in ``synodctl reset-failed``. model/failures.py has the replicated part.

A unit whose stop is not proved keeps its failed state, which shows the administrator what has happened.
"""

from collections.abc import Collection, Iterable

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import ResetFailedUnit
from synod.model.commands import AlarmKind
from synod.model.state import ClusterState


def reset_local_units(view: NodeView, units: Iterable[UnitName]) -> None:
    """Reset the failed state of units and their parts in PID 1, unless the entry is a replay."""
    if not view.is_current or view.must_stop_exclusive:  # the watchdog depends on failed stops (rule 3.7)
        return
    for seen in map(view.observed, units):
        # is_still excludes an unproved stop, but while the gate is open the agent may not have seen it yet.
        if seen.is_still and not (view.is_exclusive(seen.unit) and view.may_be_starting(seen.unit)):
            for one in (seen, *seen.parts):
                if one.active == "failed":
                    view.outbox.put(ResetFailedUnit(unit=one.unit))


def failed_stops(state: ClusterState, units: Collection[UnitName]) -> str:
    """Describe the failed stops of ``units``, or of all units if none is given; "" if there are none."""
    return " ".join(
        alarm.text
        for _, alarm in state.alarms
        if alarm.kind is AlarmKind.STOP_FAILED and (not units or alarm.unit in units)
    )
