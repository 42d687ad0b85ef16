# SPDX-License-Identifier: LGPL-2.1-or-later
"""Predicts the effect of new annotations, once all nodes that have the units report them.

The prediction comes from running the leader's planner on a copy of the state. A change of an annotation
alone restarts no unit (docs/safety.md, 7.1). Units move only for the sake of waiting units that the change
makes placeable. The addresses of Address= start and stop with their lines.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.addresses import owner_of
from synod.model.commands import (
    Desired,
    Observation,
    Observe,
    ReportSpecs,
    SetDesired,
    SpecReport,
)
from synod.model.node_checks import needs_check
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.transaction import pulled_in
from synod.model.unit_state import UP_STATES, is_address
from synod.planner.units.constraints import placement, stands_in_the_way
from synod.planner.units.plan import Decision, InPlace, Placement, Withdrawal
from synod.planner.whatif.dry_run import Trials, say, settle

Annotations = Mapping[UnitName, UnitSpec | None]
"""Unit -> its new annotation, or None if its annotation is removed."""
Homes = dict[UnitName, tuple[NodeName, ...]]


class Action(StrEnum):
    """The effect of a rollout on a unit."""

    NOTHING = "nothing"
    START = "start"
    STOP = "stop"
    RESTART = "restart"
    MOVE = "move"


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The predicted action on a unit, its nodes before and after, and the reason."""

    unit: UnitName
    action: Action
    before: tuple[NodeName, ...]
    after: tuple[NodeName, ...]
    reason: str


def roll_out(
    state: ClusterState, annotations: Annotations, here: NodeName, running: Sequence[UnitName] = ()
) -> list[Outcome]:
    """Apply new annotations to ``state``, which is modified, and return the outcomes in order.

    ``running`` lists the units that already run on the local node ``here`` without an annotation. With no
    annotations, the result is the leader's next decisions for the current state.
    """
    before = _homes(state)
    started = {unit: tuple(sorted(row.running_on)) for unit, row in state.rows.items() if row.is_wanted}
    for unit, spec in annotations.items():
        for report in _reports(state, unit, spec, here, is_running=unit in running):
            say(state, report)
    # A node observes only annotated units, and the addresses of a unit start once it is seen to run.
    for unit in running:
        spec, row = annotations.get(unit), state.rows.get(unit)
        if spec is not None and row is not None and row.is_per_node and here not in row.observed:
            say(state, Observe(node=here, observations=(Observation(unit=unit, active=UP_STATES[0]),)))
    taken: list[Decision] = []
    settle(state, taken)
    found = {one.unit: one for one in _outcomes(taken, before, _homes(state))}
    queue = [one for one in found.values() if one.action in (Action.STOP, Action.MOVE)]
    for provider in queue:
        more = [one for one in _dependents(state, provider) if one.unit not in found]
        found |= {one.unit: one for one in more}
        queue += more
    found = {one.unit: one for one in _addresses(state, started)} | found
    trials = Trials(state)
    for unit in annotations:
        if unit not in found:
            homes = _home(state, unit)
            reason = _why_nothing(state, trials, unit, here)
            found[unit] = Outcome(unit=unit, action=Action.NOTHING, before=homes, after=homes, reason=reason)
    return list(found.values())


def _reports(
    state: ClusterState, unit: UnitName, spec: UnitSpec | None, here: NodeName, *, is_running: bool
) -> Iterator[ReportSpecs]:
    """Yield the reports of the nodes that have a unit; for a new unit, of all nodes that may run units."""
    row = state.rows.get(unit)
    able = [name for name, node in state.nodes.items() if node.is_worker]
    nodes = dict.fromkeys((*row.reports, here)) if row is not None and row.reports else dict.fromkeys(able)
    found = row.found if row is not None else {}
    for name in nodes:
        is_there = name in found or (is_running and name == here)
        yield ReportSpecs(node=name, reports=(SpecReport(unit=unit, spec=spec, is_running=is_there),))


def _homes(state: ClusterState) -> Homes:
    return {name: tuple(sorted(nodes)) for name, nodes in placement(state.rows.values()).items()}


def _home(state: ClusterState, unit: UnitName) -> tuple[NodeName, ...]:
    rows = [state.rows[unit]] if unit in state.rows else []
    return tuple(sorted(placement(rows).get(unit, ())))


