# SPDX-License-Identifier: LGPL-2.1-or-later
"""What goes down with a unit, by the adopted specs, and whether before it or after it."""

from synod.base.ids import UnitName
from synod.engine.desk import Desk
from synod.engine.readiness import Readiness
from synod.model.adoption import UNHEARD
from synod.model.command import NodeState
from synod.model.rows import NodeRow, Row, barred


def falling(desk: Desk, unit: UnitName) -> dict[UnitName, int]:
    """List what goes down with the unit, and not after it."""
    edges = desk.state.edges
    needing, companions = edges.needed_by.get(unit, {}), edges.stopped_with.get(unit)
    if not companions:
        return needing
    below = ground(desk, unit)
    return needing | {name: count for name, count in companions.items() if name not in below}


def earlier(desk: Desk, unit: UnitName) -> list[UnitName]:
    """List what goes down with the unit, but after it."""
    companions = desk.state.edges.stopped_with.get(unit)
    if not companions:
        return []
    below = ground(desk, unit)
    return [name for name in companions if name in below]


def ground(desk: Desk, unit: UnitName) -> dict[UnitName, None]:
    """Name all that the unit stands on, at any remove: what it comes after or needs stops after it."""
    found, ahead = dict[UnitName, None](), [unit]
    while ahead:
        name = ahead.pop()
        spec = desk.spec(name)
        needed = (*spec.needed, *spec.requires_any) if spec is not None else ()
        below = (*desk.state.edges.after.get(name, ()), *needed)
        ahead += [one for one in below if one not in found]
        found |= dict.fromkeys(below)
    return found


def may_have(row: Row, node: NodeRow) -> bool:
    """Whether a node is to answer for an instance of what runs everywhere.

    One that is lost may have started it unheard, unless its gate there never opens.
    """
    if node.state is not NodeState.LOST or row.spec is None or not barred(row.spec, node):
        return node.state not in (NodeState.LEFT, NodeState.FENCED)
    return row.observed.get(node.name, UNHEARD) != UNHEARD and not row.has_ended_on(node.name)


def is_carried(desk: Desk, readiness: Readiness, unit: UnitName, provider: UnitName) -> bool:
    """Whether a unit can do without what goes down: by other instances, or by another provider."""
    spec = desk.spec(unit)
    # What is only PartOf= it would be started again at once: an old word of another instance will do.
    is_needed = spec is None or provider in spec.needed or provider in spec.requires_any
    if readiness.serves(provider, spec, is_sure=is_needed):
        return True
    if spec is None or provider not in spec.requires_any or provider in spec.needed:
        return False
    others = [name for name in spec.requires_any if name != provider]
    return unit not in desk.state.edges.stopped_with.get(provider, {}) and any(
        readiness.serves(name, spec, is_sure=True) for name in others
    )
