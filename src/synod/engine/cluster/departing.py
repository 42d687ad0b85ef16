# SPDX-License-Identifier: LGPL-2.1-or-later
"""What all departures share: their entry in the log, their clients, and the peers that need this vote.

If departures end the quorum, the remaining nodes withdraw their watchdogs, and the departing voter waits for
those entries (docs/safety.md, 4.8).
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Extend, Reply
from synod.log.protocol.quorum import majority
from synod.model.commands import NodeState, RequestedRole, SetNode
from synod.model.rows import NodeRow
from synod.model.tickets import is_ending_use

QUORUM_USEC: Final = Usec(2 * USEC_PER_SEC)
"""Timeout of each of the two waits of a shutdown."""
EXTENSION_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The time for which synod.service may go on stopping, each time that a voter stays for another node."""
LEAVE_USEC: Final = Usec(300 * USEC_PER_SEC)
"""Timeout of ``synodctl leave``, which has to wait for this node's units to stop."""
FOR_EVER: Final = Usec(365 * 86400 * USEC_PER_SEC)


class Clients:
    """Clients that wait for a reply."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self.until: Final[dict[int, Usec]] = {}
        """The time at which the wait of each client ends."""

    @property
    def first_end(self) -> Usec | None:
        """When the first wait ends; None if no client waits."""
        return min(self.until.values()) if self.until else None

    def wait(self, client: int, usec: int) -> None:
        """Let a client wait for at most ``usec`` microseconds from now."""
        self.until[client] = Usec(self._view.now + usec)

    def extend(self) -> None:
        """Let all clients wait for another QUORUM_USEC, and keep PID 1 from ending their jobs."""
        for client in self.until:
            self.wait(client, QUORUM_USEC)
            self._view.outbox.put(Extend(client=client, span=EXTENSION_USEC))

    def reply(self, status: ExitStatus = ExitStatus.SUCCESS, text: str = "") -> None:
        """Reply to all clients."""
        for client in self.until:
            self._view.outbox.put(Reply(client=client, status=status, text=text))
        self.until.clear()

    def reply_overdue(self, status: ExitStatus, text: str) -> None:
        """Reply to the clients whose wait has ended."""
        for client in [client for client, until in self.until.items() if until <= self._view.now]:
            del self.until[client]
            self._view.outbox.put(Reply(client=client, status=status, text=text))


@dataclass(kw_only=True)
class DepartingNode:
    """This node as a departure sees it, with the callbacks into other components."""

    view: NodeView
    hand_over: Callable[[], None]
    """Transfers the leadership, if this node has it."""
    voters: Callable[[], tuple[NodeName, ...]]
    is_quorate: Callable[[], bool]
    is_needed: Callable[[], bool]
    """Whether this node is one of two voters, and the other voter has no majority without it."""
    is_committing: Callable[[], bool]
    """Whether the log has entries that are not committed yet."""
    may_run_any: Callable[[], bool]
    """Whether an exclusive unit may be running here."""
    may_watchdog_fire: Callable[[], bool]
    stay_until: int = 0
    """The time after which a stopping agent stays for no peer and no unit."""

    def begin_stay(self) -> None:
        """Record that the agent was asked to stop."""
        self.stay_until = self.view.now + LEAVE_USEC

    def entry(self, state: NodeState) -> SetNode:
        """Return the entry with this node's new state. It withdraws the watchdog, except for a shutdown.

        A node that stays must arm the watchdog before announcing it again.
        """
        view = self.view
        is_shutdown = view.is_shutting_down and state is NodeState.LEAVING
        return SetNode(
            node=view.me,
            state=state,
            boot=view.boot,
            has_watchdog=None if is_shutdown else False,
            origin=view.origin,
            is_shutdown=is_shutdown,
        )

    @property
    def has_claims(self) -> bool:
        """Whether the log lists this node as the user of a ticket, or with a claim to a lock."""
        state, me = self.view.state, self.view.me
        is_user = any(me in ticket.users for ticket in state.tickets.values())
        return is_user or bool(state.applications.locks.claims_of(me))

    def is_voter(self) -> bool:
        """Whether this node votes."""
        return self.view.me in self.voters()

    def is_quorum_ending(self) -> bool:
        """Whether a voter has announced its departure, and the online voters are no majority.

        The members of etcd may run on the nodes. So with etcd, a shutdown counts each node as a voter.
        """
        nodes, voters = self.view.state.nodes, self.voters()
        if not voters and self.view.is_shutting_down:
            rows = (row for row in nodes.values() if row.state is not NodeState.LEFT)
            voters = tuple(row.name for row in rows if row.role is not RequestedRole.SATELLITE)
        states = [nodes[name].state for name in voters if name in nodes]
        is_planned = NodeState.LEAVING in states or NodeState.UNATTENDED in states
        return is_planned and states.count(NodeState.ONLINE) < majority(len(voters))

    def peers_that_need_me(self) -> list[NodeRow]:
        """List the nodes in contact if this node votes and the quorum is ending."""
        view = self.view
        if not (view.is_quorum_ending and self.is_voter()):
            return []
        return [row for name, row in view.state.nodes.items() if view.is_in_contact(name)]

    def is_awaited(self) -> bool:
        """Whether this node's vote is needed to make it a learner, or to withdraw a peer's watchdog.

        A peer with exclusive units counts even without contact: the departure of its parent has just that
        effect. If it has failed instead, the wait ends when the leader declares it lost.
        """
        view, peers = self.view, list[NodeRow]()
        if view.is_quorum_ending and self.is_voter() and self.is_quorate():
            others = (row for name, row in view.state.nodes.items() if name != view.me)
            peers = [row for row in others if view.is_in_contact(row.name) or row.name in view.grant_holders]
        states = [row.state for row in peers if row.has_watchdog]
        return self.is_needed() or NodeState.ONLINE in states or NodeState.LEAVING in states

    def must_renew(self) -> bool:
        """Whether a peer needs this vote to renew a ticket while its units stop (docs/safety.md, 3.15)."""
        state = self.view.state
        peers = self.peers_that_need_me() if state.tickets and self.view.now < self.stay_until else []
        return any(is_ending_use(row, state.tickets, state.rows) for row in peers)
