# SPDX-License-Identifier: LGPL-2.1-or-later
"""What new annotations would do, once every node that has the units has them as well.

Law: what it says was tried on a copy of the state, by the leader's own planner. An annotation alone restarts
nothing (safety rule 7.1); what moves does so for units that wait, and may have a place by the change.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.commands import Desired, NodeState, ReportSpecs, RequestedRole, SetDesired, SpecReport
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import UP_STATES
from synod.planner.units.constraints import stands_in_the_way
from synod.planner.units.plan import Decision, InPlace, Placement, Withdrawal
from synod.planner.whatif.dry_run import say, settle

Annotations = Mapping[UnitName, UnitSpec | None]
"""What units are to have; None for one that is to lose its annotation."""
Homes = dict[UnitName, tuple[NodeName, ...]]


class Action(StrEnum):
    """What happens to a unit."""

    NOTHING = "nothing"
    START = "start"
    STOP = "stop"
    RESTART = "restart"
    MOVE = "move"


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """What happens to one unit, from which nodes to which, and why."""

    unit: UnitName
    action: Action
    before: tuple[NodeName, ...]
    after: tuple[NodeName, ...]
    reason: str


def roll_out(
    state: ClusterState, annotations: Annotations, here: NodeName, running: Sequence[UnitName] = ()
) -> list[Outcome]:
    """Change a state as new annotations would, and say what happens, in this order.

    ``running`` lists those of the units that run on this node, ``here``, without having been annotated.
    Without annotations it is what the leader is about to do as things are.
    """
    before = _homes(state)
    for unit, spec in annotations.items():
        for report in _reports(state, unit, spec, here, is_running=unit in running):
            say(state, report)
    taken: list[Decision] = []
    settle(state, taken)
    found = {one.unit: one for one in _outcomes(taken, before, _homes(state))}
    queue = [one for one in found.values() if one.action in (Action.STOP, Action.MOVE)]
    for provider in queue:
        more = [one for one in _dependents(state, provider) if one.unit not in found]
        found |= {one.unit: one for one in more}
        queue += more
    for unit in annotations:
        if unit not in found:
            homes = _homes(state).get(unit, ())
            reason = _why_nothing(state, unit, here)
            found[unit] = Outcome(unit=unit, action=Action.NOTHING, before=homes, after=homes, reason=reason)
    return list(found.values())


def _reports(
    state: ClusterState, unit: UnitName, spec: UnitSpec | None, here: NodeName, *, is_running: bool
) -> Iterator[ReportSpecs]:
    """Yield what the nodes that have a unit would report; of one that is new, all that may run units."""
    row = state.rows.get(unit)
    able = [name for name, node in state.nodes.items()
            if node.state is not NodeState.LEFT and node.role is not RequestedRole.WITNESS]  # fmt: skip
    nodes = dict.fromkeys((*row.reports, here)) if row is not None and row.reports else dict.fromkeys(able)
    found = row.found if row is not None else {}
    for name in nodes:
        is_there = name in found or (is_running and name == here)
        yield ReportSpecs(node=name, reports=(SpecReport(unit=unit, spec=spec, is_running=is_there),))


def _homes(state: ClusterState) -> Homes:
    return {
        name: tuple(sorted(grant.node for grant in row.grants.values())) for name, row in state.rows.items()
    }


def _outcomes(taken: Sequence[Decision], before: Homes, after: Homes) -> Iterator[Outcome]:
    """Yield what becomes of each unit about which something was decided, with the first reason."""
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


def _dependents(state: ClusterState, provider: Outcome) -> Iterator[Outcome]:
    """Yield the units that run, and go down with another one."""
    unit = provider.unit
    for name in companions(state, unit):
        row = state.rows[name]
        seen = sorted(node for node, active in row.observed.items() if active in UP_STATES)
        homes = _homes(state)[name] or tuple(seen)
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
    """Yield the units that go down with another one; not those that have a choice."""
    edges = state.edges
    for name in dict.fromkeys((*edges.needed_by.get(unit, ()), *edges.stopped_with.get(unit, ()))):
        spec = state.rows[name].spec
        choice = spec.requires_any if spec is not None else ()
        if unit not in choice or len(choice) == 1:
            yield name


def _why_nothing(state: ClusterState, unit: UnitName, here: NodeName) -> str:
    """Say what a unit does that is left alone, and what its next start would do."""
    row = state.rows[unit]
    if row.spec is None or not row.reports:
        return "it is no longer annotated: running instances keep running, outside the cluster's control"
    if conflict := adoption.conflict(row, state.nodes, state.specs):
        return conflict
    if not row.spec.is_exclusive:
        return "the instances on all nodes are left unchanged"
    now, later = _homes(state)[unit], _after_a_start(state, unit, here)
    where = f"would run on {', '.join(later)}" if later else "would not run"
    if now:
        return "it stays where it is" if later == now else f"it stays where it is; if restarted, it {where}"
    if row.is_wanted:
        return stands_in_the_way(state, unit) or "it is waiting to be placed"
    return f"no start was requested; if started, it {where}"


def _after_a_start(state: ClusterState, unit: UnitName, here: NodeName) -> tuple[NodeName, ...]:
    """Stop a unit and start it, on a copy, and return where it runs then."""
    trial = decode_state(encode_state(state), known=state.specs)
    for desired in Desired.STOPPED, Desired.STARTED:
        say(trial, SetDesired(unit=unit, desired=desired, node=here))
        settle(trial)
    return _homes(trial)[unit]
