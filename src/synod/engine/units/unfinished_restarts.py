# SPDX-License-Identifier: LGPL-2.1-or-later
"""The restarts of this node's units that have not started a process yet.

A restart continues the run of its unit. But it ends the hold, and its start half calls the gate, so in PID 1
it looks like a stop request and a later start request. This record tells them apart, even for a new agent:

- A per-node instance that a restart leaves down is lost (life_cycle.py).
- The gate of an automatic restart (Restart=) makes no request that could undo a stop (jobs/restart.py).
"""

from synod.base.ids import UnitName
from synod.engine.context.saved_state import NO_RESTART, SavedStates
from synod.engine.context.view import NodeView
from synod.model.saved_state import SavedRestart
from synod.model.unit_state import AUTO_RESTART, RESTART_JOBS


class UnfinishedRestarts:
    """Owns the ``SavedRestart`` of each unit."""

    def __init__(self, view: NodeView, saved: SavedStates) -> None:
        self._view = view
        self._saved = saved

    def follow(self, unit: UnitName) -> None:
        """Record that a restart has begun, has started a process, or was replaced by a stop."""
        view, seen = self._view, self._view.observed(unit)
        if seen.is_unclear or unit not in view.specs:
            return
        is_stopping = seen.job == "stop"
        if seen.sub.startswith(AUTO_RESTART) and not is_stopping:
            self._saved.save(unit, SavedRestart(has_begun=True, is_automatic=True))
        elif seen.job in RESTART_JOBS:
            if not seen.is_down and not self.has_begun(unit):
                self._saved.save(unit, SavedRestart(has_begun=True))
        elif is_stopping or not seen.is_down or (seen.is_gone and view.is_placed(unit)):
            self.forget(unit)

    def has_begun(self, unit: UnitName) -> bool:
        """Whether a restart is under way, or has left a per-node instance down."""
        return self._saved.restart(unit).has_begun

    def is_automatic_at_gate(self, unit: UnitName) -> bool:
        """Whether a call of the unit's gate is that of an automatic restart.

        A user's start during RestartSec= pulls in the gate while the unit still waits.
        """
        return self._saved.restart(unit).is_automatic and self._view.observed(unit).sub != AUTO_RESTART

    def forget(self, unit: UnitName) -> None:
        """Drop the record, because a stop has ended the restart, or its result was dealt with."""
        if self.has_begun(unit):
            self._saved.save(unit, NO_RESTART)
