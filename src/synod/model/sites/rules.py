# SPDX-License-Identifier: LGPL-2.1-or-later
"""Applies the entries of the ticket registry, identically at every site (docs/safety.md, section 10).

Invariant 1: a tenure ends only by its holder's release, by an expiry that names its last renewal, or, for a
    manual ticket, by an administrator's word.
Invariant 2: the tenure numbers of a ticket grow, also across its deletion.
Invariant 3: the holder of a ticket is a site that is neither an arbitrator nor leaving.

No rule reads a clock. Each private function returns the next registry, or the reason for a refusal.
"""

from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName, is_node_name, is_ticket_name
from synod.base.usec import format_span, parse_span
from synod.model.sites import operations as ops
from synod.model.sites.registry import (
    Registry,
    Settings,
    SharedTicket,
    Site,
    SiteState,
    Stage,
    Tenure,
    no_such_site,
    no_such_ticket,
    site_of,
)

EXPIRY_USEC_MIN: Final = parse_span("10s")
"""With a shorter expiry, an election within the holder's cluster would stop the ticket's units."""
SPAN_USEC_MAX: Final = parse_span("1d")
"""The longest expiry or --acquire-after. A manual ticket serves beyond that."""
SITES_MAX: Final = 9
"""Every site votes, and this is Raft's limit on voters."""
TICKETS_MAX: Final = 64
CONDITIONS_MAX: Final = 8
SITE_BYTES_MAX: Final = 16 << 10
"""The size of a site's CA and addresses. With these limits, the registry fits into a single command."""


def apply_operation(
    registry: Registry, operation: ops.Operation, member: NodeName, index: int
) -> tuple[Registry, str]:
    """Apply the entry that ``member`` has proposed. Returns the next registry, and a refusal or ""."""
    registry, sender = replace(registry, index=index), registry.site(site_of(member))
    if sender is None or sender.member != member:
        return registry, f"the site '{site_of(member)}' was removed; run: synodctl site leave --force"
    if isinstance(operation, ops.Renew):
        return _renew(registry, sender, operation), ""
    if isinstance(operation, ops.SiteOperation):
        result = _change_sites(registry, sender, operation)
    elif isinstance(operation, ops.CreateTicket):
        result = _create(registry, operation)
    elif (ticket := registry.ticket(operation.ticket)) is None:
        result = no_such_ticket(operation.ticket)
    elif isinstance(operation, ops.ChangeTicket | ops.DeleteTicket):
        result = _change(registry, ticket, operation)
    elif isinstance(operation, ops.TenureOperation):
        result = _assign(registry, ticket, operation)
    else:
        result = _end(registry, ticket, sender.name, operation)
    return (registry, result) if isinstance(result, str) else (replace(result, revision=index), "")


def apply_members(
    registry: Registry, voters: tuple[NodeName, ...], removed: tuple[NodeName, ...], index: int
) -> Registry:
    """Apply a change of Raft's configuration, which completes a join or a removal."""
    sites = tuple(
        replace(site, state=SiteState.VOTING)
        if site.state is SiteState.JOINING and site.member in voters
        else site
        for site in registry.sites
        if site.member not in removed
    )
    return replace(registry, sites=sites, index=index, revision=index)


# Sites


def site_problem(site: Site) -> str:
    """Return why a site's description is invalid, or ""."""
    if not is_node_name(site.name):
        return f"'{site.name[:80]}' cannot name a site; use up to 63 letters, digits and hyphens"
    if len(site.ca) + sum(len(address.encode()) + 1 for address in site.addresses) > SITE_BYTES_MAX:
        return f"the CA and the addresses of the site '{site.name}' exceed {SITE_BYTES_MAX} bytes"
    return ""


def removal_problem(registry: Registry, name: str) -> str:
    """Return which ticket keeps a site from leaving, or ""."""
    for ticket in registry.tickets:
        if name in (ticket.tenure.holder, ticket.tenure.target):
            verb = "holds" if name == ticket.tenure.holder else "is about to get"
            return f"the site '{name}' {verb} the ticket '{ticket.name}'; move or revoke the ticket first"
    return ""


