# SPDX-License-Identifier: LGPL-2.1-or-later
"""The requests of local clients about sites and shared tickets, on any node.

A request reaches the leader as an entry of the cluster's log, and the answer returns in the entry that also
has the changed registry. So a query after the reply shows the change.
"""

from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from synod.base.codec import TooLargeError
from synod.base.errors import NotConfiguredError, RefusedError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import (
    InitSites,
    JoinSites,
    LeaveSites,
    RegistryRequest,
    SiteRequest,
    TicketRequest,
)
from synod.engine.sites.decisions import UNKNOWN
from synod.log.protocol.two_node import PAIR
from synod.model.commands import Answer, AskRegistry, Change, SetSite, SetTicket, TicketVerb
from synod.model.sites import operations as ops
from synod.model.sites.encoding import encode_operation, encode_registry
from synod.model.sites.registry import Registry, SiteState, Stage
from synod.model.sites.rules import removal_problem, site_problem
from synod.model.sites.table import NO_SITE
from synod.model.tickets import Ticket, former_sites_hint, is_unused

ANSWER_USEC: Final = Usec(15 * USEC_PER_SEC)
"""The timeout of each part of a request: longer than a probe and a commit in the registry."""
RELEASE_USEC: Final = Usec(600 * USEC_PER_SEC)
"""How long a client waits for a release: several units in a row may use up their TimeoutStopSec=."""


@dataclass(frozen=True, slots=True)
class _Waiter:
    request: SiteRequest
    index: int
    """The index of the request's entry."""
    deadline: Usec
    answer: Answer | None


