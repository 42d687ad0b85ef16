# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl site``: links this cluster to other clusters."""

from typing import BinaryIO

import click

from synod.api import methods
from synod.api.parameters import ForceParams, LifetimeParams, SiteInitParams, SiteJoinParams, SiteParams
from synod.cli.common.names import Address, Site, Span, VerbGroup
from synod.cli.common.options import Session, json_option, pass_session, request_options
from synod.cli.verbs.cluster import read_token, token_file_option
from synod.cli.verbs.sites.push import PUSH_COMMANDS

_name = click.option(
    "--name", type=Site(), metavar="SITE", help="Name of this site. By default, the name of the cluster."
)


@click.group(commands=PUSH_COMMANDS, cls=VerbGroup)
def site() -> None:
    """Link this cluster to other clusters, so that tickets fail over between them."""


@site.command()
@_name
@request_options
@pass_session
def init(session: Session, name: str | None) -> None:
    """Make this cluster the first site."""
    session.change(methods.SITE_INIT, SiteInitParams(site=name))
    session.output.note("This cluster is a site. To add another one, run: synodctl site token")


@site.command()
@click.option("--ttl", type=Span(), metavar="SPAN", help="How long the token is valid. One hour by default.")
@json_option
@request_options
@pass_session
def token(session: Session, ttl: int | None) -> None:
    """Print a new single-use token for 'synodctl site join' in another cluster."""
    data = session.change(methods.SITE_TOKEN, LifetimeParams(ttl_usec=ttl) if ttl else LifetimeParams()).data
    if session.output.is_json:
        session.output.data(data)
    else:
        session.output.line(data["token"])


@site.command()
@click.argument("member", type=Address(), metavar="ADDR")
@click.option("--token", "text", metavar="TOKEN", help="Give the token here, where all users can see it.")
@token_file_option
@_name
@click.option("--arbitrator", is_flag=True, help="This cluster only votes, and never holds a ticket.")
@request_options
@pass_session
def join(
    session: Session,
    member: tuple[str, int | None],
    text: str | None,
    token_file: BinaryIO | None,
    name: str | None,
    arbitrator: bool,
) -> None:
    """Make this cluster a site, through the node at ADDR that has printed the token."""
    session.change(
        methods.SITE_JOIN,
        SiteJoinParams(
            address=member[0],
            port=member[1],
            token=read_token(text, token_file, "site token"),
            site=name,
            arbitrator=arbitrator,
        ),
    )
    role = "an arbitrator" if arbitrator else "a site"
    session.output.note(f"This cluster is {role}. To see all sites, run: synodctl list-sites")


@site.command()
@click.option("--force", is_flag=True, help="Leave without the consent of the other sites.")
@request_options
@pass_session
def leave(session: Session, force: bool) -> None:
    """Remove this cluster from the sites."""
    session.change(methods.SITE_LEAVE, ForceParams(force=force))


@site.command()
@click.argument("name", type=Site(), metavar="SITE")
@request_options
@pass_session
def remove(session: Session, name: str) -> None:
    """Remove a site that holds no ticket; its nodes can no longer connect."""
    session.change(methods.SITE_REMOVE, SiteParams(site=name))