def _change_sites(registry: Registry, sender: Site, operation: ops.SiteOperation) -> Registry | str:
    if isinstance(operation, ops.AddSite):
        return _add(registry, replace(operation.site, state=SiteState.JOINING, joined=registry.index))
    site = registry.site(operation.site)
    if site is None:
        return no_such_site(operation.site)
    if isinstance(operation, ops.DescribeSite):
        if site is not sender:
            return f"the site '{sender.name}' may not speak for '{site.name}'"
        site = replace(site, ca=operation.ca, addresses=operation.addresses)
        return site_problem(site) or registry.with_site(site)
    if not any(other.state is SiteState.VOTING for other in registry.sites if other is not site):
        return f"'{site.name}' is the last site that votes; run there: synodctl site leave"
    return removal_problem(registry, site.name) or registry.with_site(replace(site, state=SiteState.LEAVING))


def _add(registry: Registry, site: Site) -> Registry | str:
    known = registry.site(site.name)
    if known is None and len(registry.sites) >= SITES_MAX:
        return f"there are already {SITES_MAX} sites; remove one first"
    for other in registry.sites:
        is_repeated = other is known and other.state is SiteState.JOINING and other.ca == site.ca
        if not is_repeated and (other is known or (site.ca and other.ca == site.ca)):
            clash = "exists already; use another --name, or" if other is known else "has the same CA;"
            return f"the site '{other.name}' {clash} to replace it, run: synodctl site remove {other.name}"
    return site_problem(site) or removal_problem(registry, site.name) or registry.with_site(site)


# Settings


def _create(registry: Registry, operation: ops.CreateTicket) -> Registry | str:
    name, settings = operation.ticket, operation.settings
    if not is_ticket_name(name):
        return f"'{name[:80]}' cannot name a ticket; use up to 63 letters, digits and _.:-"
    if (known := registry.ticket(name)) is not None:
        differs = f"the ticket '{name}' exists with other settings; see: synodctl list-tickets"
        return registry if known.settings == settings else differs
    if len(registry.tickets) >= TICKETS_MAX:
        return f"the sites already share {TICKETS_MAX} tickets; delete one first"
    ticket = SharedTicket(name=name, settings=settings)
    return _settings_problem(registry, ticket, settings.preferred) or registry.with_ticket(ticket)


def _change(
    registry: Registry, ticket: SharedTicket, change: ops.ChangeTicket | ops.DeleteTicket
) -> Registry | str:
    if isinstance(change, ops.DeleteTicket):
        if ticket.tenure.holder:
            return f"the site '{ticket.tenure.holder}' holds the ticket '{ticket.name}'; revoke it first"
        return replace(registry, tickets=tuple(one for one in registry.tickets if one is not ticket))
    old, wait = ticket.settings, change.acquire_after_usec
    settings = Settings(
        # A new expiry waits for the next tenure, because nodes hold leases under the old one.
        expiry_usec=old.expiry_usec if change.expiry_usec is None else change.expiry_usec,
        acquire_after_usec=old.acquire_after_usec if wait is None else wait,
        preferred=old.preferred if change.preferred is None else change.preferred,
        # This never changes, because a site may have forced the ticket without the registry's knowledge.
        is_manual=old.is_manual,
        conditions=old.conditions if change.conditions is None else change.conditions,
    )
    ticket = replace(ticket, settings=settings)
    return _settings_problem(registry, ticket, change.preferred or ()) or registry.with_ticket(ticket)


