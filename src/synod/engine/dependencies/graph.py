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

SHUTDOWN_JOB_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a unit without a stop job is waited for in a shutdown: news is late, or it outlives that."""


def propagated_stops(view: NodeView, unit: UnitName) -> dict[UnitName, int]:
    """List what goes down with the unit, and not after it."""
    edges = view.state.edges
    needing, stopped_with = edges.needed_by.get(unit, {}), edges.stopped_with.get(unit)
    if not stopped_with:
        return needing
    dependencies = all_dependencies(view, unit)
    return needing | {name: count for name, count in stopped_with.items() if name not in dependencies}


def deferred_stops(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List what goes down with the unit, but after it."""
    stopped_with = view.state.edges.stopped_with.get(unit)
    if not stopped_with:
        return []
    dependencies = all_dependencies(view, unit)
    return [name for name in stopped_with if name in dependencies]


def all_dependencies(view: NodeView, unit: UnitName) -> dict[UnitName, None]:
    """Name all that the unit stands on, at any remove: what it comes after or needs stops after it."""
    found, queue = dict[UnitName, None](), [unit]
    while queue:
        name = queue.pop()
        spec = view.spec(name)
        needed = (*spec.needed, *spec.requires_any) if spec is not None else ()
        dependencies = (*view.state.edges.after.get(name, ()), *needed)
        queue += [candidate for candidate in dependencies if candidate not in found]
        found |= dict.fromkeys(dependencies)
    return found


def may_run_instance(row: Row, node: NodeRow) -> bool:
    """Whether a node is to answer for an instance of what runs everywhere.

    One that is lost may have started it unheard, unless its gate there never opens.
    """
    if node.state is not NodeState.LOST or row.spec is None or not barred(row.spec, node):
        return node.state not in (NodeState.LEFT, NodeState.FENCED)
    return row.observed.get(node.name, UNHEARD) != UNHEARD and not row.has_ended_on(node.name)


def has_alternative(view: NodeView, readiness: Readiness, unit: UnitName, provider: UnitName) -> bool:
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


def ordered_after(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List what comes after a unit and does not go down with it, but for what waits for its stop."""
    later = view.state.edges.before.get(unit)
    if not later:
        return []
    propagated = propagated_stops(view, unit)
    return [name for name in later if name not in propagated and not _waits_for(view, name, unit)]


def _waits_for(view: NodeView, unit: UnitName, other: UnitName) -> bool:
    """Whether the stop of a unit may wait for that of another one, at any remove."""
    found, queue = dict[UnitName, None](), [unit]
    while queue and other not in found:
        name = queue.pop()
        dependents = (*propagated_stops(view, name), *view.state.edges.before.get(name, ()))
        queue += [candidate for candidate in dependents if candidate not in found]
        found |= dict.fromkeys(dependents)
    return other in found


def reachable_hosts(view: NodeView, readiness: Readiness, units: list[UnitName]) -> list[NodeName]:
    """List the nodes on which some of these units may run, and that can be asked."""
    nodes = dict[NodeName, None]()
    for row in map(view.row, units):
        nodes |= dict.fromkeys(row.hosts())
    live_states = (NodeState.ONLINE, NodeState.LEAVING)
    return [
        name for name in nodes if readiness.has_route(name) and view.state.nodes[name].state in live_states
    ]


def pending_stop(view: NodeView, unit: UnitName) -> UnitName | None:
    """Name a unit in any order with this one that somebody has stopped, and that is not down yet.

    A stop goes before a start, whichever of the two comes after the other (systemd.unit(5), After=).
    """
    edges, nodes = view.state.edges, view.state.nodes
    for row in map(view.row, (*edges.after.get(unit, ()), *edges.before.get(unit, ()))):
        if row.desired is Desired.STOPPED and row.unit != unit:
            hosts = [grant.node for grant in row.grants.values()]
            hosts += [name for name, state in row.observed.items() if state == "deactivating"]
            is_online = any(nodes[name].state is NodeState.ONLINE for name in hosts)
            if is_online and not _may_be_stuck(view, row):
                return row.unit
    return None


def _may_be_stuck(view: NodeView, row: Row) -> bool:
    """Whether the stop of a unit has raised an alarm, or may have: on one node its job would be over."""
    alarms = [alarm for index, alarm in view.state.alarms if index > row.revision]
    return len(alarms) >= ALARMS_MAX or any(alarm.unit == row.unit for alarm in alarms)


def is_about_to_stop(view: NodeView, unit: UnitName, asked_at: Usec) -> bool:
    """Whether a unit of this node is stopping, or about to."""
    observed = view.observed(unit)
    is_expected = view.is_shutting_down and view.now < asked_at + SHUTDOWN_JOB_USEC
    return not observed.is_still and (
        observed.job in DOWN_JOBS or view.jobs.is_being_stopped(unit) or is_expected
    )
