# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the obstacles that keep a unit from running, each with the changes that would remove it.

The rules repeat those of units/constraints.py, and a test checks that the two agree. For a unit named in
ColocateWith=, only the obstacles that keep it off the same node are considered. No change removes
an obstacle that rests on a fact about data (model/facts.py, model/data.py).
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from synod.base.ids import NodeName, UnitName
from synod.model import adoption, data, disk_rules
from synod.model.attributes import INFINITY
from synod.model.commands import NodeState, RequestedRole
from synod.model.placement import Use
from synod.model.rows import NodeRow, Row
from synod.model.spec import NEGATION, UnitSpec
from synod.model.state import ClusterState
from synod.model.tickets import Ticket
from synod.model.transaction import stopping_cause
from synod.planner.units.constraints import awaited, is_at, makes_room
from synod.planner.units.placer import Placer
from synod.planner.whatif import suggestions
from synod.planner.whatif.suggestions import Effort, Suggestion

Ways = tuple[Suggestion, ...]
"""The alternative changes that would each remove an obstacle; empty if no change would."""


def everywhere(state: ClusterState, unit: UnitName) -> Iterator[Ways]:
    """Yield the obstacles that keep a unit from running on any node."""
    row = state.rows.get(unit)
    if row is None or adoption.surplus(row, state.nodes, state.specs):
        yield ()
    elif row.spec is None:
        reports = adoption.candidates(row, state.nodes)
        first = {text: node for node, text in sorted(reports.items(), reverse=True)}
        yield tuple(suggestions.adopt(unit, node) for node in sorted(first.values()))
    else:
        if row.is_masked:
            yield (suggestions.unmask(unit),)
        if not is_asked_for(state, row):
            yield (suggestions.ask_for(row),)
        for name in row.lacks:
            if name.startswith(NEGATION):
                yield (suggestions.give_up_ticket(state, name.removeprefix(NEGATION)),)
                continue
            ticket = state.tickets.get(name, Ticket())
            yield from ((suggestions.set_ticket(state, name, verb),) for verb in ticket.missing_verbs)
        held = [state.nodes[grant.node] for grant in row.grants.values()]
        missing = sorted(node.name for node in held if node.state is not NodeState.ONLINE)
        if missing and len(held) >= (adoption.limit(row, state.nodes, state.specs) or 0):
            nodes = [state.nodes[name] for name in missing]
            yield (
                *map(suggestions.bring_back, nodes),
                *(suggestions.prove_off(node, unit) for node in nodes),
            )


def is_asked_for(state: ClusterState, row: Row) -> bool:
    """Whether a unit should run, and is not stopped because of another unit."""
    if row.spec is None or stopping_cause(state.rows, row.unit) is not None:
        return False
    return row.is_wanted or (not row.spec.is_placed and row.desired is None)


def on_node(
    state: ClusterState, unit: UnitName, name: NodeName, path: tuple[UnitName, ...] = ()
) -> Iterator[Ways]:
    """Yield the obstacles to a new placement of a unit on a node; ``path`` lists its followers."""
    row, node = state.rows[unit], state.nodes[name]
    spec = row.spec
    yield from by_itself(state, unit, name)
    if spec is None or not spec.is_exclusive or row.grant_on(name) is not None:
        return
    if row.pin not in (None, name):
        yield _moves(row, name, f"{unit} was moved to {row.pin}")
    home = awaited(state, row)
    if home not in (None, name):
        yield (suggestions.ask_for(row), *_moves(row, name, f"{unit} waits for {home}, which was shut down"))
    is_next = node.state in (NodeState.LEAVING, NodeState.FENCED)  # a new incarnation gets another try
    if row.is_given_up_on(name) and not is_next:
        # A start request resets the fail counts, but changes nothing for a unit that is running.
        again = (suggestions.ask_for(row),) if not row.grants or not is_asked_for(state, row) else ()
        yield (*again, *_moves(row, name, f"{unit} failed too often on {name}"))
    yield from _partners(state, row, name, (*path, unit))
    yield from _room(state, row, spec, name)


