# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl stop --wait``: whether the unit is down, so that its data may be touched.

Of an exclusive unit its grants tell, and the copies that were found. An instance of what runs everywhere
ceases to be up for others when its barrier begins, long before it is down: there the log's observations do.
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import NEVER, USEC_PER_MSEC, Usec
from synod.engine.desk import Desk
from synod.engine.lobby import Lobby
from synod.engine.readiness import Readiness
from synod.engine.waiting import Waiting
from synod.model.adoption import UNHEARD
from synod.model.command import Desired, NodeState
from synod.model.rows import Row, barred

NEWS_USEC: Final = Usec(500 * USEC_PER_MSEC)
"""By when the log has heard of an instance that is up: its node gathers news for a fifth of that."""


class Halts:
    """Answers those who wait for a stop that is in the log."""

    def __init__(self, desk: Desk, readiness: Readiness, lobby: Lobby) -> None:
        self._desk = desk
        self._readiness = readiness
        self._lobby = lobby

    def news_until(self, unit: UnitName) -> Usec:
        """Say by when the log will have heard of an instance that has only just come up."""
        row = self._desk.row(unit)
        is_behind = any(row.observed.get(node) != "active" for node in self._readiness.holders(unit))
        return Usec(self._desk.now + NEWS_USEC) if is_behind and not self._desk.is_exclusive(unit) else NEVER

    def look_at(self, one: Waiting) -> None:
        """End the wait for a stop that is over, or that a later start has taken the place of."""
        row, nodes = self._desk.row(one.unit), self._desk.state.nodes
        left = self._left(row)
        lost = [name for name in left if nodes[name].state in (NodeState.LOST, NodeState.FENCED)]
        if row.desired is Desired.STARTED:
            self._end_overtaken(one, row)
        elif left != lost or row.grants:
            where = [*left, *(grant.node for grant in row.grants.values())]
            self._lobby.show(one, f"{one.unit} is not down on {', '.join(where)} yet")
        elif (user := self._user(one.unit)) is not None:
            self._lobby.show(one, f"{user}, which needs {one.unit}, is not down yet")
        elif self._readiness.is_up(one.unit) or self._desk.now < one.news_until:
            return
        elif lost:
            cure = f"if {lost[0]} has no power: synodctl confirm-off {lost[0]} --yes"
            text = f"{one.unit} may still run on {', '.join(lost)}, from where nothing is heard; {cure}"
            self._lobby.end(one, ExitStatus.OUTCOME_UNKNOWN, text)
        else:
            self._lobby.end(one, ExitStatus.SUCCESS, "")

    def _left(self, row: Row) -> list[NodeName]:
        """List the nodes on which an instance without a grant may run."""
        spec, nodes = row.spec, self._desk.state.nodes
        if spec is None or spec.is_exclusive:
            return sorted(row.found)
        # A node may be lost before it has told of a start.
        said = {name: UNHEARD for name in row.reports if nodes[name].state is NodeState.LOST} | row.observed
        alive = (name for name in sorted(said) if not row.has_ended_on(name))
        return [name for name in alive if said[name] != UNHEARD or not barred(spec, nodes[name])]

    def _user(self, unit: UnitName) -> UnitName | None:
        """Name something that runs, needs a unit, and had run on after its end."""
        desk = self._desk
        users = map(desk.row, desk.state.edges.needed_by.get(unit, ()))
        held = (row for row in users if desk.holder(row.unit) == unit)
        running = (row.unit for row in held if row.is_seen_up or "deactivating" in row.observed.values())
        return next(running, None)

    def _end_overtaken(self, one: Waiting, row: Row) -> None:
        is_new = all(grant.epoch >= one.revision for grant in row.grants.values())
        if is_new and self._desk.is_exclusive(one.unit):
            return self._lobby.end(one, ExitStatus.SUCCESS, "")  # it was down in between
        upholders = " or ".join(self._desk.state.edges.upheld_by.get(one.unit, ()))
        is_upheld = upholders and row.revision == one.revision  # by the very entry of the stop
        why = f"{upholders} upholds it" if is_upheld else "it was started again"
        return self._lobby.end(one, ExitStatus.FAILURE, f"the stop of {one.unit} was cancelled: {why}")
