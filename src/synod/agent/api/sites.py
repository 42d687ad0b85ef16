# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the methods for sites and tickets into requests to the engine."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.agent.local.clock import wall_clock
from synod.agent.local.control_socket import Client, Json
from synod.agent.member.runtime import RunningMember
from synod.agent.sites import pushes
from synod.base.errors import UsageError
from synod.base.ids import is_node_name, is_ticket_name
from synod.config.terms import parse_condition
from synod.engine.protocol import requests
from synod.engine.protocol.events import RequestReceived
from synod.model.attributes import Condition
from synod.model.commands import TicketVerb
from synod.model.sites import operations
from synod.model.sites.registry import Settings

Params = Mapping[str, Json]

SITE_METHODS: Final = (
    "site-init",
    "site-join",
    "site-leave",
    "site-remove",
    "push-send",
    "push-commit",
    "ticket",
    "force-ticket",
    "create-ticket",
    "set-ticket",
    "delete-ticket",
)
"""``force-ticket`` is a method of its own, because only root may claim that another site runs nothing."""


async def serve_sites(member: RunningMember, client: Client, method: str, params: Params) -> None:
    """Serve one of SITE_METHODS. Raises SynodError unless the client gets a reply."""
    name, sites = _site(params) or member.membership.cluster, member.sites
    request: requests.Request | None
    match method:
        case "site-init":
            request = requests.InitSites(site=sites.describe(name))
        case "site-join":
            site = sites.describe(name, is_arbitrator=params.get("arbitrator") is True)
            port = _number(params, "port") or member.membership.port
            address, token = str(params.get("address")), str(params.get("token"))
            request = await sites.request_join(address, port, token, site)
        case "push-send":
            client.answer(0, data=await pushes.send(sites.call, params))
            return
        case "push-commit":
            request = pushes.request(params)
        case "site-leave":
            request = requests.LeaveSites(is_forced=params.get("force") is True)
        case "site-remove":
            request = requests.RegistryRequest(operation=operations.RemoveSite(site=_site(params)))
        case _:
            request = ticket_request(method, params)
    if request is None:
        client.answer(0)
    else:
        member.feed(RequestReceived(client=client.number, request=request))


def ticket_request(method: str, params: Params) -> requests.Request:
    """Return the request for a method that concerns a ticket. Raises UsageError."""
    name, verb, site = str(params.get("ticket") or ""), str(params.get("verb")), _site(params)
    if not is_ticket_name(name):
        raise UsageError(f"'{name:.80}' is not a ticket name")
    is_forced = method == "force-ticket"
    operation: operations.Requested
    if method == "create-ticket":
        operation = operations.CreateTicket(ticket=name, settings=_settings(name, params))
    elif method == "set-ticket":
        if (operation := _change(name, params)) == operations.ChangeTicket(ticket=name):
            raise UsageError("give --expiry, --acquire-after, --prefer or --condition")
    elif method == "delete-ticket":
        operation = operations.DeleteTicket(ticket=name)
    elif verb == "move":
        operation = operations.MoveTicket(ticket=name, site=site)
    elif verb == TicketVerb.GRANT and (site or is_forced):
        operation = operations.GrantTicket(ticket=name, site=site, is_forced=is_forced)
    elif verb == TicketVerb.REVOKE and is_forced:
        operation = operations.RevokeTicket(ticket=name, is_forced=True)
    elif verb in tuple(TicketVerb) and not site:  # the engine knows whether the ticket is shared
        return requests.TicketRequest(ticket=name, verb=TicketVerb(verb), at_usec=wall_clock())
    else:
        raise UsageError(f"'{verb:.80}' is not a ticket operation{' with a site' if site else ''}")
    return requests.RegistryRequest(operation=operation)


def _settings(name: str, params: Params) -> Settings:
    given, is_manual = _change(name, params), params.get("manual") is True
    if is_manual and (given.expiry_usec or given.acquire_after_usec):
        raise UsageError("a manual ticket never expires; omit --expiry and --acquire-after")
    settings = Settings(
        acquire_after_usec=given.acquire_after_usec or 0,
        preferred=given.preferred or (),
        is_manual=is_manual,
        conditions=given.conditions or (),
    )
    return settings if given.expiry_usec is None else replace(settings, expiry_usec=given.expiry_usec)


def _change(name: str, params: Params) -> operations.ChangeTicket:
    conditions = _words(params, "conditions")
    return operations.ChangeTicket(
        ticket=name,
        expiry_usec=_number(params, "expiry_usec"),
        acquire_after_usec=_number(params, "acquire_after_usec"),
        preferred=_words(params, "preferred"),
        conditions=None if conditions is None else tuple(map(_condition, conditions)),
    )


def _condition(text: str) -> Condition:
    try:
        return parse_condition(text)
    except ValueError as error:
        raise UsageError(f"'{text:.80}' is not a condition: {error}") from None


def _words(params: Params, name: str) -> tuple[str, ...] | None:
    """Return None for an option that was not given, and no words if its only value is empty."""
    values = params.get(name)
    return tuple(str(value) for value in values if value) if isinstance(values, list) and values else None


def _number(params: Params, name: str) -> int | None:
    value = params.get(name)
    if value is None or (type(value) is int and 0 <= value < 1 << 63):
        return value
    raise UsageError(f"'{name}' is not a valid number")


def _site(params: Params) -> str:
    text = str(params.get("site") or "")
    if text and not is_node_name(text):
        raise UsageError(f"'{text:.80}' is not a site name")
    return text