def by_itself(state: ClusterState, unit: UnitName, name: NodeName) -> Iterator[Ways]:
    """Yield the obstacles on a node that depend neither on other units nor on the unit's history."""
    row, node = state.rows[unit], state.nodes[name]
    spec = row.spec
    if spec is None:
        return
    yield from _machine(node, row, spec)
    if row.grant_on(name) is not None:
        return  # the unit runs there, or continues when the node is back
    if _may_lack_data(state, spec, node) or data.obstacle(row, name, row.hosts()):
        yield ()
    else:
        yield from _annotation(spec, node)
    if disk_rules.obstacle(row, state.nodes, name):
        yield ()  # its text says what to do
    elif disk_rules.stays_missing(state.rows, row, state.nodes, name):
        yield ()  # the planner would try the node, and the start would fail
    if not state.specs.is_same(row.reports.get(name, ""), spec):
        what = "has a different annotation of" if name in row.reports else "has no annotation of"
        yield (suggestions.install(unit, name, f"{name} {what} {unit}"),)


def placed_elsewhere(state: ClusterState, unit: UnitName, node: NodeName) -> Iterator[Ways]:
    """Yield an obstacle if all instances of a unit run on other nodes, since they would stay there."""
    row = state.rows[unit]
    online = [name for name, node in state.nodes.items() if node.state is NodeState.ONLINE]
    homes = [name for name in online if row.grant_on(name) is not None]
    most = adoption.limit(row, state.nodes, state.specs) or 0
    if row.spec is None or node in homes or not 0 < most <= len(homes):
        return
    text = f"{unit} runs on {', '.join(sorted(homes))}, and stays there"
    leaders = [state.rows[name] for name in row.spec.colocate_with if name in state.rows]
    ways = [way for other in (row, *leaders) for way in _moves(other, node, text)]
    more = f"Instances= of {unit} were {most + 1}"
    yield tuple(ways) or (
        suggestions.annotate(
            unit, f"Instances={most}", lambda spec: replace(spec, instances=most + 1), more
        ),
    )


def _machine(node: NodeRow, row: Row, spec: UnitSpec) -> Iterator[Ways]:
    """Yield the obstacles that follow from a node's state and role."""
    if node.state is not NodeState.ONLINE:
        yield (suggestions.bring_back(node),)
    stays = row.is_left_alone and row.grant_on(node.name) is not None
    if node.is_drained and spec.is_placed and not stays:
        yield (suggestions.undrain(node.name),)
    if node.role is RequestedRole.WITNESS:
        yield ()


def _may_lack_data(state: ClusterState, spec: UnitSpec, node: NodeRow) -> bool:
    """Whether a fact excludes a node, so that a change of the annotation could lose data.

    A node that Nodes= or AvoidNodes= excludes has no data either, even if it meets ``Where=data!=stale``.
    """
    is_outside = node.name in spec.avoid_nodes or bool(spec.nodes and node.name not in spec.nodes)
    tested = [
        one.attribute
        for one in spec.where
        if (is_outside and one.holds(None)) or not one.holds(node.attribute(one.attribute))
    ]
    for preference in spec.prefer if spec.is_exclusive else ():
        if preference.points_on(node.attribute) == -INFINITY:
            tested += [one.attribute for one in (preference.condition, *preference.provided)]
    return any(name in state.facts for name in tested)


def _follows_data(state: ClusterState, unit: UnitName, node: NodeName, path: tuple[UnitName, ...]) -> bool:
    """Whether a fact keeps a unit, or one in its ColocateWith=, off a node."""
    spec = state.rows[unit].spec if unit in state.rows and unit not in path else None
    return spec is not None and (
        _may_lack_data(state, spec, state.nodes[node])
        or bool(data.obstacle(state.rows[unit], node))
        or any(_follows_data(state, name, node, (*path, unit)) for name in spec.colocate_with)
    )


def _annotation(spec: UnitSpec, node: NodeRow) -> Iterator[Ways]:
    """Yield the obstacles that follow from the keys of the annotation."""
    unit, name = spec.unit, node.name
    if spec.nodes and name not in spec.nodes:
        yield (
            suggestions.annotate(
                unit,
                f"Nodes={' '.join(spec.nodes)}",
                lambda spec: replace(spec, nodes=(*spec.nodes, name)),
                f"Nodes= of {unit} included {name}",
            ),
        )
    if name in spec.avoid_nodes:
        yield (_without(unit, "AvoidNodes", "avoid_nodes", name),)
    for condition in spec.where:
        if not condition.holds(node.attribute(condition.attribute)):
            yield (_without(unit, "Where", "where", condition),)
    for preference in spec.prefer if spec.is_exclusive else ():
        if preference.points_on(node.attribute) == -INFINITY:
            yield (_without(unit, "Prefer", "prefer", preference),)


