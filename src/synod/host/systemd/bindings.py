# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds out whether PID 1 stops a unit because a unit in BindsTo= has ended by itself.

PID 1 then enqueues the stop job on its own, and propagates it like any other stop job. For example, a disk
disappears, PID 1 stops the mount that is bound to it, and so also the service that requires the mount.
Source: systemd.unit(5), BindsTo=.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit
from synod.model.unit_state import AUTO_RESTART, subject_of

_STOP_SOURCES: Final = ("BindsTo", "Requires", "Requisite", "PartOf", "StopPropagatedFrom")
"""The properties that list the units whose stop jobs are propagated to a unit."""


async def find_ended_binding(manager: Manager, unit: UnitName) -> UnitName | None:
    """Return the unit whose end has caused the stop of ``unit``, or None if there is no evidence of one.

    The search follows the stop jobs back to their source. It ignores Synod's own targets, whose stops the
    engine knows about. Raises the errors of Bus.call().
    """
    stopping = [unit]
    for name in stopping:  # the list grows
        properties = await manager.properties(name)
        sources = {one for key in _STOP_SOURCES for one in properties[key] if subject_of(one) == one}
        own, *rows = await manager.list_by_names([name, *sorted(sources.difference(stopping))])
        for row in rows:
            if row.job_type == "stop":
                stopping.append(row.unit)
            elif row.unit in properties["BindsTo"] and _has_ended(row):
                # With After=, a user's stop job for the other unit would still be waiting for this unit.
                is_out_of_order = own.job_type == "stop" and row.unit in properties["After"]
                if is_out_of_order or await _has_failed(manager, row.unit):
                    return row.unit
    return None


def _has_ended(row: ListedUnit) -> bool:
    """Whether a unit is down or going down, and has no job except that of Restart=."""
    return row.sub_state.startswith(AUTO_RESTART) or not (row.is_running or row.job_id)


async def _has_failed(manager: Manager, unit: UnitName) -> bool:
    """Whether a unit that has ended did so with a failure. A device cannot be stopped, only be lost."""
    return unit.endswith(".device") or (await manager.unit_state(unit)).result not in ("", "success")
