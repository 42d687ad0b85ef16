# SPDX-License-Identifier: LGPL-2.1-or-later
"""Places: on which nodes a unit may run, by the log and by what others take up there."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.engine.context.view import NodeView
from synod.model.commands import NodeState
from synod.model.rows import Row, barred
from synod.model.spec import UnitSpec
from synod.planner.units.constraints import refusal
from synod.planner.units.placer import Placer
from synod.planner.units.score import Table


class Eligibility:
    """Asks the planner's rules about one unit."""

    def __init__(self, view: NodeView) -> None:
        self._view: Final = view
        self._cached_at = 0
        self._cached_refusals: dict[UnitName, dict[NodeName, str]] = {}

    def refusals(self, unit: UnitName) -> dict[NodeName, str]:
        """Say for each node why it may not run one more instance; empty text where it may or will."""
        state, spec = self._view.state, self._view.spec(unit)
        if spec is not None and spec.needs_room:
            return self._cluster_refusals(unit)
        placed = self._placed(self._relevant(unit))
        return {
            name: refusal(state, self._view.row(unit), node, placed)
            for name, node in sorted(state.nodes.items())
            if node.state is not NodeState.LEFT
        }

    def _cluster_refusals(self, unit: UnitName) -> dict[NodeName, str]:
        """Say the same of a unit for which the whole cluster matters: once for each state of the log."""
        state = self._view.state
        if self._cached_at != state.applied:
            self._cached_at, self._cached_refusals = state.applied, {}
        if unit not in self._cached_refusals:
            placer = Placer(state, self._placed(list(state.rows.items())))
            self._cached_refusals[unit] = placer.refusals(self._view.row(unit))
        return self._cached_refusals[unit]

    def obstacle(self, unit: UnitName, node: NodeName) -> str:
        """Say why a unit cannot be moved to a node. That it waits for another one ends with the move."""
        placed = self._placed(list(self._view.state.rows.items()))
        row = replace(self._view.row(unit), awaited=None)
        return Placer(self._view.state, placed).refusals(row).get(node, "")

    def scores(self, unit: UnitName) -> Table:
        """Return what speaks for and against each node, as if the unit ran nowhere."""
        placed = self._placed(list(self._view.state.rows.items())) | {unit: ()}
        return Placer(self._view.state, placed).weigh(self._view.row(unit))

    def may_start_elsewhere(self, row: Row, spec: UnitSpec, holders: tuple[NodeName, ...] = ()) -> bool:
        """Whether a unit that runs everywhere has yet to come up, or to fail, on another node."""
        remaining = [name for name in row.reports if name not in holders and not row.has_ended_on(name)]
        return self.may_run_on(remaining, spec)

    def may_run_on(self, names: Iterable[NodeName], spec: UnitSpec) -> bool:
        """Whether one of these nodes is there and may run a unit."""
        nodes = map(self._view.state.nodes.__getitem__, names)
        return any(node.may_be_granted and not barred(spec, node) for node in nodes)

    def _placed(self, rows: list[tuple[UnitName, Row]]) -> dict[UnitName, tuple[NodeName, ...]]:
        return {name: tuple(grant.node for grant in row.grants.values()) for name, row in rows}

    def _relevant(self, unit: UnitName) -> list[tuple[UnitName, Row]]:
        """List the rows that bear on a unit's placement: its own, its partners', those that shun it."""
        rows = self._view.state.rows
        spec = self._view.row(unit).spec
        if spec is None:
            return []
        separated = self._view.state.edges.separated_from.get(unit, {})
        named = dict.fromkeys((unit, *spec.colocate_with, *spec.separate_from, *separated))
        return [(name, rows[name]) for name in named if name in rows]
