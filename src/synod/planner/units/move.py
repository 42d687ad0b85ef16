# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides which units ``synodctl move`` takes along, and which nodes can run them all.

Nothing is stopped for a move that cannot be completed in the current state. Source: synodctl(1), "move".
"""

from collections.abc import Container, Iterator
from dataclasses import replace

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model import adoption, data
from synod.model.attributes import INFINITY
from synod.model.commands import Desired, MoveUnit, NodeState
from synod.model.rows import Row
from synod.model.spec_index import closure
from synod.model.state import ClusterState
from synod.planner.units import floating
from synod.planner.units.constraints import placement
from synod.planner.units.groups import refusals
from synod.planner.units.move_check import stranded
from synod.planner.units.placer import Placer


def plan_move(
    state: ClusterState, unit: UnitName, node: NodeName | None, reachable: Container[NodeName]
) -> MoveUnit | str:
    """Return the command that moves a unit's group to a node, or a line that says why it cannot move.

    ``unit`` has a row. With ``node`` None, the target is the best of the other nodes.
    """
    if not (state.rows[unit].is_single or state.rows[unit].is_floating):
        return f"'{unit}' cannot be moved: it does not have Instances=1; drain a node instead"
    if node is not None and (node not in state.nodes or state.nodes[node].state is NodeState.LEFT):
        return f"'{node}' is not a node of this cluster"
    if state.rows[unit].is_floating:
        return floating.plan_move(state, unit, node, reachable)
    group = _group(state, unit)
    coming = [row for row in group if node not in row.staying_on]
    along = tuple(row.unit for row in group[1:])
    if reason := next(_reasons_to_stay(state, coming, node), ""):
        return reason
    trial = _Trial(state, coming, node, reachable)
    if node is not None:
        name, reason = trial.refusal(node)
        if not reason:
            return MoveUnit(unit=unit, node=node, along=along)
        if name == unit:
            return f"'{unit}' may not run on '{node}': {reason}"
        cause = f"'{name}' would have to move too: {reason}"
        return f"'{unit}' cannot move to '{node}' because of ColocateWith=: {cause}"
    source = next((grant.node for row in group for grant in row.grants.values()), None)
    if source is None:
        return f"'{unit}' runs on no node; to choose the node of its next start: synodctl move {unit} NODE"
    found = {name: trial.refusal(name) for name in trial.placer.nodes if name != source}
    node = trial.best([name for name, (_, reason) in found.items() if not reason])
    if node is not None:
        return MoveUnit(unit=unit, node=node, along=along)
    reasons = "; ".join(
        f"{name}: {'' if other == unit else f'for colocated {other}: '}{reason}"
        for name, (other, reason) in found.items()
    )
    return f"'{unit}' cannot move off '{source}' ({reasons or 'the cluster has no other node'})"


def plan_forced_move(
    state: ClusterState, unit: UnitName, node: NodeName, reachable: Container[NodeName]
) -> MoveUnit | str:
    """Like plan_move(), but the local data of the group counts as being on the target."""
    bound = [row for row in _group(state, unit) if data.bindings(row)]
    rows = {row.unit: replace(row, data=data.after_forced_move(row, node)) for row in bound}
    move = plan_move(replace(state, rows=state.rows | rows), unit, node, reachable)
    return move if isinstance(move, str) else replace(move, is_forced=bool(bound))


def _group(state: ClusterState, unit: UnitName) -> list[Row]:
    """List a unit, and then the units that move with it.

    These include the units that a member follows even if they are down, because they decide where it starts.
    """

    def neighbours(name: UnitName) -> Iterator[UnitName]:
        names = (*state.rows[name].followed, *_followers(state, name))
        return (one for one in names if one in state.rows and state.rows[one].is_single)

    return [state.rows[name] for name in closure([unit], neighbours)]


def _followers(state: ClusterState, unit: UnitName) -> Iterator[UnitName]:
    """Yield the placed followers with Influence=yes, including those that follow a completed follower."""
    queue = [unit]
    for leader in queue:
        for name in sorted(state.edges.followed_by.get(leader, ())):
            row = state.rows[name]
            if row.spec is None or not row.spec.has_influence:
                continue
            # During a move, a follower has no grant until the unit that it follows has its new grant.
            if row.is_wanted and (row.grants or not state.rows[unit].staying_on):
                yield name
            elif row.is_done and name not in queue:
                queue.append(name)


def _reasons_to_stay(state: ClusterState, coming: list[Row], node: NodeName | None) -> Iterator[str]:
    """Yield the reasons why these units, or their dependents, would not start again after a move."""
    for row in coming:
        if data.bindings(row) and (node is None or data.obstacle(row, node)):
            yield f"'{row.unit}' stays with its data in {data.whereabouts(row)}; {data.release_hint(row)}"
        if surplus := adoption.surplus(row, state.nodes, state.specs):
            yield surplus
        if row.is_frozen and row.grants:
            yield f"'{row.unit}' could not start again after the move: it lacks a ticket"
        if lack := stranded(state, row.unit, is_requested=True):
            yield (
                f"'{lack[0]}' could not start again after the move: it needs '{lack[1]}', which is down; "
                f"start '{lack[1]}' first"
            )
        if row.spec is None or not row.is_seen_up:
            continue
        for name in row.spec.colocate_with:
            end = state.rows[name].failure if name in state.rows else None
            if end is None or (not row.is_left_alone and state.providers.has_failed(row, state.rows[name])):
                continue
            # Only a oneshot that the unit pulls in runs again on the new node (model/providers.py).
            if not (end.is_done and (name in row.spec.pulled_in or end.node == node)):
                yield f"'{row.unit}' could not start again after the move: it follows '{name}', which ended"


class _Trial:
    """The state as it will be when the units of a move have stopped and wait for a node."""

    def __init__(
        self, state: ClusterState, coming: list[Row], node: NodeName | None, reachable: Container[NodeName]
    ) -> None:
        """``node`` is the target that the administrator has named; the fail counts there are ignored."""
        self._reachable = reachable
        self._rows = [
            replace(
                row,
                desired=Desired.STARTED,
                grants={},
                observed=NodeMap(
                    {name: seen for name, seen in row.observed.items() if not row.grant_on(name)}
                ),
                pin=None,
                awaited=None,
                failure=None,
                lacks={},
                fail_counts={name: count for name, count in row.fail_counts.items() if name != node},
            )
            for row in coming
        ]
        rows = state.rows | {row.unit: row for row in self._rows}
        for row in self._rows:  # the stop will start these per-node providers
            for provider in state.providers.lacking(replace(row, pin=node)):
                if provider.is_per_node:
                    started = rows[provider.unit] = replace(provider, desired=Desired.STARTED)
                    started.forget_ends()
        self._state = replace(state, rows=rows)
        self.placer = Placer(self._state, placement(rows.values()))

    def refusal(self, node: NodeName) -> tuple[UnitName | None, str]:
        """Return a unit that cannot come to a node and the reason, or (None, "").

        Units of lower priority make room only for a single unit, because the planner evicts for one unit at
        a time: it might move a part of a group, and then find no room for the rest.
        """
        if len(self._rows) == 1:
            obstacles = self.placer.score(self._rows[0], node).obstacles
            found = [(self._rows[0].unit, one.text) for one in obstacles if one.yielding is None]
        else:
            found = list(refusals(self._state, self.placer, self._rows, node))
        if node not in self._reachable:
            found += [(row.unit, "the node cannot be reached") for row in self._rows]
        return found[0] if found else (None, "")

    def best(self, nodes: list[NodeName]) -> NodeName | None:
        """Choose a node by the sum of the units' scores. A node on which no unit has to make room wins."""
        free = [node for node in nodes if not any(refusals(self._state, self.placer, self._rows, node))]
        return self.placer.choose(
            {
                node: max(sum(self.placer.score(row, node).preferences for row in self._rows), 1 - INFINITY)
                for node in free or nodes
            }
        )
