# SPDX-License-Identifier: LGPL-2.1-or-later
"""Queries on the dependency graph of the adopted annotations: which units stop together, and in which order.

The graph imposes four kinds of rules:

- Stop propagation. Units that need a unit, or are PartOf= it, stop when that unit stops. They stop before
  it. The exception is a PartOf= unit on which the stopping unit itself depends: it stops afterwards.
- Stop order, for After= without a requirement. If both units stop, the unit that starts later stops first.
  The log shows that the later unit is stopping only if its desired state is stopped. Only its own node knows
  of a restart, a move, a shutdown, a stop propagated from a third unit, or the stop of a single instance. So
  the stop barrier queries that node. The later unit is allowed to keep running, so a node that cannot reply
  does not delay the stop.
- StopAfter= reverses both orders for two units. A stop still propagates at the same moment, but the barrier
  of the provider does not wait for the dependent. Instead, that of the dependent waits for the provider.
- Start order. A start waits for the stop of any unit that is ordered before or after the starting unit. This
  is decided from the log alone.

A *later provider* is a unit of Requires= that itself waits for its dependent. As in systemd, the dependent
then starts first, and stops as if it had StopAfter=.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.base.walks import components
from synod.engine.context.view import NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.model.adoption import UNHEARD
from synod.model.alarms import ALARMS_MAX
from synod.model.commands import Desired, NodeState
from synod.model.obstacles import ANNOTATION
from synod.model.rows import NodeRow, Row, may_run
from synod.model.spec_index import closure
from synod.model.tickets import is_replaced_by
from synod.model.transaction import is_reached_by_stop
from synod.model.unit_state import DOWN_JOBS, MOVING_STATES, UP_STATES
from synod.planner.units.groups import all_followers

SHUTDOWN_JOB_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a barrier waits, during a shutdown, for a unit that has no stop job.

The agent may not have observed the job yet, but it is also possible that the unit never gets a job.
"""


def propagated_stops(view: NodeView, unit: UnitName) -> dict[UnitName, int]:
    """Return the units that stop when this unit stops, except those that deferred_stops() lists.

    The caller must not modify the result, which may be part of the replicated state.
    """
    edges = view.state.edges
    needing, stopped_with = edges.needed_by.get(unit, {}), edges.stopped_with.get(unit)
    if not stopped_with:
        return needing
    deferred = set(deferred_stops(view, unit))
    return needing | {name: count for name, count in stopped_with.items() if name not in deferred}


