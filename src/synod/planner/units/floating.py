# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the replicated state says about floating units (AllowOverlap=yes): their groups, nodes and scores.

The planner places no floating unit. The nodes use these functions for their election (engine/floating/).
"""

import hashlib
from collections.abc import Collection, Container, Iterable

from synod.base.ids import NodeName, UnitName
from synod.model import adoption
from synod.model.attributes import INFINITY
from synod.model.commands import MoveUnit, NodeState
from synod.model.obstacles import ANNOTATION, NODE
from synod.model.rows import NodeRow, Row, may_run, obstacles
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.model.unit_state import DOWN_STATES, UP_STATES, holds_data
from synod.planner.units.constraints import DIFFERS, preference_score


def groups(state: ClusterState, units: Collection[UnitName]) -> list[list[UnitName]]:
    """Divide floating units into their groups."""
    found, seen = [], set[UnitName]()
    for unit in sorted(units):
        if unit not in seen:
            found.append([name for name in group_of(state, unit) if name in units])
            seen.update(found[-1])
    return found


def group_of(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """List the floating units that ColocateWith= connects to one of them, in the order of their start."""
    earlier: dict[UnitName, set[UnitName]] = {}
    for name in (queue := [unit]):
        row = state.rows.get(name)
        if name not in earlier and row is not None and row.spec is not None and row.is_floating:
            earlier[name] = {*row.spec.needed, *state.edges.after.get(name, ())}
            queue += (*row.spec.colocate_with, *state.edges.followed_by.get(name, ()))
    earlier = {name: {one for one in others if one in earlier} for name, others in earlier.items()}
    followed = {name: {one for one in state.rows[name].followed if one in earlier} for name in earlier}
    later: dict[UnitName, list[UnitName]] = {name: [] for name in earlier}
    for name in earlier:
        for one in earlier[name] | followed[name]:
            later[one].append(name)
    ordered: list[UnitName] = []
    free, changed = set[UnitName](), set(earlier)
    while earlier:
        freed = [name for name in changed if name in earlier and not earlier[name]]
        free.update(freed)
        # Without an order, a unit comes after those that it follows. A cycle is cut anywhere.
        wave = sorted(name for name in freed if not followed[name]) or sorted(free) or [min(earlier)]
        changed = {one for name in wave for one in later[name]}
        for name in wave:
            for one in later[name]:
                earlier.get(one, set()).discard(name)
                followed[one].discard(name)
            del earlier[name]
        free.difference_update(wave)
        ordered += wave
    return ordered


def companions(state: ClusterState, units: Iterable[UnitName]) -> list[UnitName]:
    """List the per-node units that start without a quorum, because these floating units are tied to them.

    That leaves out the units that wait for others through the log, or may hold data (docs/safety.md, 11.5).
    """
    edges, named = state.edges, dict[UnitName, None]()
    for unit in units:
        spec = state.rows[unit].spec
        named |= dict.fromkeys((*spec.needed, *spec.pulled_in, *spec.colocate_with) if spec else ())
        named |= dict.fromkeys((*edges.after.get(unit, ()), *edges.before.get(unit, ())))
    specs = (state.rows[name].spec for name in named if name in state.rows)
    free = (spec.unit for spec in specs if spec is not None and spec.may_start_without_quorum)
    return [unit for unit in free if unit not in edges.conflicts and not holds_data(unit)]


def participants(state: ClusterState, units: Iterable[UnitName]) -> list[NodeName]:
    """List the nodes that take part in a group's election: those that may run one of its units, or do."""
    found: dict[NodeName, None] = {}
    for row in map(state.rows.__getitem__, units):
        for name in row.reports if row.spec is not None else ():
            if name in found or not state.nodes[name].is_worker:
                continue
            is_running = row.observed.get(name, adoption.UNHEARD) not in (*DOWN_STATES, adoption.UNHEARD)
            # Without a quorum, the log may lack the result of a check.
            if is_running or may_run(row, state.nodes[name], ANNOTATION, state.edges.checked_by):
                found[name] = None
    return list(found)


