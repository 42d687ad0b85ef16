# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the unattended nodes that keep a GFS2 frozen on other nodes (docs/safety.md, 3.18).

When a member of a lockspace unmounts or is fenced, the others stop it until all that remain have reported
the new members (dlm/core/lockspace.py). A member learns of those from its agent. So the log shows the
freeze: the lockspace has lost a member since the agent of another was stopped.

Every node follows this, because it may become the leader. An agent that starts later misses the loss.

The daemons are not asked, because they would blame each other if only their own connection failed.
"""

from dataclasses import dataclass, field
from typing import Final

from synod.base.ids import NodeName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.timers import first_after
from synod.engine.context.view import NodeView
from synod.engine.fencing.fence_need import fencers_of
from synod.model.commands import NodeState
from synod.model.rows import NodeRow

FROZEN_USEC: Final = Usec(60 * USEC_PER_SEC)
"""How long the agent may take to return, as after an upgrade. The health is critical long before."""
_LOCKSPACES: Final = "/sys/kernel/dlm/"
_OF_LVM: Final = f"{_LOCKSPACES}lvm_"
"""These are idle unless an LVM command runs, so their freeze may harm nobody."""


@dataclass(slots=True)
class _Absence:
    since: int
    """``NodeRow.since`` of the unattended node."""
    members: dict[str, set[tuple[NodeName, str]]]
    """Each of its lockspaces, with the members from before that entry. No later join can finish."""
    due_at: dict[str, Usec] = field(default_factory=dict)
    """When the wait ends for each lockspace that has lost one of those."""
    is_reported: bool = False


class FrozenLockspaces:
    """Follows the lockspaces that have an unattended member."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._absences: dict[NodeName, _Absence] = {}
        self._applied = 0

    def reconcile(self) -> None:
        """Compare the members with those that each unattended node knows."""
        view, state = self._view, self._view.state
        if self._applied != state.applied:
            self._applied = state.applied
            rows = (state.nodes[name] for name in state.applications.locks.enforced)
            self._absences = {
                one.name: self._follow(one) for one in rows if one.state is NodeState.UNATTENDED
            }
        moments = [at for absence in self._absences.values() for at in absence.due_at.values()]
        view.timers.set(self, first_after(view.now, moments) if moments else None)

    def _follow(self, row: NodeRow) -> _Absence:
        absence = self._absences.get(row.name)
        if absence is None or absence.since != row.since:
            held = [one.request for one in self._view.state.applications.locks.claims_of(row.name).values()]
            bound = (one for one in held if one.path.startswith(_LOCKSPACES))
            locks = sorted({one.name for one in bound if not one.path.startswith(_OF_LVM)})
            absence = _Absence(row.since, {lock: self._members(lock, row.since) for lock in locks})
        for lock, members in absence.members.items():
            if members - self._members(lock, row.since):
                absence.due_at.setdefault(lock, Usec(self._view.now + FROZEN_USEC))
        return absence

    def _members(self, lock: str, index: int) -> set[tuple[NodeName, str]]:
        """Return the holders from before an entry. Two claims with the same value are a single member."""
        claims = self._view.state.applications.locks.queues.get(lock, {}).values()
        return {
            (one.node, one.request.value) for one in claims if one.request.path and 0 < one.token < index
        }

    def is_blocker(self, name: NodeName) -> bool:
        """Whether a node has kept a GFS2 frozen for too long, and fencing would end that. Report it."""
        view, absence = self._view, self._absences.get(name)
        if absence is None:
            return False
        due = (lock for lock, at in absence.due_at.items() if at <= view.now)
        lock = next((lock for lock in due if self._would_thaw(lock, absence.since)), "")
        if lock and not absence.is_reported:
            absence.is_reported = True
            text = f"Fencing '{name}': without its agent, the other members of '{lock}' cannot continue."
            view.outbox.report(MessageId.NODE_LOST, PRIORITY_WARNING, text)
        return bool(lock)

    def _would_thaw(self, lock: str, index: int) -> bool:
        """Whether an online member waits, and only for unattended nodes that can all be fenced."""
        state = self._view.state
        names = {name for name, _ in self._members(lock, state.applied + 1)}
        holders = [state.nodes[name] for name in sorted(names)]
        absent = (row for row in holders if row.state not in (NodeState.ONLINE, NodeState.LEAVING))
        can_fence = all(row.state is NodeState.UNATTENDED and fencers_of(state, row.name) for row in absent)
        waiting = (state.nodes[name].state is NodeState.ONLINE for name, _ in self._members(lock, index))
        return can_fence and any(waiting)
