# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of sites, for ``synodctl list-sites`` and ``synodctl status``."""

import click

from synod.api import methods
from synod.api.replies import SiteInfo
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import Output
from synod.cli.verbs.unit import UNKNOWN

_CONTACT: dict[bool | None, str] = {True: "online", False: "unreachable"}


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
        print_sites(session.output, data, "site")


def print_sites(output: Output, rows: list[SiteInfo], noun: str) -> None:
    """Print the rows of ``list-sites``, with a total unless ``noun`` is empty."""
    output.table(
        ("SITE", "ROLE", "STATE", "CONTACT", "TICKETS"),
        [
            (
                row["site"],
                row["role"],
                row["state"],
                "local" if row["local"] else _CONTACT.get(row["reachable"], UNKNOWN),
                row["tickets"],
            )
            for row in rows
        ],
        noun,
    )
