# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's plans: the log entries that make and revoke grants.

Every decision goes through the log, so a deposed leader can at worst propose a plan that is refused.

A *pass* plans the units that entries have changed, in the planner's order. A long pass is cut into *pieces*,
each with its own step and its own entry, so that no node is blocked for long by making or applying a plan.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.budget import PAUSE_USEC
from synod.engine.context.proposals import Proposals
from synod.engine.context.row_index import RowIndex
from synod.engine.context.view import NodeView
from synod.model.commands import Plan
from synod.model.node_checks import concerned_by
from synod.model.rows import Row
from synod.model.state import Change
from synod.planner.units.capacity import is_waiting
from synod.planner.units.failback import Route, delayed_routes
from synod.planner.units.placer import in_turn
from synod.planner.units.plan import concerned, plan

SLICES_PER_PIECE: Final = 4
"""The size of a piece, in slices of context/budget.py. A placement costs a quarter of a start."""
TIMEOUT_USEC: Final = Usec(2 * USEC_PER_SEC)
"""The time after which a plan that is not committed is made again."""


def _has_delay(row: Row) -> bool:
    return row.spec is not None and row.spec.failback_delay_usec > 0 and bool(row.grants)


class Planning:
    """Proposes a plan whenever an entry has changed what plans depend on."""

    def __init__(
        self,
        view: NodeView,
        proposals: Proposals,
        placed: RowIndex[tuple[NodeName, ...]],
        units_max: int,
    ) -> None:
        """``placed`` has the nodes of each unit's grants, and ``units_max`` is the size of a slice."""
        self._view = view
        self._proposals = proposals
        self._placed = placed
        self._piece_units = SLICES_PER_PIECE * units_max
        self._waiting = view.add_index(is_waiting)
        self._unplanned: dict[UnitName, None] = {}
        """The units for the next pass."""
        self._rest: list[UnitName] = []
        """The units that the current pass has yet to plan, in order."""
        self._with_delay = view.add_index(_has_delay)
        self._ripe_at: dict[Route, Usec] = {}
        """When FailbackDelaySec= ends, for the routes that are still delayed. A new leader begins again."""
        self._ripe: dict[Route, None] = {}
        view.defects.observe(self._mark)

    @property
    def is_failback_delayed(self) -> bool:
        """Whether a group waits for the end of its FailbackDelaySec=."""
        return bool(self._ripe_at)

    def _set_delays(self, ripe_at: dict[Route, Usec]) -> None:
        self._ripe_at = ripe_at
        self._view.timers.set((self, "failback"), min(ripe_at.values(), default=None), self._ripen)

    def _ripen(self) -> None:
        """Let reconcile() plan the failbacks that are due."""
        for route in [route for route, at in self._ripe_at.items() if at <= self._view.now]:
            del self._ripe_at[route]
            self._ripe[route] = self._unplanned[route.unit] = None
        self._set_delays(self._ripe_at)

    def _time_failbacks(self) -> None:
        """Begin the delay for each node that has become a better one, and forget those that have ceased."""
        view = self._view
        routes = delayed_routes(view.state, self._placed.read()) if self._with_delay.read() else {}
        self._ripe = {route: None for route in self._ripe if route in routes}
        delays = {route: delay for route, delay in routes.items() if route not in self._ripe}
        self._set_delays(
            {route: self._ripe_at.get(route, Usec(view.now + delays[route])) for route in delays}
        )

    def begin_again(self) -> None:
        """Plan every unit, because this node has become the leader or a node has changed."""
        self._unplanned, self._rest = dict.fromkeys(self._view.state.rows), []

    def note(self, change: Change, testers: Mapping[UnitName, None]) -> None:
        """Follow an applied entry. ``testers`` are the units that name an attribute which it has changed."""
        if not self._view.is_leading:
            return
        if change.is_about_nodes:
            self.begin_again()
        self._mark((*change.units, *change.offered))
        if testers:  # they may have kept distant units from being placed, through colocation or capacity
            self._mark((*testers, *self._waiting.read()))
        state = self._view.state
        if state.edges.checked_by:  # a group may wait for a first result, or for a check that will give none
            specs = (self._view.row(unit).spec for unit in change.units)
            names = (*change.attributes, *(spec.node_check for spec in specs if spec is not None))
            self._mark(row.unit for row in concerned_by(state.rows, state.edges, names))

    def _mark(self, units: Iterable[UnitName]) -> None:
        self._unplanned |= dict.fromkeys(units)

    def reconcile(self) -> None:
        """Plan the next piece, unless an earlier plan is still unsettled."""
        if not self._view.is_leading:
            if self._ripe_at:
                self._set_delays({})
            self._ripe.clear()
            return
        is_pausing = self._view.timers.at(self) is not None
        if self._proposals.is_pending(self) or is_pausing or self._view.awaits_upgrade:
            return
        if self._unplanned and not self._rest:
            with self._view.defects.confine(*self._with_delay.read()):
                self._time_failbacks()
            units, self._unplanned = self._unplanned, {}
            self._view.defects.confine_each(units, self._add_to_pass)
        if not self._rest:
            return
        piece, draft = self._plan(self._view.defects.select(self, bool, self._take_piece()))
        if draft is None:
            if self._rest or self._unplanned:
                self._view.timers.set(self, Usec(self._view.now + PAUSE_USEC))
            return

        def settled(change: Change | None) -> None:
            if change is None or change.refusal:
                self._mark((*piece, *self._rest))
                self._rest = []

        self._proposals.ensure(self, draft, settled, timeout_usec=TIMEOUT_USEC)

    def _add_to_pass(self, units: Iterable[UnitName]) -> None:
        state = self._view.state
        rows = (state.rows[unit] for unit in concerned(state, units) if unit in state.rows)
        self._rest = list(dict.fromkeys([*self._rest, *(row.unit for row in in_turn(rows))]))

    def _plan(self, piece: list[UnitName]) -> tuple[list[UnitName], Plan | None]:
        """Plan a piece, and return it with its plan. After a defect, return its second half to the pass.

        The planner changes nothing, so this may be repeated until a single unit is left to set aside.
        """
        with self._view.defects.confine(*(piece if len(piece) == 1 else ())):
            return piece, plan(self._view.state, piece, self._placed.read, self._ripe)
        if len(piece) == 1:
            return piece, None
        half = len(piece) // 2
        self._rest = piece[half:] + self._rest
        return self._plan(piece[:half])

    def _take_piece(self) -> list[UnitName]:
        """Remove and return the first units of the pass.

        Units that compete for capacity stay together. Within a plan, one makes room for another at no cost,
        while a later plan would have to stop it.
        """
        end, rest = self._piece_units, self._rest
        if self._view.state.edges.sized and any(map(self._needs_room, rest[:end])):
            end = max(end, *(place + 1 for place, unit in enumerate(rest) if self._needs_room(unit)))
        self._rest = rest[end:]
        return rest[:end]

    def _needs_room(self, unit: UnitName) -> bool:
        return unit in self._view.state.edges.sized and is_waiting(self._view.row(unit))
