# SPDX-License-Identifier: LGPL-2.1-or-later
"""Orderly departures: the machine shuts down, the agent stops, or the node leaves the cluster permanently.

A node that just disappears is declared lost and is fenced. So each departure first commits the node's new
state to the log, and only then lets units stop or the watchdog be disarmed (docs/safety.md, 4.1 and 4.2).
Every wait has a timeout, so that a machine can shut down without a quorum. shutdown.py, agent_stop.py and
leave.py have a departure each, and departing.py has what they share.

Departures can overlap: a machine may shut down during a leave. A shutdown cannot be undone and an agent
stop is a single wait, so only the leave needs a state machine.
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.cluster.agent_stop import AgentExit
from synod.engine.cluster.departing import DepartingNode
from synod.engine.cluster.leave import Leave
from synod.engine.cluster.shutdown import Shutdown
from synod.engine.context.proposals import Proposals
from synod.engine.context.stops import Stops
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply

LOCK_GRACE_USEC: Final = Usec(7 * USEC_PER_SEC)
"""The time that a departure gives the holders of locks. With QUORUM_USEC, less than synod-wait's 10 s."""


class Departure:
    """Owns the three departures, and the view's ``is_quorum_ending``."""

    def __init__(
        self,
        view: NodeView,
        stops: Stops,
        proposals: Proposals,
        *,
        hand_over: Callable[[], None],
        voters: Callable[[], tuple[NodeName, ...]],
        is_quorate: Callable[[], bool],
        is_needed: Callable[[], bool],
        is_committing: Callable[[], bool],
        may_run_any: Callable[[], bool],
        may_watchdog_fire: Callable[[], bool],
        stop_problem: Callable[[UnitName], str],
        is_freeing_mount: Callable[[], bool],
    ) -> None:
        """DepartingNode, Shutdown and Leave describe the callbacks."""
        self._view = view
        self._node = node = DepartingNode(
            view=view,
            hand_over=hand_over,
            voters=voters,
            is_quorate=is_quorate,
            is_needed=is_needed,
            is_committing=is_committing,
            may_run_any=may_run_any,
            may_watchdog_fire=may_watchdog_fire,
        )
        self.shutdown: Final = Shutdown(node, proposals, is_freeing_mount)
        self.agent_exit: Final = AgentExit(node, proposals)
        self.leaving: Final = Leave(node, stops, proposals, stop_problem)

    @property
    def ends_locks(self) -> bool:
        """Whether the locks must end now: this node leaves, or a shutdown has come to stop the agent."""
        return self._view.is_leaving or self.shutdown.is_ending

    def reconcile(self) -> None:
        """Advance a shutdown and a leave. ``agent_exit`` is reconciled later, after the watchdog."""
        self._view.set_quorum_ending(is_ending=self._node.is_quorum_ending())
        self.shutdown.reconcile()
        self.leaving.reconcile()

    def stop_agent(self, client: int) -> None:
        """Reply when the agent may exit. Outside a shutdown, first commit ``unattended``."""
        view = self._view
        self._node.begin_stay()
        if not view.has_log or (view.is_shutting_down and not view.is_current):
            view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS, text=""))
        elif view.is_shutting_down:
            self.shutdown.end(client, LOCK_GRACE_USEC if view.enforced_locks else 0)
        else:
            self.agent_exit.handle(client)
