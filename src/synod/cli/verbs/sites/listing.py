# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of sites, for ``synodctl list-sites`` and ``synodctl status``."""

import click

from synod.api import methods
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import Output
from synod.cli.verbs.unit import UNKNOWN, Rows, objects

_CONTACT: dict[object, str] = {True: "online", False: "unreachable"}


@click.command("list-sites")
@request_options
@data_options
@pass_session
def list_sites(session: Session) -> None:
    """List the sites, and the tickets that they hold."""
    data = session.query(methods.LIST_SITES)
    if session.output.is_json:
        session.output.data(data)
    else:
        print_sites(session.output, objects(data), "site")


def print_sites(output: Output, rows: Rows, noun: str) -> None:
    """Print the rows of ``list-sites``, with a total unless ``noun`` is empty."""
    output.table(
        ("SITE", "ROLE", "STATE", "CONTACT", "TICKETS"),
        [
            (
                *map(row.get, ("site", "role", "state")),
                "local" if row.get("local") else _CONTACT.get(row.get("reachable"), UNKNOWN),
                row.get("tickets"),
            )
            for row in rows
        ],
        noun,
    )
