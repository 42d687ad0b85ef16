# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells which starts a timer of this node may have requested (docs/safety.md, 6.8).

The answer is saved before the timer elapses. A gate may call a new agent that has read neither the units nor
the log, and may call the next one after the timer has stopped for its lease.
"""

from collections.abc import Collection

from synod.base.ids import UnitName
from synod.engine.context.saved_state import NO_TRIGGER, SavedStates
from synod.engine.context.view import NodeView
from synod.model.failures import namesake_triggers
from synod.model.saved_state import SavedTrigger


def follow_timers(view: NodeView, saved: SavedStates, units: Collection[UnitName]) -> None:
    """Update the records of the exclusive services among changed units, and of those that they trigger."""
    if not view.are_units_read:
        return
    timers = {unit: None for unit in units if unit.endswith(".timer")}
    services = [*units, *(UnitName(f"{timer.removesuffix('.timer')}.service") for timer in timers)]
    if timers:
        services += [unit for unit, names in view.triggers.items() if any(name in timers for name in names)]
    for unit in filter(view.is_exclusive, services):
        timer = saved.trigger(unit).timer
        if view.is_current and (found := _find(view, unit)) is not None:
            saved.save(unit, found)
        elif timer and view.observed(timer).is_down and not view.observed(unit).job:
            saved.save(unit, NO_TRIGGER)


def _find(view: NodeView, unit: UnitName) -> SavedTrigger | None:
    for name in (*view.triggers.get(unit, ()), *namesake_triggers(view.state.rows, unit)):
        if name.endswith(".timer") and not view.observed(name).is_down and (grant := view.grant(name)):
            return SavedTrigger(timer=name, epoch=grant.epoch, revision=view.row(unit).revision)
    return None
