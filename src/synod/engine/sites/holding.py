# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a site's leader does about tickets by itself: it renews, releases and acquires them.

The holder counts an expiry from the time at which it proposed a renewal. Every other site counts from the
time at which it received that renewal, which is later (docs/safety.md, 10.2 and 10.3). The commit of the
renewal would not do, because it may have to wait for an election.

The holder need not meet a ticket's conditions, because its attributes change when its replica becomes the
primary.
"""

from functools import partial
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, sooner
from synod.engine.context.view import NodeView
from synod.engine.sites.links import Eligibility, Links, SiteReport
from synod.engine.sites.member import Member
from synod.engine.sites.tenures import Tenures
from synod.engine.sites.ticket_timing import site_hardware_wait, takeover_usec
from synod.model.commands import NodeState
from synod.model.sites import operations as ops
from synod.model.sites.registry import Registry, SharedTicket, Stage
from synod.model.sites.rules import apply_operation
from synod.model.state import ClusterState
from synod.model.tickets import Ticket, blockers, in_local_use, is_unused

RENEWALS: Final = 10
"""The number of renewals within an expiry, so that most of the expiry is left when an outage begins."""
TURN_USEC: Final = 2 * USEC_PER_SEC
"""How long a site leaves an expired ticket to each site that comes before it: several commits."""


def site_report(state: ClusterState, registry: Registry) -> SiteReport:
    """Return what this site tells the others in its heartbeats."""
    tickets = tuple(
        Eligibility(ticket=one.name, obstacle=_obstacle(state, one), absent_node=_absent_node(state, one))
        for one in registry.tickets
    )
    local = tuple(in_local_use(state.tickets, state.rows))
    forced = bool(state.sites.forced)
    return SiteReport(revision=registry.revision, tickets=tickets, local_tickets=local, has_forced=forced)


def _absent_node(state: ClusterState, ticket: SharedTicket) -> str:
    absent = [name for name, row in state.nodes.items() if row.state is not NodeState.ONLINE]
    awaited = blockers(ticket.name, state.tickets, state.rows) if absent else []
    return next((name for name in awaited if name in absent), "")


def _obstacle(state: ClusterState, ticket: SharedTicket) -> str:
    known = state.tickets.get(ticket.name, Ticket())
    if known.is_standby:
        return f"it has the ticket on standby; run there: synodctl ticket activate {ticket.name}"
    if state.is_paused:
        return "its cluster is paused; run there: synodctl resume"
    conditions = ticket.settings.conditions
    nodes = [row for row in state.nodes.values() if row.is_in_service and row.name not in known.declined_by]
    if not nodes:
        return "each of its nodes is offline, is drained or lacks synod-watchdog.service"
    if any(all(one.holds(row.attribute(one.attribute)) for one in conditions) for row in nodes):
        return ""
    return f"none of its available nodes has {' '.join(map(str, conditions))}"


class Holding:
    """Proposes the operations that follow from the registry, the cluster's state and the time."""

    def __init__(self, view: NodeView, member: Member, links: Links, tenures: Tenures) -> None:
        self._view = view
        self._member = member
        self._links = links
        self._tenures = tenures
        self._name = view.state.sites.name
        self._proposed_at: Usec | None = None
        self._renewed_at: Usec | None = None
        """When this owner proposed the latest of its renewals that were applied."""
        self._pending: dict[str, None] = {}
        """The tickets for which an operation is proposed."""
        self.deadline: Usec | None = None

    def reconcile(self) -> None:
        """Confirm this site's tenures to the cluster, and propose what is due."""
        registry, table, since = self._member.registry, self._view.state.sites, self._member.quorate_since
        self.deadline = None
        for ticket in registry.tickets:
            tenure = ticket.tenure
            if tenure.holder == self._name and tenure.expiry_usec and self._renewed_at is not None:
                until = Usec(self._renewed_at + tenure.expiry_usec)
                self._tenures.confirm(ticket.name, tenure.number, until)
            if since is None:
                continue
            operation = None if ticket.name in self._pending else self._next(ticket, since)
            if operation is not None and not apply_operation(registry, operation, table.member, 0)[1]:
                self._pending[ticket.name] = None
                self._member.propose(operation, partial(self._settled, ticket.name))
            # A site that is about to get the ticket renews too, so that its units can start at once.
            is_involved = self._name in (tenure.holder, tenure.target) or ticket.name in self._pending
            if tenure.expiry_usec and is_involved:
                self._renew(tenure.expiry_usec // RENEWALS)

    def _settled(self, ticket: str, _: str | None) -> None:
        del self._pending[ticket]

    def _renew(self, interval: int) -> None:
        view = self._view
        if self._proposed_at is None or self._proposed_at + interval <= view.now:
            self._proposed_at = view.now
            renewal = ops.Renew(hardware_wait_usec=site_hardware_wait(view.state))
            self._member.propose(renewal, partial(self._renewed, view.now))
        self.deadline = sooner(self.deadline, Usec(self._proposed_at + interval))

    def _renewed(self, proposed_at: Usec, refusal: str | None) -> None:
        if refusal == "":
            self._renewed_at = max(proposed_at, self._renewed_at or proposed_at)

    def _next(self, ticket: SharedTicket, quorate_since: Usec) -> ops.Operation | None:
        tenure, forced = ticket.tenure, self._view.state.sites.forced.get(ticket.name)
        if forced is not None:
            return ops.ForceTenure(ticket=ticket.name, tenure=forced)
        if tenure.holder == self._name:
            return self._release(ticket) if tenure.stage is Stage.RELEASING else None
        due = self._expires_at(ticket, quorate_since)
        if due is None or self._view.now < due:
            self.deadline = sooner(self.deadline, due)
            return None
        return ops.ExpireTicket(ticket=ticket.name, renewal=ticket.renewal, is_revoked=tenure.is_revoked)

    def _release(self, ticket: SharedTicket) -> ops.ReleaseTicket | None:
        """Return the release, once the cluster's log proves that no unit runs or can start (10.4)."""
        state, name, target = self._view.state, ticket.name, ticket.tenure.target
        if state.sites.tenure(name) != ticket.tenure or not is_unused(name, state.tickets, state.rows):
            return None
        if target and self._links.report(target) is None and self._links.is_new:
            return None
        ready = "" if self._links.obstacle(target, name) else target
        return ops.ReleaseTicket(ticket=name, tenure=ticket.tenure.number, ready=ready)

    def _expires_at(self, ticket: SharedTicket, quorate_since: Usec) -> Usec | None:
        """Return when this site ends the tenure of another site; None if it does not."""
        registry, tenure = self._member.registry, ticket.tenure
        holder = registry.site(tenure.holder)
        if holder is None or not tenure.expiry_usec:
            return None
        wait = takeover_usec(tenure.expiry_usec, holder.hardware_wait_usec)
        expired_at = Usec(self._member.renewed_at(ticket) + wait + ticket.settings.acquire_after_usec)
        if tenure.is_revoked:
            return expired_at
        # A reachable holder comes first: if it renews, no failover is needed.
        order = dict.fromkeys([holder.name, tenure.target, *registry.candidates(ticket)])
        ready = [name for name in order if not self._links.obstacle(name, ticket.name)]
        if self._name not in ready:
            return None
        return Usec(max(expired_at, quorate_since) + ready.index(self._name) * TURN_USEC)
