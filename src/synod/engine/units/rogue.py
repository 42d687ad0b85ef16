# SPDX-License-Identifier: LGPL-2.1-or-later
"""Handles instances of exclusive units that run on this node without a grant.

- An instance that was running when this node first annotated the unit is *pre-existing* (``Row.found``). It
  keeps running until it gets a grant or the unit is stopped (docs/safety.md, 7.2).
- Any other instance is *rogue*: its start has bypassed the gate, or is late (late.py). The node raises an
  alarm and stops the instance. With RogueCopy=alarm it only raises the alarm (docs/safety.md, 2.4).

Nothing is decided before the log has this node's current annotation, because the report of a pre-existing
instance may still be uncommitted.
"""

from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.stops import Stops
from synod.engine.context.view import NodeView
from synod.engine.units.late import LateInstances
from synod.model.commands import AlarmKind, Desired
from synod.model.rows import Row
from synod.model.unit_state import DOWN_JOBS, LocalUnit


class RogueInstances:
    """Checks this node's exclusive units that have no grant."""

    def __init__(self, view: NodeView, stops: Stops, proposals: Proposals, late: LateInstances) -> None:
        self._view = view
        self._stops = stops
        self._proposals = proposals
        self._late = late
        self._rogues: dict[UnitName, None] = {}
        self._copies: dict[NodeName, str] = {}
        """The address of the last copy of each node that was reported."""

    def copy_refused(self, node: NodeName, address: str) -> None:
        """Raise an alarm, once, about a second machine with a node's identity (docs/safety.md, 4.7)."""
        row = self._view.state.nodes.get(node)
        if row is not None and self._copies.get(node) != address:
            self._copies[node] = address
            text = (
                f"Two machines claim to be '{node}': the member at {row.address}, and a copy at {address}, "
                "which is refused. Power the copy off."
            )
            alarm(self._view, self._proposals, MessageId.NODE_COPIED, text)

    def forged(self, text: str) -> None:
        """Raise an alarm about a forged runtime file.

        If the file let a unit start, reconcile() finds the unit.
        """
        alarm(self._view, self._proposals, MessageId.FORGED_FILE, f"{self._view.me}: {text}.")

    def is_rogue(self, unit: UnitName) -> bool:
        """Whether this agent has raised the alarm about the unit's present run."""
        spec = self._view.spec(unit)
        return unit in self._rogues and spec is not None and spec.is_exclusive

    def forget(self, unit: UnitName) -> None:
        """Stop treating a unit as rogue, because it has a grant."""
        self._rogues.pop(unit, None)

    def reconcile(self, unit: UnitName, seen: LocalUnit) -> None:
        """Raise an alarm about a unit without a grant, or stop it, if its state calls for that."""
        view, row = self._view, self._view.row(unit)
        if seen.is_unclear:
            return
        is_down = seen.is_down and not any(part.is_up for part in seen.parts)
        if is_down or not view.is_current or not self._is_known(row):
            self._rogues.pop(unit, None)
        elif view.me in row.found:
            if view.must_stop_for_lease(unit) or self._is_stopped(row):
                self._stops.demand(unit, is_ordered=False)
        elif unit not in self._rogues and seen.active != "deactivating" and seen.job not in DOWN_JOBS:
            self._rogues[unit] = None
            self._alarm(unit, row)

    def _is_known(self, row: Row) -> bool:
        """Whether the log has this node's current annotation, or needs no report about a missed one."""
        if row.unit not in self._view.specs:
            return self._late.is_watched(row.unit) and not self._late.is_unreported(row.unit)
        own, known = self._view.specs[row.unit], row.reports.get(self._view.me)
        return known is not None and self._view.state.specs.is_same(known, own)

    def _is_stopped(self, row: Row) -> bool:
        return row.desired is Desired.STOPPED and row.revision > row.found[self._view.me]

    def _alarm(self, unit: UnitName, row: Row) -> None:
        is_stopped = row.spec is None or row.spec.stops_rogue_copies
        runs, be, have = ("ran", "was", "had") if is_stopped else ("runs", "is", "has")
        holders = ", ".join(sorted(grant.node for grant in row.grants.values()))
        held = f"it {be} granted to {holders}" if holders else f"no node {have} a grant for it"
        hint = f"It keeps running because of RogueCopy=alarm; stop it there with: systemctl stop {unit}"
        action = "A stop of that instance was requested." if is_stopped else hint
        if unit not in self._view.specs:
            held += f", and {self._view.me} was absent when it was annotated; install its annotation there"
        text = f"'{unit}' {runs} on {self._view.me} without a grant; {held}. {action}"
        # An instance that is stopped at once may have damaged data, so its alarm must outlast it.
        kind = AlarmKind.EVENT if is_stopped else AlarmKind.ROGUE
        alarm(self._view, self._proposals, MessageId.ROGUE_COPY, text, unit, kind=kind)
        if is_stopped:
            self._stops.demand(unit, is_ordered=False)
