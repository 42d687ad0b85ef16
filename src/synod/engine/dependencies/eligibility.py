# SPDX-License-Identifier: LGPL-2.1-or-later
"""Determines on which nodes a unit may run, given the replicated state and the grants of other units.

The planner decides where units are placed. This module applies the planner's rules to a single unit without
changing anything, so that any node can explain why the unit has no grant.
"""

from collections.abc import Iterable
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec, format_span
from synod.engine.context.view import NodeView
from synod.model.attributes import inhibit_max_usec
from synod.model.commands import NodeState
from synod.model.node_checks import needs_check
from synod.model.obstacles import ANNOTATION, NODE, Rule
from synod.model.rows import Row, may_run
from synod.model.spec import UnitSpec
from synod.planner.units import constraints
from synod.planner.units.groups import cannot_follow, is_excluded
from synod.planner.units.placer import Placer
from synod.planner.units.plan import plan
from synod.planner.units.score import Table


class Eligibility:
    """Evaluates the planner's placement rules for a single unit."""

    def __init__(self, view: NodeView) -> None:
        self._view: Final = view
        self._cached_at = 0
        self._placer: tuple[int, Placer] | None = None
        self._cached_refusals: dict[UnitName, dict[NodeName, str]] = {}

    def refusals(self, unit: UnitName) -> dict[NodeName, str]:
        """Return, for each node, the reason why it may not run another instance of the unit.

        The reason is empty if the node may run an instance, or will run it.
        """
        state, spec = self._view.state, self._view.spec(unit)
        if spec is not None and spec.needs_room:
            return self._cluster_refusals(unit)
        placed = constraints.placed_around(state, self._view.row(unit))
        return {
            name: constraints.refusal(state, self._view.row(unit), node, placed)
            for name, node in sorted(state.nodes.items())
            if node.state is not NodeState.LEFT
        }

    def _cluster_refusals(self, unit: UnitName) -> dict[NodeName, str]:
        """Compute refusals() for a unit with capacity or spread rules; cached for each log index."""
        state = self._view.state
        if self._cached_at != state.applied:
            self._cached_at, self._cached_refusals = state.applied, {}
        if unit not in self._cached_refusals:
            placer = Placer(state, constraints.placement(state.rows.values()))
            self._cached_refusals[unit] = placer.refusals(self._view.row(unit))
        return self._cached_refusals[unit]

    def lack_of_room(self, row: Row, node: NodeName) -> str:
        """Return the Uses= or Spread= term that keeps another instance off a node, or ""."""
        state = self._view.state
        if row.spec is None or not row.spec.needs_room:
            return ""
        if self._placer is None or self._placer[0] != state.applied:
            self._placer = state.applied, Placer(state, constraints.placement(state.rows.values()))
        return self._placer[1].shortage(row, node)

    def awaits_group(self, row: Row) -> bool:
        """Whether a unit without a node waits for the units in its ColocateWith= to move to another node."""
        state = self._view.state
        if row.spec is None or not row.spec.colocate_with:
            return False
        partners = map(self._view.row, constraints.required_partners(state, row.spec))
        leaving = [other for other in partners if any(grant.is_revoked for grant in other.grants.values())]
        if row.fail_counts:
            return bool(leaving) or plan(state, [row.unit]) is not None
        # A move for the sake of this unit names its target. Another move, as for a drain, may not help it.
        planned = plan(state, [row.unit]) if len(row.followed) > 1 or cannot_follow(state, row) else None
        targets = {other.pin for other in leaving} | {one.to for one in (planned.revokes if planned else ())}
        return any(
            name in targets and not is_excluded(state, row, node) for name, node in state.nodes.items()
        )

    def awaits_score(self, row: Row) -> bool:
        """Whether only Where= keeps a unit off a node, and tests a check or the score for a promotion."""
        state, spec = self._view.state, row.spec
        if spec is None or not ((spec.colocate_with and spec.needs_score) or needs_check(spec, state.edges)):
            return False
        placed = constraints.placed_around(state, row)
        found = (constraints.all_obstacles(state, row, node, placed) for node in state.nodes.values())
        return any({one.rule for one in obstacles} == {Rule.WHERE} for obstacles in found)

    def inhibition(self, unit: UnitName) -> str:
        """Return a clause that begins with "waits" if inhibitors delay a unit's takeover, or ""."""
        state, table = self._view.state, self._view.state.applications.inhibitors
        if (delay := table.delay_of(unit)) is None:
            return ""
        span = format_span(Usec(table.longest(delay.awaited, inhibit_max_usec(state.properties))))
        return f"waits for {table.describe(delay.awaited)}, up to {span} after the fencing of {delay.node}"

    def scores(self, unit: UnitName) -> Table:
        """Return the unit's score on each node, computed as if the unit had no grants."""
        placed = constraints.placement(self._view.state.rows.values()) | {unit: ()}
        return Placer(self._view.state, placed).weigh(self._view.row(unit))

    def may_start_elsewhere(self, row: Row, spec: UnitSpec, holders: tuple[NodeName, ...] = ()) -> bool:
        """Whether a per-node unit has an eligible node outside ``holders`` on which it has not ended yet.

        A floating unit is down on most nodes, so only its failures count.
        """
        if spec.is_floating:
            remaining = [name for name in row.offered_by if not holders and name not in row.fail_counts]
        else:
            remaining = [name for name in row.offered_by if not (name in holders or row.has_ended_on(name))]
        return self.may_run_on(remaining, spec)

    def may_run_on(self, names: Iterable[NodeName], spec: UnitSpec) -> bool:
        """Whether any of these nodes accepts grants and is allowed by the unit's annotation."""
        row, nodes, scope = self._view.row(spec.unit), self._view.state.nodes, NODE | ANNOTATION
        return any(may_run(row, nodes[name], scope) for name in names)
