# SPDX-License-Identifier: LGPL-2.1-or-later
"""The leader's side of ticket leases: tells the users of a ticket how much of its tenure remains.

A reply needs no confirmation of the leadership. It states a promise of the ticket registry, which also holds
if a deposed leader repeats it.
"""

from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import TicketLeaseReply, TicketLeaseRequest
from synod.engine.sites.ticket_timing import site_hardware_wait, takeover_usec
from synod.model.commands import NodeState, UseTicket
from synod.model.rows import LEASE_USEC
from synod.model.tickets import Ticket, rows_of

DEPOSED_USEC: Final = LEASE_USEC
"""For how long an earlier leader may still have learned of renewals: several election timeouts."""

_Use = tuple[str, NodeName]


class Tenures:
    """Grants ticket leases, and removes absent nodes from a ticket's users once their units are down."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._confirmed: dict[str, tuple[int, Usec]] = {}
        self._silent_since: dict[_Use, Usec] = {}
        """For each user that is not online: a time since which this leader has not answered it."""

    def confirm(self, ticket: str, tenure: int, until: Usec) -> None:
        """Record that this site's tenure does not expire before ``until``, on this node's clock."""
        known, end = self._confirmed.get(ticket, (tenure, until))
        self._confirmed[ticket] = (tenure, max(until, end) if known == tenure else until)

    def answer(self, node: NodeName, request: TicketLeaseRequest) -> TicketLeaseReply | None:
        """Return the reply to a node's request; None if it gets no lease."""
        view, name = self._view, request.ticket
        tenure, until = self._confirmed.get(name, (0, view.now))
        is_user = node in view.state.tickets.get(name, Ticket()).users
        is_removing = self._proposals.is_pending((self, name, node))
        if not (view.is_leading and is_user) or is_removing or until <= view.now:
            return None
        self._silent_since.pop((name, node), None)
        return TicketLeaseReply(request=request, tenure=tenure, remaining_usec=until - view.now)

    def reconcile(self) -> None:
        """Propose to remove each absent user whose units are proved to be down."""
        view, before = self._view, self._silent_since
        self._silent_since = {}
        view.timers.set(self, None)
        if not view.is_leading:
            self._proposals.withdraw_keyed(self)  # another leader may renew the lease
            return
        for use in [(name, node) for name, ticket in view.state.tickets.items() for node in ticket.users]:
            row = view.state.nodes.get(use[1])
            if self._proposals.is_pending((self, *use)) or (
                row is not None and row.state is NodeState.ONLINE
            ):
                continue
            self._silent_since[use] = before.get(use, view.now)
            proved_at = self._proved_at(use)
            if proved_at is not None and proved_at > view.now:
                view.timers.at_latest(self, proved_at)
            elif proved_at is not None:
                command = UseTicket(ticket=use[0], node=use[1], is_used=False, since=row.since if row else 0)
                self._proposals.ensure((self, *use), command)

    def _proved_at(self, use: _Use) -> Usec | None:
        """Return when an absent user runs no unit of the ticket; None if time proves nothing."""
        (name, node), state = use, self._view.state
        row, expiry = state.nodes.get(node), state.tickets[name].expiry_usec
        if row is not None and row.state is NodeState.FENCED:
            has_per_node_units = any(unit.is_per_node for unit in rows_of(name, state.rows))
            if row.is_proved_off or not has_per_node_units:
                return self._view.now
        if not expiry:
            return self._view.now if row is None else None
        wait = DEPOSED_USEC + takeover_usec(expiry, site_hardware_wait(state))
        return Usec(self._silent_since[use] + wait)
