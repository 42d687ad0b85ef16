# SPDX-License-Identifier: LGPL-2.1-or-later
"""What goes down with a unit, by the adopted specs, and whether before it or after it.

Units that only come after another one (After=): it waits for them if they happen to be stopping too.

The log knows that only of a unit that is to stay down. Of a restart, a move, a shutdown, the fall of a third
unit or the stop of one instance it is the follower's node that knows, and is asked. Since a follower may as
well run on, a node that cannot answer holds nothing up.

A start waits for a stop as well, in either order; of that the log is asked.
"""

from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.adoption import UNHEARD
from synod.model.commands import Desired, NodeState
from synod.model.rows import NodeRow, Row, barred
from synod.model.state import ALARMS_MAX
from synod.model.unit_state import DOWN_JOBS

JOB_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a unit without a stop job is waited for in a shutdown: news is late, or it outlives that."""


def falling(view: NodeView, unit: UnitName) -> dict[UnitName, int]:
    """List what goes down with the unit, and not after it."""
    edges = view.state.edges
    needing, companions = edges.needed_by.get(unit, {}), edges.stopped_with.get(unit)
    if not companions:
        return needing
    below = ground(view, unit)
    return needing | {name: count for name, count in companions.items() if name not in below}


def earlier(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List what goes down with the unit, but after it."""
    companions = view.state.edges.stopped_with.get(unit)
    if not companions:
        return []
    below = ground(view, unit)
    return [name for name in companions if name in below]


def ground(view: NodeView, unit: UnitName) -> dict[UnitName, None]:
    """Name all that the unit stands on, at any remove: what it comes after or needs stops after it."""
    found, ahead = dict[UnitName, None](), [unit]
    while ahead:
        name = ahead.pop()
        spec = view.spec(name)
        needed = (*spec.needed, *spec.requires_any) if spec is not None else ()
        below = (*view.state.edges.after.get(name, ()), *needed)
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


def is_carried(view: NodeView, readiness: Readiness, unit: UnitName, provider: UnitName) -> bool:
    """Whether a unit can do without what goes down: by other instances, or by another provider."""
    spec = view.spec(unit)
    # What is only PartOf= it would be started again at once: an old word of another instance will do.
    is_needed = spec is None or provider in spec.needed or provider in spec.requires_any
    if readiness.serves(provider, spec, is_sure=is_needed):
        return True
    if spec is None or provider not in spec.requires_any or provider in spec.needed:
        return False
    others = [name for name in spec.requires_any if name != provider]
    return unit not in view.state.edges.stopped_with.get(provider, {}) and any(
        readiness.serves(name, spec, is_sure=True) for name in others
    )


def followers(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List what comes after a unit and does not go down with it, but for what waits for its stop."""
    later = view.state.edges.before.get(unit)
    if not later:
        return []
    fallen = falling(view, unit)
    return [name for name in later if name not in fallen and not _waits_for(view, name, unit)]


def _waits_for(view: NodeView, unit: UnitName, other: UnitName) -> bool:
    """Whether the stop of a unit may wait for that of another one, at any remove."""
    found, ahead = dict[UnitName, None](), [unit]
    while ahead and other not in found:
        name = ahead.pop()
        above = (*falling(view, name), *view.state.edges.before.get(name, ()))
        ahead += [one for one in above if one not in found]
        found |= dict.fromkeys(above)
    return other in found


def hosts(view: NodeView, readiness: Readiness, units: list[UnitName]) -> list[NodeName]:
    """List the nodes on which some of these units may run, and that can be asked."""
    nodes = dict[NodeName, None]()
    for row in map(view.row, units):
        nodes |= dict.fromkeys(row.hosts())
    there = (NodeState.ONLINE, NodeState.LEAVING)
    return [name for name in nodes if readiness.is_heard(name) and view.state.nodes[name].state in there]


def leaving(view: NodeView, unit: UnitName) -> UnitName | None:
    """Name a unit in any order with this one that somebody has stopped, and that is not down yet.

    A stop goes before a start, whichever of the two comes after the other (systemd.unit(5), After=).
    """
    edges, nodes = view.state.edges, view.state.nodes
    for row in map(view.row, (*edges.after.get(unit, ()), *edges.before.get(unit, ()))):
        if row.desired is Desired.STOPPED and row.unit != unit:
            places = [grant.node for grant in row.grants.values()]
            places += [name for name, state in row.observed.items() if state == "deactivating"]
            is_there = any(nodes[name].state is NodeState.ONLINE for name in places)
            if is_there and not _may_be_stuck(view, row):
                return row.unit
    return None


def _may_be_stuck(view: NodeView, row: Row) -> bool:
    """Whether the stop of a unit has raised an alarm, or may have: on one node its job would be over."""
    since = [alarm for index, alarm in view.state.alarms if index > row.revision]
    return len(since) >= ALARMS_MAX or any(alarm.unit == row.unit for alarm in since)


def is_on_its_way_down(view: NodeView, unit: UnitName, asked_at: Usec) -> bool:
    """Whether a unit of this node is stopping, or about to."""
    seen = view.observed(unit)
    is_due = view.is_shutting_down and view.now < asked_at + JOB_USEC
    return not seen.is_still and (seen.job in DOWN_JOBS or view.jobs.is_being_stopped(unit) or is_due)