def _partners(state: ClusterState, row: Row, node: NodeName, path: tuple[UnitName, ...]) -> Iterator[Ways]:
    """Yield the obstacles from ColocateWith= and SeparateFrom=."""
    spec = row.spec
    if spec is None:
        return
    leaders = [state.rows[name] for name in spec.colocate_with if name in state.rows]
    placed = {leader.unit: tuple(grant.node for grant in leader.grants.values()) for leader in leaders}
    for name in spec.colocate_with:
        if name not in path and not is_at(state, name, node, placed):
            alone = _without(row.unit, "ColocateWith", "colocate_with", name)
            is_bound = _follows_data(state, name, node, path)
            yield () if is_bound else (alone, *_ways_to(state, name, node, path))
    for name in dict.fromkeys((*spec.separate_from, *state.edges.separated_from.get(row.unit, ()))):
        other = state.rows.get(name)
        if other is None or other.spec is None or other.grant_on(node) is None:
            continue
        if makes_room(state, other.spec, spec):
            continue
        away = _away(state, other, node)
        if name in spec.separate_from:
            yield (_without(row.unit, "SeparateFrom", "separate_from", name), away)
        if row.unit in other.spec.separate_from:
            yield (_without(name, "SeparateFrom", "separate_from", row.unit), away)


def _room(state: ClusterState, row: Row, spec: UnitSpec, node: NodeName) -> Iterator[Ways]:
    """Yield the violated Uses= and Spread= terms. Removing the term, or a competing unit, may help."""
    if not spec.needs_room:
        return
    others = [other for other in state.rows.values() if other is not row and other.spec is not None]
    for lacking in Placer(state, current_placement(state, row.unit)).lacks(row, node):
        is_use = isinstance(lacking, Use)
        key, field = ("Uses", "uses") if is_use else ("Spread", "spread")
        conflicts = [
            _away(state, other, node)
            for other in others
            if other.grant_on(node) is not None
            and any(one.attribute == lacking.attribute for one in getattr(other.spec, field))
        ]
        yield (_without(row.unit, key, field, lacking), *conflicts)


def _ways_to(state: ClusterState, unit: UnitName, node: NodeName, path: tuple[UnitName, ...]) -> Ways:
    """Return the changes for the first obstacle that keeps a colocation target off a node."""
    obstacles = list(everywhere(state, unit))
    if unit in state.rows:
        obstacles += [*on_node(state, unit, node, path), *placed_elsewhere(state, unit, node)]
        row = state.rows[unit]
        if not obstacles and row.is_per_node:
            return (suggestions.ask_for(row),)  # the unit is down only on that node
    return obstacles[0] if obstacles and all(obstacles) else ()


def _away(state: ClusterState, row: Row, node: NodeName) -> Suggestion:
    """Return the change that takes a unit off a node: a move if possible, otherwise a stop."""
    priority = row.spec.priority if row.spec is not None else 0
    text = f"{row.unit} (Priority={priority}) is on {node}"
    placer = Placer(state, current_placement(state, row.unit))
    others = {name: score for name, score in placer.weigh(row).items() if name != node and score.is_open}
    target = placer.choose({name: score.preferences for name, score in others.items()})
    ways = _moves(row, target, text, Effort.MOVE) if target is not None else ()
    return ways[0] if ways else suggestions.stop(row, text)


def current_placement(state: ClusterState, unit: UnitName) -> dict[UnitName, tuple[NodeName, ...]]:
    """Return the placement of all units, with ``unit`` treated as unplaced."""
    found = {name: tuple(grant.node for grant in row.grants.values()) for name, row in state.rows.items()}
    return found | {unit: ()}


def _moves(row: Row, node: NodeName, text: str, effort: Effort = Effort.WORD) -> Ways:
    """Return the suggestion to move a unit to a node; empty unless it has a single instance."""
    is_single = row.spec is not None and row.spec.instances == 1
    return (suggestions.move(row.unit, node, text, effort),) if is_single else ()


def _without(unit: UnitName, key: str, field: str, item: object) -> Suggestion:
    """Return the suggestion to remove a single term from an annotation."""

    def edit(spec: UnitSpec) -> UnitSpec:
        changes: dict[str, Any] = {field: tuple(one for one in getattr(spec, field) if one != item)}
        return replace(spec, **changes)

    return suggestions.annotate(unit, f"{key}={item}", edit)