class SiteClients:
    """Proposes each request, and replies when its effect is in this node's state."""

    def __init__(self, view: NodeView, proposals: Proposals) -> None:
        self._view = view
        self._proposals = proposals
        self._waiters: dict[int, _Waiter] = {}

    def is_local(self, request: TicketRequest) -> bool:
        """Whether this cluster decides a request alone. Any other request goes to handle_ticket()."""
        name = request.ticket
        if self._is_unknown(name) or (request.verb is TicketVerb.GRANT and self._was_shared(name)):
            return False
        return not request.verb.changes_holder or self._view.state.sites.registry.ticket(name) is None

    def handle_ticket(self, client: int, request: TicketRequest) -> None:
        """Pass a grant or a revocation to the registry. The client gets exactly one Reply."""
        name = request.ticket
        if self._is_unknown(name):  # a typo would create a local ticket, and leave the shared one unchanged
            text = f"there is no ticket '{name}'; see: synodctl list-tickets"
            self._reply(client, ExitStatus.NO_SUCH_UNIT, text)
        elif request.verb is TicketVerb.GRANT:
            self.handle(client, RegistryRequest(operation=ops.GrantTicket(ticket=name)))
        else:
            self.handle(client, RegistryRequest(operation=ops.RevokeTicket(ticket=name)))

    def _is_unknown(self, ticket: str) -> bool:
        """Whether this cluster is a site, and neither has this ticket nor a unit that names it."""
        state = self._view.state
        if not state.sites.name or ticket in state.tickets:
            return False
        specs = [row.spec for row in state.rows.values() if row.spec is not None]
        return not any(ticket in spec.tickets + spec.absent_tickets for spec in specs)

    def _was_shared(self, ticket: str) -> bool:
        return self._view.state.tickets.get(ticket, Ticket()).was_shared

    def handle(self, client: int, request: SiteRequest) -> None:
        """Handle a request. The client gets exactly one Reply."""
        table = self._view.state.sites
        if isinstance(request, LeaveSites) and not request.is_forced and len(table.registry.sites) > 1:
            request = RegistryRequest(operation=ops.RemoveSite(site=table.name))
        try:
            command = self._command(request)
            settled = partial(self._committed, client, None if isinstance(command, SetTicket) else request)
            self._proposals.put(command, settled, timeout_usec=ANSWER_USEC)
        except TooLargeError:
            self._reply(client, ExitStatus.USAGE, "a value in the request is too large")
        except SynodError as error:
            self._reply(client, error.exit_status, str(error))

    def _command(self, request: SiteRequest) -> SetSite | AskRegistry | SetTicket:
        state, at_usec = self._view.state, self._proposals.boot_time_usec + self._view.now
        if isinstance(request, JoinSites):
            return SetSite(name=request.name, registry=request.registry, at_usec=at_usec)
        if isinstance(request, InitSites):
            if problem := site_problem(request.site):
                raise UsageError(problem)
            registry = Registry(
                id=f"{state.cluster_id}/{state.applied}",
                last_tenure=state.sites.last_tenure,
                sites=(replace(request.site, state=SiteState.VOTING, joined=0),),
            )
            return SetSite(name=request.site.name, registry=encode_registry(registry), at_usec=at_usec)
        grant = request.operation if isinstance(request, RegistryRequest) else None
        if isinstance(grant, ops.GrantTicket) and not grant.site and self._was_shared(grant.ticket):
            if not grant.is_forced:
                raise RefusedError(f"the ticket '{grant.ticket}' {former_sites_hint(grant.ticket)}")
            return SetTicket(ticket=grant.ticket, verb=TicketVerb.GRANT, at_usec=at_usec)
        if not state.sites.name:
            raise NotConfiguredError(NO_SITE)
        if isinstance(request, RegistryRequest):
            return AskRegistry(operation=encode_operation(request.operation))
        if not request.is_forced and (problem := removal_problem(state.sites.registry, state.sites.name)):
            raise RefusedError(problem)
        return SetSite(name="", at_usec=at_usec)

    def _committed(self, client: int, request: SiteRequest | None, change: Change | None) -> None:
        """Reply, or wait for the effect of ``request``. It is None if the entry is the whole effect."""
        view = self._view
        if change is None:
            self._reply(client, ExitStatus.OUTCOME_UNKNOWN, UNKNOWN)
        elif change.refusal:
            self._reply(client, ExitStatus.REFUSED, change.refusal)
        elif request is None:
            self._reply(client, ExitStatus.SUCCESS, "")
        else:
            self._waiters[client] = _Waiter(request, view.state.applied, Usec(view.now + ANSWER_USEC), None)

    def answered(self, answers: tuple[Answer, ...]) -> None:
        """Record the leader's answers to this node's requests."""
        for client, waiter in self._waiters.items():
            answer = next((one for one in answers if one.request == waiter.index), None)
            if answer is not None and isinstance(waiter.request, RegistryRequest):
                is_release = isinstance(waiter.request.operation, ops.TenureOperation)
                deadline = Usec(self._view.now + (RELEASE_USEC if is_release else ANSWER_USEC))
                self._waiters[client] = replace(waiter, answer=answer, deadline=deadline)

    def reconcile(self) -> None:
        """Reply to the clients whose requests have ended or timed out."""
        for client, waiter in list(self._waiters.items()):
            result = self._result(waiter)
            if result is not None or waiter.deadline <= self._view.now:
                del self._waiters[client]
                status, text = result or (ExitStatus.OUTCOME_UNKNOWN, UNKNOWN)
                self._reply(client, status, text)
        self._view.timers.set(
            self, min([waiter.deadline for waiter in self._waiters.values()], default=None)
        )

    def _result(self, waiter: _Waiter) -> tuple[ExitStatus, str] | None:
        table, request, answer = self._view.state.sites, waiter.request, waiter.answer
        if not isinstance(request, RegistryRequest):
            site = table.registry.site(table.name)
            is_voting = site is not None and site.state is SiteState.VOTING
            return (ExitStatus.SUCCESS, "") if is_voting or isinstance(request, LeaveSites) else None
        if answer is None:
            return None
        operation = request.operation
        if answer.status is not ExitStatus.SUCCESS or not request.is_waiting:
            return answer.status, answer.text
        if isinstance(operation, ops.TenureOperation):
            return self._tenure_result(operation.ticket, answer.site)
        if isinstance(operation, ops.RemoveSite) and table.registry.site(operation.site) is not None:
            return None
        return ExitStatus.SUCCESS, _notice(table.registry, operation)

    def _tenure_result(self, ticket: str, site: str) -> tuple[ExitStatus, str] | None:
        state, table = self._view.state, self._view.state.sites
        tenure = table.tenure(ticket)
        if tenure.stage is Stage.RELEASING:
            # After a forced revocation, the registry may be unable to record the release.
            is_down = ticket in table.forced and is_unused(ticket, state.tickets, state.rows)
            return (ExitStatus.SUCCESS, "") if is_down and not site else None
        if tenure.holder == site:
            return ExitStatus.SUCCESS, ""
        outcome = f"went to the site '{tenure.holder}'" if tenure.holder else "was revoked"
        return ExitStatus.FAILURE, f"the ticket '{ticket}' {outcome} instead; see: synodctl list-sites"

    def _reply(self, client: int, status: ExitStatus, text: str) -> None:
        self._view.outbox.put(Reply(client=client, status=status, text=text))


def _notice(registry: Registry, operation: ops.Requested) -> str:
    """Return what the administrator may not expect after a successful operation, or ""."""
    if isinstance(operation, ops.ChangeTicket) and (ticket := registry.ticket(operation.ticket)) is not None:
        expiry = Usec(ticket.tenure.expiry_usec)
        if ticket.tenure.holder and expiry not in (0, ticket.settings.expiry_usec):
            return f"The expiry stays {format_span(expiry)} until the ticket is moved or granted again."
    is_at_risk = len(registry.sites) == PAIR and not all(one.settings.is_manual for one in registry.tickets)
    if is_at_risk and isinstance(operation, ops.CreateTicket | ops.RemoveSite):
        return "With two sites, tickets expire when either is lost. Add an arbitrator or use manual tickets."
    return ""
