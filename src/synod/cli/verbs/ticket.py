# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs for tickets, the cluster-wide rights that units with Ticket= need in order to run."""

import click

from synod.base.usec import USEC_PER_SEC
from synod.cli.common.names import Ticket
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import NOTHING
from synod.cli.verbs.unit import objects
from synod.log.wal.times import show
from synod.model.commands import TicketVerb

COLUMNS = ("TICKET", "STATE", "SINCE", "UNITS")


@click.command()
@click.argument("verb", type=click.Choice(tuple(map(str, TicketVerb))), metavar="VERB")
@click.argument("name", type=Ticket(), metavar="TICKET")
@request_options
@pass_session
def ticket(session: Session, verb: str, name: str) -> None:
    """Grant or revoke a ticket, which units with Ticket= need in order to run.

    VERB is grant, revoke, standby or activate. standby stops the units but keeps the ticket, and
    activate ends the standby.
    """
    session.change("ticket", {"ticket": name, "verb": verb})


@click.command("list-tickets")
@request_options
@data_options
@pass_session
def list_tickets(session: Session) -> None:
    """List the tickets, and which units need them."""
    data = session.query("list-tickets")
    if session.output.is_json:
        session.output.data(data)
        return
    session.output.table(COLUMNS, [
        (row.get("ticket"), row.get("state"), _since(row.get("since")), row.get("units"))
        for row in objects(data)
    ], "ticket")


def _since(value: object) -> str:
    return show(value / USEC_PER_SEC) if isinstance(value, int) else NOTHING