def deferred_stops(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List the units that stop with this unit, but after it, because this unit depends on them."""
    return dependencies_among(view, unit, view.state.edges.stopped_with.get(unit, ()))


def dependencies_among(view: NodeView, unit: UnitName, names: Iterable[UnitName]) -> list[UnitName]:
    """List those of ``names`` that this unit needs or is ordered after, transitively. They stop after it."""
    edges = view.state.edges
    later, needing = edges.before.get(unit, ()), edges.needed_by.get(unit, ())
    # The names are mostly direct dependents, which need no walk unless they are in a cycle.
    left = [one for one in names if not (one in later or one in needing) or edges.are_in_cycle(unit, one)]
    found = closure(direct_dependencies(view, unit), partial(direct_dependencies, view)) if left else ()
    return [name for name in left if name in found]


def direct_dependencies(view: NodeView, unit: UnitName) -> tuple[UnitName, ...]:
    """Return the units that this unit needs or is ordered after."""
    spec = view.spec(unit)
    needed = (*spec.needed, *spec.requires_any) if spec is not None else ()
    return (*view.state.edges.after.get(unit, ()), *needed)


def is_later_provider(view: NodeView, unit: UnitName, provider: UnitName) -> bool:
    """Whether a provider waits for a unit that names it only in Requires=, and is not ordered after it."""
    edges, spec = view.state.edges, view.row(unit).spec
    if spec is None or spec.is_floating or provider in edges.after.get(unit, ()):
        return False
    if not edges.are_in_cycle(unit, provider):
        return False
    if provider not in spec.requires or provider in (*spec.binds_to, *spec.requisite):
        return False

    def earlier(name: UnitName) -> list[UnitName]:
        return [one for one in edges.after.get(name, ()) if edges.are_in_cycle(unit, one)]

    def awaited(name: UnitName) -> list[UnitName]:
        other = view.row(name).spec
        needed = other.needed if other is not None else ()
        return [*earlier(name), *(one for one in needed if edges.are_in_cycle(unit, one))]

    return unit in closure([provider], awaited) and provider not in closure([unit], earlier)


def starts_after_follower(view: NodeView, unit: UnitName) -> bool:
    """Whether a per-node unit waits for a unit that is placed only beside one of its instances."""
    if unit not in view.state.edges.followed_by or view.is_exclusive(unit) or view.is_floating(unit):
        return False
    return bool(dependencies_among(view, unit, all_followers(view.state, unit)))


def may_run_instance(view: NodeView, row: Row, node: NodeRow) -> bool:
    """Whether a barrier must query this node, because it may run an instance of a per-node unit.

    A lost node may have started an instance without reporting it. That is impossible if the annotation bars
    the unit from the node, so such a node is queried only if the log records an instance there. The same
    holds for a node that has shut down, which starts nothing.
    """
    is_off = node.state is NodeState.LEAVING and not view.is_reachable(node.name)
    if not is_off and (node.state is not NodeState.LOST or not row.spec or may_run(row, node, ANNOTATION)):
        return node.state not in (NodeState.LEFT, NodeState.FENCED)
    return row.observed.get(node.name, UNHEARD) != UNHEARD and not row.has_ended_on(node.name)


def has_alternative(view: NodeView, readiness: Readiness, unit: UnitName, provider: UnitName) -> bool:
    """Whether other instances of the provider, or another RequiresAny= unit, still serve the unit."""
    spec = view.spec(unit)
    # A unit that is only PartOf= the provider would restart immediately after a stop. So an unconfirmed
    # instance is enough to keep it running.
    is_needed = spec is None or provider in spec.needed or provider in spec.requires_any
    # If a request stops all instances, those that are still up are about to stop too.
    if readiness.serves(provider, spec, is_sure=is_needed) and not is_reached_by_stop(
        view.state.rows, provider
    ):
        return True
    if spec is None or provider not in spec.requires_any or provider in spec.needed:
        return False
    others = [name for name in spec.requires_any if name != provider]
    return unit not in view.state.edges.stopped_with.get(provider, {}) and any(
        readiness.serves(name, spec, is_sure=True) for name in others
    )


def stop_after(view: NodeView, unit: UnitName) -> tuple[UnitName, ...]:
    """Return the StopAfter= of a unit's adopted annotation, and its later providers."""
    if (spec := view.row(unit).spec) is None:
        return ()
    return (*spec.stop_after, *(name for name in spec.requires if is_later_provider(view, unit, name)))


def stops_after(view: NodeView, unit: UnitName, other: UnitName) -> bool:
    """Whether stop_after() has ``other``. This is faster for a unit with hundreds of providers."""
    spec = view.row(unit).spec
    return spec is not None and (other in spec.stop_after or is_later_provider(view, unit, other))


def ordered_after(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List the units that only an ordering makes stop before this unit: their After=, or its StopAfter=.

    Units that stop with this unit are left out, and so are units whose own stop waits for this unit.
    """
    later = dict.fromkeys(_stopping_first(view, unit, view.state.edges.before.get(unit, ())))
    if not later:
        return []
    propagated = propagated_stops(view, unit)
    others = [name for name in later if name not in propagated]
    # This unit's stop waits for each of them, so one that waits for this unit is in a cycle with it.
    component = components(others, lambda name: _stops_awaited_by(view, name))
    return [name for name in others if component[name] != component.get(unit)]


def _stopping_first(view: NodeView, unit: UnitName, later: Iterable[UnitName]) -> list[UnitName]:
    """Apply StopAfter= to the units that would stop before a unit without that key."""
    return [*(name for name in later if not stops_after(view, name, unit)), *stop_after(view, unit)]


def _stops_awaited_by(view: NodeView, unit: UnitName) -> list[UnitName]:
    """List the units for whose stops the stop of this unit may wait directly."""
    later = (*propagated_stops(view, unit), *view.state.edges.before.get(unit, ()))
    return _stopping_first(view, unit, later)


def reachable_hosts(view: NodeView, readiness: Readiness, units: list[UnitName]) -> list[NodeName]:
    """List the nodes that may run any of these units and can reply to a barrier."""
    nodes = dict[NodeName, None]()
    for row in map(view.row, units):
        nodes |= dict.fromkeys(row.hosts())
    live_states = (NodeState.ONLINE, NodeState.LEAVING)
    return [
        name for name in nodes if readiness.has_route(name) and view.state.nodes[name].state in live_states
    ]


def pending_stop(view: NodeView, unit: UnitName) -> UnitName | None:
    """Return a unit ordered before or after this unit whose requested stop is still in progress, or None.

    A stop job runs before a start job, whichever unit is ordered first (systemd.unit(5), After=). A stop is
    ignored if its node is not online, or if the stop may be stuck.
    """
    edges, nodes, own = view.state.edges, view.state.nodes, view.row(unit)
    names = (*edges.after.get(unit, ()), *edges.before.get(unit, ()))
    for row in filter(None, map(view.state.rows.get, names)):
        is_replaced = is_replaced_by(row, own)
        may_stop = row.desired is Desired.STOPPED and (row.grants or "deactivating" in row.observed.groups)
        if (may_stop or is_replaced) and row.unit != unit:
            states = UP_STATES + MOVING_STATES if is_replaced else ("deactivating",)
            hosts = [grant.node for grant in row.grants.values()]
            hosts += [name for name, state in row.observed.items() if state in states]
            is_online = any(nodes[name].state is NodeState.ONLINE for name in hosts)
            if is_online and not _may_be_stuck(view, row):
                return row.unit
    return None


def _may_be_stuck(view: NodeView, row: Row) -> bool:
    """Whether an alarm was raised for the unit since its last request, so that its stop may be stuck.

    On a single node its stop job would have ended by now. The state keeps only ALARMS_MAX alarms, so the
    result is also true if such an alarm may have been discarded.
    """
    alarms = [alarm for index, alarm in view.state.alarms if index > row.revision]
    return len(alarms) >= ALARMS_MAX or any(alarm.unit == row.unit for alarm in alarms)


def is_about_to_stop(view: NodeView, unit: UnitName, asked_at: Usec) -> bool:
    """Whether a local unit is stopping or about to stop. ``asked_at`` is when the barrier arrived."""
    observed = view.observed(unit)
    is_expected = view.is_shutting_down and view.now < asked_at + SHUTDOWN_JOB_USEC
    return not observed.is_still and (
        observed.job in DOWN_JOBS
        or view.jobs.is_being_stopped(unit)
        or is_expected
        or any(part.job in DOWN_JOBS for part in observed.parts)
    )