def _outcomes(taken: Sequence[Decision], before: Homes, after: Homes) -> Iterator[Outcome]:
    """Yield the outcome for each unit with a decision, using the reason of its first decision."""
    seen: dict[UnitName, None] = {}
    for one in taken:
        if one.unit in seen or (isinstance(one, Placement) and one.node is None):
            continue
        seen[one.unit] = None
        old, new = before.get(one.unit, ()), after[one.unit]
        if isinstance(one, InPlace):
            action, old = Action.NOTHING, new
            reason = "it already runs there, and comes under the cluster's control"
        elif isinstance(one, Withdrawal):
            action = Action.RESTART if old == new else Action.MOVE if new else Action.STOP
            reason = one.reason
        else:
            action, reason = Action.START, f"it should be running, and may run on {one.node}"
        yield Outcome(unit=one.unit, action=action, before=old, after=new, reason=reason)


def _addresses(state: ClusterState, started: Homes) -> Iterator[Outcome]:
    """Yield the starts and stops of addresses that need no decision of the planner.

    ``started`` has the units that were wanted before the change, with the nodes on which they ran.
    """
    for unit in filter(is_address, state.rows):
        row = state.rows[unit]
        if row.desired is Desired.STOPPED and started.get(unit):
            reason = "no unit has it in Address= any more"
            yield Outcome(unit=unit, action=Action.STOP, before=started[unit], after=(), reason=reason)
        elif row.is_floating and row.is_wanted and unit not in started:
            reason = f"{row.owner} is running; the nodes elect the node of its address"
            yield Outcome(unit=unit, action=Action.START, before=(), after=(), reason=reason)


def _dependents(state: ClusterState, provider: Outcome) -> Iterator[Outcome]:
    """Yield the outcomes of the running units that stop with a provider."""
    unit = provider.unit
    for name in companions(state, unit):
        row = state.rows[name]
        seen = sorted(node for node, active in row.observed.items() if active in UP_STATES)
        homes = _home(state, name) or tuple(seen)
        if not homes:
            continue
        comes_back = bool(provider.after)
        yield Outcome(
            unit=name,
            action=Action.RESTART if comes_back else Action.STOP,
            before=homes,
            after=homes if comes_back else (),
            reason=f"it stops with {unit}{', and starts again with it' if comes_back else ''}",
        )


def companions(state: ClusterState, unit: UnitName) -> Iterator[UnitName]:
    """Yield the units that stop with a unit, except those that have an alternative provider."""
    edges = state.edges
    for name in dict.fromkeys((*edges.needed_by.get(unit, ()), *edges.stopped_with.get(unit, ()))):
        spec = state.rows[name].spec
        choice = spec.requires_any if spec is not None else ()
        if unit not in choice or len(choice) == 1:
            yield name


def _why_nothing(state: ClusterState, trials: Trials, unit: UnitName, here: NodeName) -> str:
    """Describe the state of an unaffected unit, and while the trials last, the node of its next start."""
    row = state.rows[unit]
    if row.spec is None or not row.reports:
        return "it is no longer annotated: running instances keep running, outside the cluster's control"
    if surplus := adoption.surplus(row, state.nodes, state.specs):
        return surplus
    if row.is_floating:
        return "it stays where it is" if row.running_on else "the nodes elect its node at its next start"
    if not row.spec.is_exclusive:
        return "the instances on all nodes are left unchanged"
    owner = owner_of(state.rows, state.edges, row) if is_address(unit) else None
    if owner is not None and not (row.grants or row.is_wanted):
        return f"it starts with {owner.unit}"
    now = _home(state, unit)
    if row.is_wanted and not now:
        return stands_in_the_way(state, unit) or "it is waiting to be placed"
    said = "it stays where it is" if now else "no start was requested"
    later = None if trials.is_exhausted else _after_a_start(trials, unit, here)
    if later is None or (now and later == now):
        return said
    where = f"would run on {', '.join(later)}" if later else _without_node(state, unit)
    return f"{said}; if {'restarted' if now else 'started'}, it {where}"


def _without_node(state: ClusterState, unit: UnitName) -> str:
    """Describe a start that the dry run cannot place. No monitor runs there, so no node gets a score."""
    for row in (state.rows[name] for name in pulled_in(state.rows, unit)):
        if row.spec is not None and row.spec.needs_score and not row.grants:
            return f"would wait until a node has a score for {row.unit}"
        if row.spec is not None and needs_check(row.spec, state.edges) and not row.grants:
            return f"would wait until a node passes the check for {row.unit}"
    return "would not run"


def _after_a_start(trials: Trials, unit: UnitName, here: NodeName) -> tuple[NodeName, ...]:
    """Stop and start a unit on a copy of the state, and return its nodes afterwards."""
    wishes = Desired.STOPPED, Desired.STARTED
    return _home(trials.after([SetDesired(unit=unit, desired=one, node=here) for one in wishes]), unit)
