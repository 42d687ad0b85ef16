# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the methods for sites and tickets into requests to the engine."""

from collections.abc import Sequence
from dataclasses import replace

from synod.agent.api.calls import Call, Pending, serves
from synod.agent.api.membership import lifetime_of
from synod.agent.local.clock import wall_clock
from synod.agent.sites import pushes
from synod.api import methods
from synod.api.parameters import (
    CreateTicketParams,
    ForceParams,
    LifetimeParams,
    NoParams,
    PushCommitParams,
    PushSendParams,
    SetTicketParams,
    SiteInitParams,
    SiteJoinParams,
    SiteParams,
    TicketNameParams,
    TicketParams,
)
from synod.api.replies import NewToken, PushResult, SiteInfo, TicketInfo
from synod.base.errors import UsageError
from synod.config.terms import parse_condition
from synod.engine.protocol import requests
from synod.engine.status import cluster as views
from synod.model.attributes import Condition
from synod.model.commands import TicketVerb
from synod.model.sites import operations
from synod.model.sites.registry import Settings

# Sites


@serves(methods.LIST_SITES)
async def list_sites(call: Call, _: NoParams) -> list[SiteInfo]:
    """Describe all sites."""
    return views.list_sites(call.member.node)


@serves(methods.SITE_INIT)
async def site_init(call: Call, params: SiteInitParams) -> Pending[None]:
    """Make this cluster the first site."""
    site = call.member.sites.describe(params.get("site") or call.member.membership.cluster)
    return call.submit(requests.InitSites(site=site))


@serves(methods.SITE_TOKEN)
async def site_token(call: Call, params: LifetimeParams) -> NewToken:
    """Create a token with which another cluster can become a site."""
    return {"token": await call.member.sites.token(lifetime_of(params))}


@serves(methods.SITE_JOIN)
async def site_join(call: Call, params: SiteJoinParams) -> Pending[None] | None:
    """Make this cluster a site."""
    sites, own = call.member.sites, call.member.membership
    site = sites.describe(params.get("site") or own.cluster, is_arbitrator=params.get("arbitrator", False))
    request = await sites.request_join(
        params["address"], params.get("port") or own.port, params["token"], site
    )
    return None if request is None else call.submit(request)


@serves(methods.SITE_LEAVE)
async def site_leave(call: Call, params: ForceParams) -> Pending[None]:
    """Unlink this cluster from the other sites."""
    return call.submit(requests.LeaveSites(is_forced=params.get("force", False)))


@serves(methods.SITE_REMOVE)
async def site_remove(call: Call, params: SiteParams) -> Pending[None]:
    """Remove another site."""
    return call.submit(requests.RegistryRequest(operation=operations.RemoveSite(site=params["site"])))


@serves(methods.PUSH_SEND)
async def push_send(call: Call, params: PushSendParams) -> PushResult:
    """Pass a push to another site, and return that site's reply."""
    return await pushes.send(call.member.sites.call, params["site"], params["data"])


@serves(methods.PUSH_COMMIT)
async def push_commit(call: Call, params: PushCommitParams) -> Pending[None]:
    """Commit a command of a push to this site's log."""
    return call.submit(pushes.request(params["data"]))


# Tickets


@serves(methods.LIST_TICKETS)
async def list_tickets(call: Call, _: NoParams) -> list[TicketInfo]:
    """Describe all tickets."""
    return views.list_tickets(call.member.node)


@serves(methods.TICKET)
async def ticket(call: Call, params: TicketParams) -> Pending[None]:
    """Change who holds a ticket, or whether its units may run."""
    return call.submit(_operation(params, is_forced=False))


@serves(methods.FORCE_TICKET)
async def force_ticket(call: Call, params: TicketParams) -> Pending[None]:
    """Grant or revoke a shared ticket without the confirmation of its holder."""
    return call.submit(_operation(params, is_forced=True))


@serves(methods.CREATE_TICKET)
async def create_ticket(call: Call, params: CreateTicketParams) -> Pending[None]:
    """Create a shared ticket."""
    operation = operations.CreateTicket(ticket=params["ticket"], settings=_settings(params))
    return call.submit(requests.RegistryRequest(operation=operation))


@serves(methods.SET_TICKET)
async def set_ticket(call: Call, params: SetTicketParams) -> Pending[None]:
    """Change at least one setting of a shared ticket."""
    if (operation := _change(params)) == operations.ChangeTicket(ticket=params["ticket"]):
        raise UsageError("give --expiry, --acquire-after, --prefer or --condition")
    return call.submit(requests.RegistryRequest(operation=operation))


@serves(methods.DELETE_TICKET)
async def delete_ticket(call: Call, params: TicketNameParams) -> Pending[None]:
    """Delete a shared ticket."""
    return call.submit(requests.RegistryRequest(operation=operations.DeleteTicket(ticket=params["ticket"])))


def _operation(params: TicketParams, *, is_forced: bool) -> requests.Request:
    name, verb, site = params["ticket"], params["verb"], params.get("site") or ""
    operation: operations.Requested
    if verb == "move":
        operation = operations.MoveTicket(ticket=name, site=site)
    elif verb == "grant" and (site or is_forced):
        operation = operations.GrantTicket(ticket=name, site=site, is_forced=is_forced)
    elif verb == "revoke" and is_forced:
        operation = operations.RevokeTicket(ticket=name, is_forced=True)
    elif not site:  # the engine knows whether the ticket is shared
        return requests.TicketRequest(ticket=name, verb=TicketVerb(verb), at_usec=wall_clock())
    else:
        raise UsageError(f"'{verb}' is not a ticket operation with a site")
    return requests.RegistryRequest(operation=operation)


def _settings(params: CreateTicketParams) -> Settings:
    given, is_manual = _change(params), params.get("manual", False)
    if is_manual and (given.expiry_usec or given.acquire_after_usec):
        raise UsageError("a manual ticket never expires; omit --expiry and --acquire-after")
    settings = Settings(
        acquire_after_usec=given.acquire_after_usec or 0,
        preferred=given.preferred or (),
        is_manual=is_manual,
        conditions=given.conditions or (),
    )
    return settings if given.expiry_usec is None else replace(settings, expiry_usec=given.expiry_usec)


def _change(params: SetTicketParams) -> operations.ChangeTicket:
    conditions = _words(params.get("conditions", ()))
    return operations.ChangeTicket(
        ticket=params["ticket"],
        expiry_usec=params.get("expiry_usec"),
        acquire_after_usec=params.get("acquire_after_usec"),
        preferred=_words(params.get("preferred", ())),
        conditions=None if conditions is None else tuple(map(_condition, conditions)),
    )


def _condition(text: str) -> Condition:
    try:
        return parse_condition(text)
    except ValueError as error:
        raise UsageError(f"'{text:.80}' is not a condition: {error}") from None


def _words(values: Sequence[str]) -> tuple[str, ...] | None:
    """Return None for an option that was not given, and no words if its only value is empty."""
    return tuple(filter(None, values)) if values else None
