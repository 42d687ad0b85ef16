# SPDX-License-Identifier: LGPL-2.1-or-later
"""Stops the instance on a drained node while it keeps the other instances from being promoted.

Some resource agents, such as ocf:heartbeat:mariadb, give a score to a single running instance, and know
nothing of a drain. Pacemaker's standby stops every instance. Here an instance stops only if it has won such
an election, and starts again when the role is up or the drain ends. planner/units/roles.py has the test.

The next agent finds only the pending start. It starts the instance, and stops it again if necessary.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.units.per_node import NodePermit
from synod.planner.units.roles import instances_of, wins_in_vain

ELECTION_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long the standbys have to get a score, and to receive the last writes, before the instance stops."""


class Elections:
    """Watches the roles of this node's instances while the node is drained."""

    def __init__(self, view: NodeView, per_node: NodePermit) -> None:
        self._view = view
        self._per_node = per_node
        self._stop_at: dict[tuple[UnitName, UnitName], Usec] = {}
        """For each instance that has won in vain, and its role: when the instance is stopped."""
        self._stopped: dict[UnitName, UnitName] = {}
        """The instances that were stopped, each with its role."""
        self._scanned_at = -1
        self._roles = view.add_index(
            lambda row: bool(row.spec and row.spec.where and row.spec.colocate_with)
        )
        """The units for which instances_of() may find anything."""

    def reconcile(self) -> None:
        """Stop the instances that are due, and let those start whose election is over."""
        view = self._view
        if self._scanned_at != view.state.applied:
            self._scanned_at = view.state.applied
            self._scan()
        for (unit, role), at in list(self._stop_at.items()):
            if at > view.now:
                continue
            del self._stop_at[unit, role]
            if view.is_current and view.observed(unit).is_up and not view.is_shutting_down:
                text = f"Stopping '{unit}' until '{role}' is up: only this drained node has a score."
                view.outbox.report(MessageId.UNIT_STOPPED, PRIORITY_NOTICE, text, unit)
                self._stopped[unit] = role
                self._per_node.suspend(unit)
        view.timers.set(self, min(self._stop_at.values()) if self._stop_at else None)

    def _scan(self) -> None:
        view, state = self._view, self._view.state
        node = state.nodes.get(view.me)
        is_drained = node is not None and node.is_drained
        for unit, role in list(self._stopped.items()):
            if not is_drained or not view.row(role).is_due or view.row(role).is_seen_up:
                del self._stopped[unit]
                self._per_node.resume(unit)
        before, self._stop_at = self._stop_at, {}
        for row in map(view.row, self._roles.read() if is_drained else ()):
            for unit in instances_of(state, row):
                if node is not None and not view.row(unit).is_left_alone and wins_in_vain(state, row, node):
                    key = unit, row.unit
                    self._stop_at[key] = before.get(key, Usec(view.now + ELECTION_USEC))
