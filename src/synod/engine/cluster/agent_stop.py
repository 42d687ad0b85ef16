# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop of the agent outside a shutdown (docs/safety.md, 4.1).

The node commits ``unattended`` and waits until the watchdog is disarmed. The units keep running. Without
that commit the watchdog stays armed, and the exclusive units stop when the lease expires.
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, sooner
from synod.engine.cluster.departing import Clients, DepartingNode
from synod.engine.context.proposals import Proposals
from synod.model.commands import NodeState

AGENT_STOP_USEC: Final = Usec(15 * USEC_PER_SEC)
"""Timeout of an agent stop; shorter than TimeoutStopSec= of synod.service."""
LINGER_USEC: Final = Usec(300 * USEC_PER_MSEC)
"""How long a leader whose stop ends the quorum stays after the commit; longer than a heartbeat interval.

The end of a stream may discard the message that tells the peer of the commit. That peer has no quorum to
find it out later, and one of two machines would fence this node.
"""


class AgentExit:
    """The clients that wait until the agent may exit."""

    def __init__(self, node: DepartingNode, proposals: Proposals) -> None:
        self._view = node.view
        self._node = node
        self._proposals = proposals
        self._clients: Final = Clients(node.view)
        self._is_stop_proposed = False
        """Whether ``unattended`` was proposed for the waiting clients."""
        self._linger_until: Usec | None = None

    def handle(self, client: int) -> None:
        """Reply when the agent may exit, or after AGENT_STOP_USEC."""
        self._clients.wait(client, AGENT_STOP_USEC)
        self._is_stop_proposed, self._linger_until = False, None

    def reconcile(self) -> None:
        """Propose ``unattended`` for the clients, and reply once the agent may exit."""
        view = self._view
        if not self._clients.until:
            return
        # Wait for the registration, which would otherwise list this node as online again.
        if view.is_current and not self._is_stop_proposed:
            self._is_stop_proposed = True
            self._node.hand_over()
            command = self._node.entry(NodeState.UNATTENDED)
            self._proposals.put(command, lambda _: None, timeout_usec=AGENT_STOP_USEC)
        if self._may_exit():
            self._clients.reply()
        due = self._clients.first_end
        is_lingering = due is not None and (self._linger_until or 0) > view.now
        view.timers.set(self, sooner(due, self._linger_until) if is_lingering else due, self._time_out)

    def _time_out(self) -> None:
        """Reply to the clients whose wait has ended, unless a peer still needs this node's vote."""
        if self._node.must_renew() and self._node.is_quorate():
            self._clients.extend()
        text = "the agent's stop was not committed and units still run: the watchdog will reset this node"
        self._clients.reply_overdue(ExitStatus.SUCCESS, text if self._node.may_watchdog_fire() else "")

    def _may_exit(self) -> bool:
        view = self._view
        if self._node.may_watchdog_fire():
            return False
        if not self._is_stop_proposed and view.are_units_read and not self._node.may_run_any():
            return True  # it is not registered, and there is nothing to protect
        row = view.state.nodes.get(view.me)
        if view.is_registered and (row is None or row.state is NodeState.UNATTENDED):
            is_releasing = view.is_agent_ending and not self._proposals.is_idle
            is_releasing = is_releasing and (self._node.is_quorate() or not view.is_quorum_ending)
            self._linger_until = self._linger_until or Usec(view.now + LINGER_USEC)
            is_lingering = (
                view.now < self._linger_until and view.is_leading and self._node.peers_that_need_me()
            )
            return not (self._node.is_awaited() or self._node.must_renew() or is_releasing or is_lingering)
        # With an expiring lease, a disarmed watchdog means that all exclusive units have stopped.
        if view.must_stop_exclusive or (view.is_alone and view.keeps_grants):
            return True
        return view.is_quorum_ending and not self._node.is_quorate()