def _settings_problem(registry: Registry, ticket: SharedTicket, preferred: tuple[str, ...]) -> str:
    settings, subject, longest = ticket.settings, f"the ticket '{ticket.name}'", format_span(SPAN_USEC_MAX)
    has_times = settings.acquire_after_usec or settings.expiry_usec != Settings().expiry_usec
    if settings.is_manual and has_times:
        return f"{subject} is manual and never expires; omit --expiry and --acquire-after"
    if not EXPIRY_USEC_MIN <= settings.expiry_usec <= SPAN_USEC_MAX:
        return f"the expiry of {subject} must be between {format_span(EXPIRY_USEC_MIN)} and {longest}"
    if not 0 <= settings.acquire_after_usec <= SPAN_USEC_MAX:
        return f"--acquire-after of {subject} must be between 0 and {longest}"
    if len(settings.conditions) > CONDITIONS_MAX:
        return f"{subject} may have at most {CONDITIONS_MAX} conditions"
    if len(set(preferred)) < len(preferred):
        return f"{subject} prefers a site twice; name each site once"
    return next(filter(None, map(registry.unfitness, preferred)), "")


# Tenures


def _renew(registry: Registry, sender: Site, renewal: ops.Renew) -> Registry:
    tickets = tuple(
        replace(ticket, renewal=registry.index) if ticket.tenure.holder == sender.name else ticket
        for ticket in registry.tickets
    )
    site = replace(sender, hardware_wait_usec=max(renewal.hardware_wait_usec, 0))
    return replace(registry, tickets=tickets).with_site(site)


def _begin(registry: Registry, ticket: SharedTicket, site: str) -> Registry | str:
    expiry = 0 if ticket.settings.is_manual else ticket.settings.expiry_usec
    tenure = Tenure(number=registry.last_tenure + 1, site=site, stage=Stage.HELD, expiry_usec=expiry)
    granted = replace(ticket, tenure=tenure, renewal=registry.index)
    return registry.unfitness(site) or registry.with_ticket(granted)


def _advance(registry: Registry, ticket: SharedTicket, stage: Stage, target: str = "") -> Registry:
    return registry.with_ticket(replace(ticket, tenure=replace(ticket.tenure, stage=stage, target=target)))


def _assign(registry: Registry, ticket: SharedTicket, operation: ops.TenureOperation) -> Registry | str:
    tenure, name = ticket.tenure, ticket.name
    if isinstance(operation, ops.RevokeTicket):
        return _advance(registry, ticket, Stage.RELEASING) if tenure.holder else registry
    if unfitness := registry.unfitness(operation.site):
        return unfitness
    if tenure.stage is Stage.HELD and tenure.site == operation.site:
        return registry
    if isinstance(operation, ops.MoveTicket):
        vacant = f"no site holds the ticket '{name}'; use: synodctl ticket grant {name} {operation.site}"
        return _advance(registry, ticket, Stage.RELEASING, operation.site) if tenure.holder else vacant
    held = f"the site '{tenure.site}' holds the ticket '{name}'; use: synodctl ticket move {name}"
    return f"{held} {operation.site}" if tenure.holder else _begin(registry, ticket, operation.site)


def _end(
    registry: Registry,
    ticket: SharedTicket,
    sender: str,
    operation: ops.ReleaseTicket | ops.ExpireTicket | ops.ForceTenure,
) -> Registry | str:
    tenure, outdated = ticket.tenure, f"the ticket '{ticket.name}' has changed in the meantime"
    if isinstance(operation, ops.ForceTenure):
        forced = operation.tenure
        if not (ticket.settings.is_manual and forced.supersedes(tenure) and forced.holder in ("", sender)):
            return outdated
        unfitness = forced.holder and registry.unfitness(sender)
        return unfitness or registry.with_ticket(replace(ticket, tenure=forced))
    if isinstance(operation, ops.ReleaseTicket):
        is_valid = (tenure.number, tenure.site, tenure.stage) == (operation.tenure, sender, Stage.RELEASING)
        successor = tenure.target if tenure.target == operation.ready else sender
    else:
        is_same = (ticket.renewal, tenure.is_revoked) == (operation.renewal, operation.is_revoked)
        is_valid, successor = is_same and bool(tenure.holder and tenure.expiry_usec), sender
    if not is_valid:
        return outdated
    if tenure.is_revoked:
        return _advance(registry, ticket, Stage.ENDED)
    return _begin(registry, ticket, successor)