def obstacle(state: ClusterState, row: Row, node: NodeRow) -> str:
    """Return why the files keep a floating unit from starting on a node, or "".

    The node's state does not count: the election needs no quorum, so the log may be wrong about it.
    """
    if found := [one for one in obstacles(row, node) if one.rule not in NODE]:
        return found[0].text
    if row.spec is None or not state.specs.get(row.reports[node.name]).is_floating:
        return DIFFERS
    is_ruled_out = any((one.points_on(node.attribute) or 0) <= -INFINITY for one in row.spec.prefer)
    return "Prefer= rules the node out" if is_ruled_out else ""


def refusal(state: ClusterState, units: Iterable[UnitName], name: NodeName) -> str:
    """Return why a node could not take these units of a group now, as far as the log shows that; or ""."""
    for row in map(state.rows.__getitem__, units):
        found = obstacles(row, state.nodes[name])
        if text := found[0].text if found else obstacle(state, row, state.nodes[name]):
            return text
        for other in filter(None, map(state.rows.get, row.followed)):
            is_up = other.observed.get(name) in UP_STATES or other.is_done_on(name)
            if row.is_wanted and not (other.is_floating or is_up):
                return f"ColocateWith={other.unit}, which is not up there"
    return ""


def influential(specs: Collection[UnitSpec]) -> list[UnitSpec]:
    """List the units of a group without its followers that have Influence=no."""
    units = {spec.unit for spec in specs}
    return [spec for spec in specs if spec.has_influence or units.isdisjoint(spec.colocate_with)]


def score(specs: Collection[UnitSpec], node: NodeRow) -> int:
    """Return a node's score for a group: the sum of Prefer=."""
    return sum(preference_score(spec, node) for spec in influential(specs))


def staying_score(specs: Collection[UnitSpec]) -> int:
    """Return the further points of the node that runs a group: the sum of Stickiness=."""
    return sum(spec.staying_score for spec in influential(specs))


def tie_break(units: Iterable[UnitName], node: NodeName) -> bytes:
    """Order the nodes with equal scores, for each group in another way (rendezvous hashing)."""
    return hashlib.sha256(f"{node} {min(units, default='')}".encode()).digest()


def expected_node(state: ClusterState, unit: UnitName) -> NodeName | None:
    """Return the node on which a unit's group will run if nothing fails; None if no node may run it."""
    group = group_of(state, unit)
    rows, target = [state.rows[name] for name in group], pin(state, group)
    specs = [row.spec for row in rows if row.spec is not None]
    nodes = [
        name
        for name, node in state.nodes.items()
        if node.may_be_granted and not any(obstacle(state, row, node) for row in rows if row.is_wanted)
    ]

    def rank(name: NodeName) -> tuple[bool, bool, int, bytes]:
        is_home = any(name in row.running_on for row in rows)
        return name == target, is_home, score(specs, state.nodes[name]), tie_break(group, name)

    return max(nodes, key=rank, default=None)


def pin(state: ClusterState, units: Iterable[UnitName]) -> NodeName | None:
    """Return the target of a group's last move, unless that move has ended."""
    pinned = (row for row in map(state.rows.__getitem__, units) if row.pin is not None)
    last = max(pinned, key=lambda row: row.revision, default=None)
    return None if last is None else last.pin


def plan_move(
    state: ClusterState, unit: UnitName, node: NodeName | None, reachable: Container[NodeName]
) -> MoveUnit | str:
    """Like ``move.plan_move()``, for a floating unit."""
    group = [state.rows[name] for name in group_of(state, unit)]
    wanted = [row.unit for row in group if row.is_wanted] or [unit]
    sources = [name for row in group for name in row.running_on if name in reachable]
    members = [name for name, row in state.nodes.items() if row.state is not NodeState.LEFT]
    if node is None and not sources:
        return f"'{unit}' runs on no node; to choose the node of its next start: synodctl move {unit} NODE"
    found = {
        name: refusal(state, wanted, name) or ("" if name in reachable else "the node cannot be reached")
        for name in ([node] if node is not None else [name for name in members if name not in sources])
    }
    if free := [name for name, reason in found.items() if not reason]:
        specs = [row.spec for row in group if row.spec is not None]
        best = max(free, key=lambda name: score(specs, state.nodes[name]))
        return MoveUnit(unit=wanted[0], node=best)  # its start, the first, ends the move
    if node is not None:
        return f"'{unit}' may not run on '{node}': {found[node]}"
    reasons = "; ".join(f"{name}: {reason}" for name, reason in found.items())
    return f"'{unit}' cannot move off '{sources[0]}' ({reasons or 'the cluster has no other node'})"
