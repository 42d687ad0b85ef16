# SPDX-License-Identifier: LGPL-2.1-or-later
"""This node's use of shared tickets, and its ticket leases (docs/safety.md, 3.13 and 3.14).

A *ticket lease* is the time for which this node is sure that no other site gets a ticket. The leader states
how much of the tenure remains, and the node counts that from the sending of its request. So a delay in the
network or in a parent can only shorten the lease.
"""

from collections.abc import Callable, Container
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.cluster.departing import FOR_EVER
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.messages import TicketLeaseReply, TicketLeaseRequest
from synod.engine.sites.tenures import Tenures
from synod.engine.sites.ticket_timing import kill_age, reset_age, stop_age
from synod.model.commands import DeclineTicket, UseTicket
from synod.model.saved_state import SavedDeadline

REQUESTS_PER_EXPIRY: Final = 40
"""Several for each renewal, so that a lease is not much older than the site's last renewal."""
URGENT_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""The interval between the first requests, for which a start may be waiting."""
GAIN_USEC_MIN: Final = Usec(100 * USEC_PER_MSEC)
"""A reply that extends a lease by less repeats a known renewal, and is not worth writing files for."""


class TicketLeases:
    """Keeps this node among the users of the tickets that it needs, and renews its leases of them."""

    def __init__(
        self, view: NodeView, proposals: Proposals, tenures: Tenures, leader: Callable[[], NodeName | None]
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._tenures = tenures
        self._leader = leader
        self._renewed: dict[str, tuple[int, int]] = {}
        """For each ticket: the tenure, and the time from which its expiry counts."""
        self._ask_at: dict[str, Usec] = {}
        self._asked: dict[str, int] = {}

    @property
    def deadline(self) -> Usec | None:
        """When the next request is sent."""
        return min(self._ask_at.values()) if self._ask_at else None

    @property
    def is_unable(self) -> bool:
        """Whether no watchdog would enforce a new ticket lease, or no agent would renew it."""
        return self._view.is_watchdog_running is False or self._view.is_agent_ending

    def is_user(self, name: str) -> bool:
        """Whether the log lists this node as a user of a ticket, and this agent is not about to end that."""
        is_listed = self._view.me in self._view.state.tickets[name].users
        return is_listed and not self._proposals.is_pending((self, name))

    def earliest(self, names: list[str]) -> SavedDeadline | None:
        """Return the earliest times of these tickets' leases; None unless all are below the stop age."""
        leases: list[tuple[int, int]] = []
        for name in names:
            ticket, known = self._view.state.tickets[name], self._renewed.get(name)
            if known is None or known[0] != ticket.tenure:
                return None
            leases.append((known[1], ticket.expiry_usec))
        stop_at, kill_at, reset_at = [
            Usec(min([base + age(expiry) for base, expiry in leases], default=0))
            for age in (stop_age, kill_age, reset_age)
        ]
        is_fresh = stop_at > self._view.now
        return SavedDeadline(stop_at=stop_at, kill_at=kill_at, reset_at=reset_at) if is_fresh else None

    def reconcile(self, needed: Container[str]) -> None:
        """Register as a user of the ``needed`` tickets only. Other tickets' units must be unable to run."""
        view, row = self._view, self._view.state.nodes.get(self._view.me)
        may_propose = view.is_registered and view.are_units_read and not view.state.successor
        for name, ticket in view.state.tickets.items():
            is_used = view.me in ticket.users
            if is_used and ticket.expiry_usec:
                self._ask_at.setdefault(name, view.now)
            else:
                self._ask_at.pop(name, None)
                self._asked.pop(name, None)
            is_due = name not in needed if is_used else name in needed and not ticket.missing_verbs
            if is_due and may_propose and row and row.boot == view.boot:
                command = UseTicket(ticket=name, node=view.me, is_used=not is_used, since=row.since)
                # No timeout: the end of a use must not be committed after a gate has opened again.
                self._proposals.ensure((self, name), command, timeout_usec=FOR_EVER)
            is_outdated = ticket.expiry_usec and self.is_unable != (view.me in ticket.declined_by)
            if is_outdated and may_propose and view.is_current:
                decline = DeclineTicket(ticket=name, node=view.me, is_declined=self.is_unable)
                self._proposals.ensure(self, decline)

    def tick(self) -> None:
        """Send the requests that are due."""
        view, leader = self._view, self._leader()
        for name in [name for name, at in self._ask_at.items() if at <= view.now]:
            self._asked[name] = self._asked.get(name, 0) + 1
            is_urgent = self._asked[name] < REQUESTS_PER_EXPIRY and self.earliest([name]) is None
            usual = max(view.state.tickets[name].expiry_usec // REQUESTS_PER_EXPIRY, URGENT_USEC)
            self._ask_at[name] = Usec(view.now + (URGENT_USEC if is_urgent else usual))
            if leader is not None:
                self._send(leader, TicketLeaseRequest(ticket=name, boot=view.boot, sent_at=view.now))

    def _send(self, peer: NodeName, message: TicketLeaseRequest | TicketLeaseReply) -> None:
        if peer == self._view.me:
            self.receive(peer, message)
        else:
            self._view.outbox.send(peer, message)

    def receive(self, peer: NodeName, message: TicketLeaseRequest | TicketLeaseReply) -> None:
        """Answer a request if this node leads, or renew a lease from the leader's reply."""
        if isinstance(message, TicketLeaseRequest):
            if (reply := self._tenures.answer(peer, message)) is not None:
                self._send(peer, reply)
            return
        view, request = self._view, message.request
        ticket = view.state.tickets.get(request.ticket)
        is_mine = peer == self._leader() and request.boot == view.boot
        if not is_mine or ticket is None or ticket.tenure != message.tenure:
            return
        base = min(request.sent_at + message.remaining_usec - ticket.expiry_usec, view.now)
        known = self._renewed.get(request.ticket)
        if known is None or known[0] != ticket.tenure or base >= known[1] + GAIN_USEC_MIN:
            self._renewed[request.ticket] = (ticket.tenure, base)
