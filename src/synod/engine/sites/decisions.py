# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides on the leader what becomes of an administrator's request.

The leader first probes the other sites. So a request that cannot succeed is refused with a definite outcome,
and a move stops no unit for a site that is down or does not meet the ticket's conditions.
"""

from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from synod.base.errors import NoSuchObjectError, NotQuorateError, RefusedError, SynodError
from synod.base.exits import ExitStatus
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.sites.links import SILENCE_USEC, Links
from synod.engine.sites.member import Member
from synod.model.commands import Answer
from synod.model.sites import operations as ops
from synod.model.sites.registry import SharedTicket, SiteState, Stage, Tenure, no_such_ticket
from synod.model.sites.rules import apply_operation

FORCED_STEP: Final = 1000
"""A forced tenure skips this many numbers, to get above the tenures of which this site has not heard."""
UNKNOWN: Final = (
    "the sites did not confirm the change in time, but it may still take effect; "
    "see: synodctl list-sites, synodctl list-tickets"
)


@dataclass(frozen=True, slots=True)
class _Request:
    index: int
    operation: ops.Requested
    probe: int
    deadline: Usec


class Decisions:
    """The requests that wait for the replies to a probe, and the results that are not saved yet."""

    def __init__(self, view: NodeView, member: Member, links: Links) -> None:
        self._view = view
        self._member = member
        self._links = links
        self._name = view.state.sites.name
        self._waiting: list[_Request] = []
        self._answers: list[Answer] = []
        self._forced: list[ops.ForceTenure] = []

    def begin(self, index: int, operation: ops.Requested) -> None:
        """Begin the request at this index of the cluster's log."""
        if isinstance(operation, ops.GrantTicket):
            operation = replace(operation, site=operation.site or self._name)
        deadline = Usec(self._view.now + SILENCE_USEC)
        self._waiting.append(_Request(index, operation, self._links.probe(), deadline))

    def take_results(self) -> tuple[list[Answer], list[ops.ForceTenure]]:
        """Return the new answers, and the forced tenures that must be saved in the same command."""
        results = self._answers, self._forced
        self._answers, self._forced = [], []
        return results

    def reconcile(self) -> None:
        """Decide each request for which the sites have replied, or have had the time to reply."""
        for request in list(self._waiting):
            if request.deadline <= self._view.now or self._has_replies(request):
                self._waiting.remove(request)
                try:
                    self._decide(request)
                except SynodError as error:
                    answer = Answer(request=request.index, status=error.exit_status, text=str(error))
                    self._answers.append(answer)

    def _has_replies(self, request: _Request) -> bool:
        """Whether a majority and the sites concerned have replied, and have the same registry."""
        registry, operation = self._member.registry, request.operation
        needed = [site.name for site in registry.sites if not site.is_arbitrator]
        if isinstance(operation, ops.GrantTicket | ops.MoveTicket) and operation.site:
            needed = [operation.site, self._view.state.sites.holder(operation.ticket)]
        elif isinstance(operation, ops.RevokeTicket):
            needed = [self._view.state.sites.holder(operation.ticket)]
        elif not isinstance(operation, ops.CreateTicket | ops.MoveTicket):
            needed = []
        for site in registry.sites:
            report = self._links.report(site.name, request.probe)
            if site.name in needed if report is None else report.revision != registry.revision:
                return False
        return self._is_quorate(request)

    def _is_silent(self, site: str, request: _Request) -> bool:
        return bool(site) and self._links.report(site, request.probe) is None

    def _is_quorate(self, request: _Request) -> bool:
        """Whether a majority has replied, also of the sites that are left after a removal."""
        voters = [site.name for site in self._member.registry.sites if site.state is SiteState.VOTING]
        removed = request.operation.site if isinstance(request.operation, ops.RemoveSite) else ""
        return self._member.quorate_since is not None and all(
            2 * sum(self._is_silent(name, request) for name in names) < len(names)
            for names in (voters, [name for name in voters if name != removed] or voters)
        )

    def _decide(self, request: _Request) -> None:
        registry, operation = self._member.registry, request.operation
        if isinstance(operation, ops.TenureOperation):
            ticket = registry.ticket(operation.ticket)
            if ticket is None:
                raise NoSuchObjectError(no_such_ticket(operation.ticket))
            is_normal = self._is_quorate(request) and not self._is_silent(ticket.tenure.holder, request)
            if isinstance(operation, ops.GrantTicket) and operation.site == self._name:
                is_normal = is_normal and not self._view.state.sites.wait_for_sites([ticket.name])
            if not isinstance(operation, ops.MoveTicket) and operation.is_forced and not is_normal:
                self._force(request, ticket, operation)
                return
            self._require_quorum(request, _force_hint(ticket) if ticket.settings.is_manual else "")
            operation = self._checked(request, ticket, operation)
        else:
            self._require_quorum(request, "")
        if refusal := apply_operation(registry, operation, self._view.state.sites.member, 0)[1]:
            raise RefusedError(refusal)
        if isinstance(operation, ops.CreateTicket) and registry.ticket(operation.ticket) is None:
            self._require_unused(request, operation.ticket)
        site = operation.site if isinstance(operation, ops.GrantTicket | ops.MoveTicket) else ""
        self._member.propose(operation, partial(self._settled, request.index, site))

    def _settled(self, index: int, site: str, refusal: str | None) -> None:
        status = ExitStatus.REFUSED if refusal else ExitStatus.SUCCESS
        if refusal is None:
            status, refusal = ExitStatus.OUTCOME_UNKNOWN, UNKNOWN
        self._answers.append(Answer(request=index, status=status, text=refusal, site=site))

    def _require_quorum(self, request: _Request, hint: str) -> None:
        if not self._is_quorate(request):
            silent = [one.name for one in self._member.registry.sites if self._is_silent(one.name, request)]
            cause = f"{', '.join(silent)} cannot be reached" if silent else "they are electing a leader"
            advice = hint or "see: synodctl list-sites"
            raise NotQuorateError(f"no majority of the sites: {cause}; nothing was changed; {advice}")

    def _require_unused(self, request: _Request, ticket: str) -> None:
        for site in self._member.registry.sites:
            report = self._links.report(site.name, request.probe)
            if report is None and not site.is_arbitrator:
                raise RefusedError(
                    f"the site '{site.name}' cannot be reached, and may have a local ticket '{ticket}'; "
                    "try again when it is back"
                )
            if report is not None and ticket in report.local_tickets:
                raise RefusedError(
                    f"the site '{site.name}' has a local ticket '{ticket}' in use; "
                    "revoke it there, and stop its units"
                )

    def _checked(
        self, request: _Request, ticket: SharedTicket, operation: ops.TenureOperation
    ) -> ops.TenureOperation:
        """Check the holder and the next holder, and return the operation with the latter's name."""
        holder, is_manual = ticket.tenure.holder, ticket.settings.is_manual
        if self._is_silent(holder, request) and (is_manual or not isinstance(operation, ops.RevokeTicket)):
            advice = _force_hint(ticket) if is_manual else "wait until the ticket has expired"
            raise RefusedError(
                f"the site '{holder}' holds the ticket '{ticket.name}' and cannot be reached; {advice}"
            )
        if isinstance(operation, ops.RevokeTicket):
            return operation
        others = [name for name in self._member.registry.candidates(ticket) if name != holder]
        if not operation.site and not others:
            raise RefusedError(f"no other site can hold '{ticket.name}'; see: synodctl list-sites")
        ready = [name for name in others if not self._links.obstacle(name, ticket.name, request.probe)]
        site = operation.site or (ready or others)[0]
        if site != holder:
            self._require_ready(request, site, ticket.name)
            if isinstance(operation, ops.MoveTicket) and ticket.tenure.stage is Stage.HELD:
                self._require_releasable(request, holder, ticket.name)
        return replace(operation, site=site)

    def _require_releasable(self, request: _Request, holder: str, ticket: str) -> None:
        """Refuse a move that would stop the units and then wait, because it could not be undone."""
        report = self._links.report(holder, request.probe)
        for one in report.tickets if report is not None else ():
            if one.ticket == ticket and (node := one.absent_node):
                raise RefusedError(
                    f"'{node}' at the site '{holder}' is not online, and may run units of '{ticket}'; "
                    f"bring it back, or if it is powered off, run there: synodctl confirm-off {node} --yes"
                )

    def _require_ready(self, request: _Request, site: str, ticket: str) -> None:
        if unfitness := self._member.registry.unfitness(site):
            raise RefusedError(unfitness)
        if obstacle := self._links.obstacle(site, ticket, request.probe):
            raise RefusedError(f"the site '{site}' cannot take the ticket '{ticket}': {obstacle}")

    def _force(
        self, request: _Request, ticket: SharedTicket, operation: ops.GrantTicket | ops.RevokeTicket
    ) -> None:
        """Change a manual ticket at this site alone (docs/safety.md, 10.6)."""
        table, name, site = self._view.state.sites, ticket.name, ""
        tenure = table.tenure(name)
        if not ticket.settings.is_manual:
            raise RefusedError(f"the ticket '{name}' expires by itself; --force is for manual tickets only")
        if tenure.holder not in ("", self._name) and not self._is_silent(tenure.holder, request):
            raise RefusedError(f"the site '{tenure.holder}' is up and holds the ticket '{name}'")
        if isinstance(operation, ops.RevokeTicket):
            stage = Stage.RELEASING if tenure.holder == self._name else Stage.ENDED
            tenure = replace(tenure, stage=stage, target="")
        elif (site := operation.site) != self._name:
            raise RefusedError(f"--force grants a ticket to this site only; run the command at '{site}'")
        elif (tenure.site, tenure.stage) != (site, Stage.HELD) or name in table.unconfirmed:
            self._require_ready(request, site, name)
            # The site's position keeps the numbers apart if several sites are forced.
            position = [one.name for one in table.registry.sites].index(site)
            # Another site may have taken a step after a forced revocation here, or while this one was down.
            steps = 2 if (name in table.forced or name in table.unconfirmed) and tenure.site == site else 1
            number = max(table.registry.last_tenure, tenure.number) + steps * FORCED_STEP + position
            tenure = Tenure(number=number, site=site, stage=Stage.HELD)
        self._forced.append(ops.ForceTenure(ticket=name, tenure=tenure))
        self._settled(request.index, site, "")


def _force_hint(ticket: SharedTicket) -> str:
    return f"if no other site runs the units of '{ticket.name}', grant or revoke it with --force"
