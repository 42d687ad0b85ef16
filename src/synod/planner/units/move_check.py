# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds running units that could not start again, because a required provider has ended since their start.

A move starts only some providers (model/providers.py). The planner makes no optional move that would leave
such a unit down, whether that unit is moved itself or stops with the moved unit.

An optional move starts no failed provider, because that would override FailureLimit=.
"""

from synod.base.ids import UnitName
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.spec_index import closure
from synod.model.state import ClusterState


def stranded(
    state: ClusterState, unit: UnitName, *, is_requested: bool = False
) -> tuple[UnitName, UnitName] | None:
    """Return a unit that a move of ``unit`` would leave down and its missing provider, or None.

    Only a move that an administrator has requested relies on providers that have yet to be started.
    """
    found = {unit: None}
    for name in (queue := [unit]):
        row = state.rows.get(name)
        if row is None or row.spec is None or not row.is_seen_up:
            continue
        may_wait = is_requested and not row.is_left_alone
        coming = [one.unit for one in state.providers.lacking(row)] if may_wait else []
        if (provider := _lacking(state, row.spec, coming)) is not None:
            return name, provider
        if name == unit and row.spec.starts_first:
            break  # with MoveMode=start-first its dependents keep running
        along = _stopped_with(state, name)
        queue += [one for one in along if one not in found]
        found |= dict.fromkeys(along)
    return None


def affected(state: ClusterState, units: list[UnitName]) -> list[UnitName]:
    """List these units, and all units that their moves may stop."""
    return list(closure(units, lambda name: _stopped_with(state, name)))


def _stopped_with(state: ClusterState, unit: UnitName) -> list[UnitName]:
    indexes = state.edges.needed_by, state.edges.stopped_with, state.edges.followed_by
    return list({name: None for index in indexes for name in index.get(unit, ())})


def _lacking(state: ClusterState, spec: UnitSpec, coming: list[UnitName]) -> UnitName | None:
    rows = {name: state.rows.get(name, Row(unit=name)) for name in (*spec.needed, *spec.requires_any)}
    gone = [name for name, row in rows.items() if _is_down(row) and name not in coming]
    if spec.requires_any and all(name in gone for name in spec.requires_any):
        return spec.requires_any[0]
    lasting = (*spec.binds_to, *spec.requisite)
    down = (name for name in spec.needed if name in gone)
    return next((name for name in down if name in lasting or not rows[name].is_done), None)


def _is_down(row: Row) -> bool:
    return row.is_left_down if row.is_per_node else not row.grants and not row.found
