# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs for tickets, the rights that units with Ticket= need in order to run."""

from typing import Unpack

import click

from synod.api import methods
from synod.api.dates import format_date
from synod.api.parameters import (
    CreateTicketParams,
    SetTicketParams,
    TicketNameParams,
    TicketParams,
    TicketSettings,
)
from synod.api.replies import SharedTicket, TicketInfo, is_shared
from synod.cli.common.names import Site, Span, Ticket, VerbGroup
from synod.cli.common.options import Command, Session, data_options, pass_session, request_options
from synod.cli.common.output import NOTHING, Output
from synod.cli.verbs.unit import UNKNOWN, span

_name = click.argument("name", type=Ticket(), metavar="TICKET")
_site = click.argument("site", type=Site(), required=False)
_force = click.option(
    "--force", is_flag=True, help="Confirm that no other site runs the units of this ticket."
)


def _settings(command: Command) -> Command:
    for option in (
        click.option(
            "--condition",
            "conditions",
            multiple=True,
            metavar="CONDITION",
            help="A site needs an online node that meets this condition, such as replica=current.",
        ),
        click.option(
            "--prefer",
            "preferred",
            multiple=True,
            type=Site(),
            metavar="SITE",
            help="This site gets the ticket first; repeat it for the next choice.",
        ),
        click.option(
            "--acquire-after",
            "acquire_after_usec",
            type=Span(may_be_zero=True),
            metavar="SPAN",
            help="An additional wait before another site acquires the expired ticket.",
        ),
        click.option(
            "--expiry",
            "expiry_usec",
            type=Span(),
            metavar="SPAN",
            help="How long the ticket is valid without a renewal. One minute by default.",
        ),
    ):
        command = option(command)
    return command


@click.group(cls=VerbGroup)
def ticket() -> None:
    """Grant, revoke or move a ticket, which units with Ticket= need in order to run."""


@ticket.command()
@_name
@_settings
@click.option("--manual", is_flag=True, help="The ticket never expires: only an administrator moves it.")
@request_options
@pass_session
def create(session: Session, /, name: str, manual: bool, **settings: Unpack[TicketSettings]) -> None:
    """Create a ticket that all sites share. No site holds it until you grant it."""
    session.change(methods.CREATE_TICKET, CreateTicketParams(ticket=name, manual=manual, **settings))


@ticket.command("set")
@_name
@_settings
@request_options
@pass_session
def set_settings(session: Session, /, name: str, **settings: Unpack[TicketSettings]) -> None:
    """Change the settings of a shared ticket. An empty value clears a list."""
    session.change(methods.SET_TICKET, SetTicketParams(ticket=name, **settings))


@ticket.command()
@_name
@request_options
@pass_session
def delete(session: Session, name: str) -> None:
    """Delete a shared ticket that no site holds."""
    session.change(methods.DELETE_TICKET, TicketNameParams(ticket=name))


@ticket.command()
@_name
@_site
@_force
@request_options
@pass_session
def grant(session: Session, name: str, site: str | None, force: bool) -> None:
    """Grant a ticket to this cluster, or a shared ticket to SITE."""
    params = TicketParams(ticket=name, verb="grant")
    if site:
        params["site"] = site
    session.change(methods.FORCE_TICKET if force else methods.TICKET, params)


@ticket.command()
@_name
@_force
@request_options
@pass_session
def revoke(session: Session, name: str, force: bool) -> None:
    """Revoke a ticket, and stop the units that need it."""
    method = methods.FORCE_TICKET if force else methods.TICKET
    session.change(method, TicketParams(ticket=name, verb="revoke"), waits_for_units=True)


@ticket.command()
@_name
@_site
@request_options
@pass_session
def move(session: Session, name: str, site: str | None) -> None:
    """Stop the units of a shared ticket, and then grant it to SITE or to the best other site."""
    session.change(
        methods.TICKET, TicketParams(ticket=name, verb="move", site=site or None), waits_for_units=True
    )


@ticket.command()
@_name
@request_options
@pass_session
def standby(session: Session, name: str) -> None:
    """Stop the ticket's units in this cluster, but keep the ticket."""
    session.change(methods.TICKET, TicketParams(ticket=name, verb="standby"))


@ticket.command()
@_name
@request_options
@pass_session
def activate(session: Session, name: str) -> None:
    """End the standby of a ticket in this cluster."""
    session.change(methods.TICKET, TicketParams(ticket=name, verb="activate"))


@click.command("list-tickets")
@request_options
@data_options
@pass_session
def list_tickets(session: Session) -> None:
    """List the tickets, and which units need them."""
    data = session.query(methods.LIST_TICKETS)
    if session.output.is_json:
        session.output.data(data)
    else:
        _print_tickets(session.output, data)


def _print_tickets(output: Output, rows: list[TicketInfo]) -> None:
    """Print the columns of shared tickets only if some ticket has a value for them."""
    cells = [_shared_cells(row) if is_shared(row) else {} for row in rows]
    more = [title for title in next(filter(None, cells), {}) if any(one.get(title) for one in cells)]
    output.table(
        ("TICKET", "STATE", *more, "SINCE", "UNITS"),
        [
            (row["ticket"], _state(row), *map(one.get, more), _since(row), row["units"])
            for row, one in zip(rows, cells, strict=True)
        ],
        "ticket",
    )


def _may_have_expired(row: SharedTicket) -> bool:
    return not row["current"] and not row["manual"]


def _state(row: TicketInfo) -> str:
    state = row["state"]
    if not is_shared(row):
        return state
    if state == "granted" and _may_have_expired(row):
        return "unconfirmed"
    return "revoked,standby" if state == "revoked" and row["standby"] else state


def _shared_cells(row: SharedTicket) -> dict[str, object]:
    holder = UNKNOWN if _may_have_expired(row) else row["holder"] or NOTHING
    return {
        "HOLDER": f"{holder}->{row['target'] or 'none'}" if row["releasing"] else holder,
        "TENURE": row["tenure"] or NOTHING,
        "EXPIRY": "manual" if row["manual"] else span(row["expiry"]),
        "ACQUIRE-AFTER": span(row["acquire_after"]) if row["acquire_after"] else None,
        "PREFER": row["preferred"],
        "CONDITIONS": row["conditions"],
    }


def _since(row: TicketInfo) -> str:
    usec = row["since"]
    return format_date(usec) if usec is not None else NOTHING
