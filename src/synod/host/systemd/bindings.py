# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds out whether PID 1 stops a unit because a device, or a unit in BindsTo=, has ended by itself.

PID 1 then enqueues the stop job on its own, and propagates it like any other stop job. For example, a disk
disappears, PID 1 stops the mount that is bound to it, and so also the service that requires the mount.
Source: systemd.unit(5), BindsTo= and StopPropagatedFrom=; systemd.mount(5), "Implicit Dependencies".
"""

from typing import Final, NamedTuple

from synod.base.ids import UnitName
from synod.host.systemd.manager import Manager
from synod.host.systemd.unitstate import ListedUnit
from synod.model.unit_state import AUTO_RESTART, hold_of, subject_of

_REQUIREMENTS: Final = ("BindsTo", "Requires", "Requisite")
_STOP_SOURCES: Final = (*_REQUIREMENTS, "PartOf", "StopPropagatedFrom")
"""The properties that list the units whose stop jobs are propagated to a unit."""


class Binding(NamedTuple):
    """A unit that has ended, and the unit that PID 1 stops as a direct result."""

    ended: UnitName
    bound: UnitName


async def find_ended_binding(manager: Manager, unit: UnitName) -> Binding | None:
    """Return the binding that has caused the stop of ``unit``, or None if there is no evidence of one.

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
            elif row.unit.endswith(".device"):
                is_bound = row.unit in (*properties["BindsTo"], *properties["StopPropagatedFrom"])
                if is_bound and await _was_lost(manager, row, unit):
                    return Binding(row.unit, name)
            elif row.unit in properties["BindsTo"] and _has_ended(row):
                # With After=, a user's stop job for the other unit would still be waiting for this unit.
                is_out_of_order = own.job_type == "stop" and row.unit in properties["After"]
                if is_out_of_order or await _has_failed(manager, row.unit):
                    return Binding(row.unit, name)
    return None


async def find_failed_requirement(manager: Manager, unit: UnitName) -> str:
    """Return a clause that names the local unit for which a start has ended with the result ``dependency``.

    The result is "" if only Synod's own units are down. Raises the errors of Bus.call().
    """
    properties = await manager.properties(unit)
    names = {one for key in _REQUIREMENTS for one in properties[key] if subject_of(one) == one}
    rows = await manager.list_by_names(sorted(names)) if names else []
    down = [row for row in rows if _has_ended(row)]
    # A oneshot that has succeeded is inactive too, so the failed units come first.
    found = [row for row in down if row.active_state == "failed"] or down
    return " and ".join(f"its local dependency {row.unit} is {row.active_state}" for row in found)


def _has_ended(row: ListedUnit) -> bool:
    """Whether a unit is down or going down, and has no job except that of Restart=."""
    return row.sub_state.startswith(AUTO_RESTART) or not (row.is_running or row.job_id)


async def _has_failed(manager: Manager, unit: UnitName) -> bool:
    """Whether a unit that has ended did so with a failure."""
    return (await manager.unit_state(unit)).result not in ("", "success")


async def _was_lost(manager: Manager, device: ListedUnit, unit: UnitName) -> bool:
    """Whether a device is gone, or has been gone since the hold of ``unit`` started. It may be back."""
    if _has_ended(device):
        return True
    held_since: int = (await manager.properties(hold_of(unit)))["ActiveEnterTimestampMonotonic"]
    return 0 < held_since < await manager.active_exit(device.unit)
