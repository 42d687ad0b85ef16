# SPDX-License-Identifier: LGPL-2.1-or-later
"""Verbs for the cluster's secrets: they list and revoke unused join tokens, and replace the gossip key."""

import click

from synod.api import methods
from synod.api.dates import format_date
from synod.api.parameters import RevocationParams
from synod.cli.common.options import Session, data_options, pass_session, request_options

COLUMNS = ("ID", "ROLE", "EXPIRES", "CREATED-ON")


@click.command("list-tokens")
@request_options
@data_options
@pass_session
def list_tokens(session: Session) -> None:
    """List the tokens with which a node can still join."""
    data = session.query(methods.LIST_TOKENS)
    if session.output.is_json:
        session.output.data(data)
        return
    session.output.table(
        COLUMNS,
        [(row["id"], row["role"], format_date(row["expires"]), row["node"]) for row in data],
        "token",
    )


@click.command("revoke-token")
@click.argument("token", metavar="ID")
@request_options
@pass_session
def revoke_token(session: Session, token: str) -> None:
    """Make a token invalid before it is used."""
    session.change(methods.REVOKE_TOKEN, RevocationParams(id=token.strip().lower().partition(".")[0]))


@click.command("rotate-keys")
@request_options
@pass_session
def rotate_keys(session: Session) -> None:
    """Replace the key that encrypts gossip, without downtime."""
    session.change(methods.ROTATE_KEYS)
