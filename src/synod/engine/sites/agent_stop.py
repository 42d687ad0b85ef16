# SPDX-License-Identifier: LGPL-2.1-or-later
"""``systemctl stop synod`` on a node that runs units of an expiring ticket (docs/safety.md, 3.15).

Nothing will renew their ticket leases, and no entry in this cluster's log makes another site wait. So these
units stop before the agent commits ``unattended``. Their grants are released after that entry. Meanwhile
the node declines the tickets (ticket_leases.py), which tells departing voters that it needs renewals.

Floating units move to another node first, if there is one, because the others could not tell whether they
still run (docs/safety.md, 11.3).
"""

from collections.abc import Callable
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import Usec
from synod.engine.cluster.departing import EXTENSION_USEC, LEAVE_USEC
from synod.engine.cluster.departure import Departure
from synod.engine.cluster.leave import CHECK_USEC
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Extend, Reply
from synod.model.commands import NodeState, Release, StopReason


class AgentStop:
    """Delays the stop of the agent. Owns the view's ``is_agent_ending``, which deadman.py obeys."""

    def __init__(
        self, view: NodeView, proposals: Proposals, departure: Departure, is_handing_over: Callable[[], bool]
    ) -> None:
        self._is_handing_over = is_handing_over
        self._view = view
        self._proposals = proposals
        self._departure = departure
        self._clients: Final[dict[int, Usec]] = {}
        self._stopped: list[UnitName] = []

    def handle(self, client: int, *, is_final: bool) -> None:
        """Reply when the agent may exit. ``is_final`` is False for a restart, which stops no unit."""
        view = self._view
        has_expiry = view.ticket_deadlines or any(one.expiry_usec for one in view.state.tickets.values())
        if not (is_final and (has_expiry or view.claimed)) or view.is_shutting_down:
            self._departure.stop_agent(client)
            return
        view.set_agent_ending()
        self._stopped += view.ticket_deadlines
        self._clients[client] = Usec(view.now + LEAVE_USEC)
        view.timers.set(self, view.now, self._extend)

    def _extend(self) -> None:
        """Extend the timeout of synod.service, or give up."""
        view = self._view
        for client, until in list(self._clients.items()):
            if until > view.now:
                view.outbox.put(Extend(client=client, span=EXTENSION_USEC))
                continue
            del self._clients[client]
            if not view.ticket_deadlines:
                self._departure.stop_agent(client)
                continue
            text = f"{', '.join(view.ticket_deadlines)} did not stop: the watchdog will reset this node"
            view.outbox.put(Reply(client=client, status=ExitStatus.FAILURE, text=text))
        if self._clients:
            view.timers.set(self, Usec(view.now + CHECK_USEC), self._extend)

    def reconcile(self) -> None:
        """Continue when the units are down. Call this before the departure is reconciled."""
        view = self._view
        if not view.is_agent_ending or view.ticket_deadlines or self._is_handing_over():
            return
        view.timers.set(self, None)
        while self._clients:
            self._departure.stop_agent(self._clients.popitem()[0])
        node = view.state.nodes.get(view.me)
        if not view.is_registered or node is None or node.state is not NodeState.UNATTENDED:
            return
        while self._stopped:
            row = view.row(self._stopped.pop())
            grant, is_down = row.grant_on(view.me), view.observed(row.unit).is_still
            if grant is not None and is_down and not (row.is_left_alone or view.may_be_starting(row.unit)):
                release = Release(
                    unit=row.unit,
                    node=view.me,
                    epoch=grant.epoch,
                    ending=StopReason.STOPPED,
                    reason="the agent was stopped",
                    was_up=row.has_been_up,
                )
                self._proposals.put(release, lambda _: None)
