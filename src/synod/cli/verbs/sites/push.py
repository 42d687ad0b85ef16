# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of ``synodctl site`` for pushes. They import their logic late, to keep the other verbs fast."""

import sys
from base64 import b64decode

import click

from synod.base.errors import UsageError
from synod.base.exits import ExitStatus
from synod.cli.common.names import Site, Ticket
from synod.cli.common.options import Session, json_option, pass_session, request_options
from synod.cli.common.program import INTERRUPTED, run_program

_site = click.argument("site", type=Site(), metavar="SITE")
_tickets = click.option(
    "--ticket", "tickets", type=Ticket(), multiple=True, metavar="TICKET", help="Select this ticket only."
)
_force = click.option("--force", is_flag=True, help="Discard changes that only the other site has.")


@click.command()
@_site
@_tickets
@_force
@click.option("--auto", is_flag=True, help="Do nothing unless this node is the one to push.")
@request_options
@json_option
@pass_session
def push(session: Session, site: str, tickets: tuple[str, ...], *, force: bool, auto: bool) -> None:
    """Send the unit files of this site's tickets to another site."""
    from synod.cli.verbs.sites import push_publisher

    if auto and force:
        raise UsageError("--auto and --force cannot be combined")
    if auto:
        push_publisher.publish_if_due(session, site, tickets)
    else:
        push_publisher.publish(session, site, tickets, is_dry=False, is_forced=force)


@click.command()
@_site
@_tickets
@_force
@request_options
@json_option
@pass_session
def diff(session: Session, site: str, tickets: tuple[str, ...], *, force: bool) -> int:
    """Show what a push would change at another site."""
    from synod.cli.verbs.sites import push_publisher

    is_change = push_publisher.publish(session, site, tickets, is_dry=True, is_forced=force)
    return ExitStatus.CHANGES_PENDING if is_change else ExitStatus.SUCCESS


@click.command()
@click.argument("site", type=Site(), metavar="[SITE]", required=False)
@_tickets
@request_options
@pass_session
def subscribe(session: Session, site: str | None, tickets: tuple[str, ...]) -> None:
    """Agree to take the pushes of another site, or list the subscriptions."""
    from synod.cli.verbs.sites import push_receiver

    if site is not None:
        push_receiver.subscribe(session, site, tickets)
    elif tickets:
        raise UsageError("--ticket needs a site")
    else:
        push_receiver.list_subscriptions(session)


@click.command()
@_site
@request_options
@pass_session
def unsubscribe(session: Session, site: str) -> None:
    """Refuse further pushes of another site."""
    from synod.cli.verbs.sites import push_receiver

    push_receiver.unsubscribe(session, site)


@click.command(hidden=True)
@_site
@pass_session
def receive(session: Session, site: str) -> int:
    """Take the push on standard input. Only the agent runs this."""
    # Every definite error ends with REFUSED, because FAILURE is also the status of a crash of Python.
    status = run_program("synodctl", lambda _: _receive(session, site), ())
    is_unknown = status in (ExitStatus.OUTCOME_UNKNOWN, ExitStatus.TIMEOUT, INTERRUPTED)
    return ExitStatus.REFUSED if status and not is_unknown else status


def _receive(session: Session, site: str) -> None:
    from synod.cli.verbs.sites import push_receiver

    try:
        data = b64decode(sys.stdin.read(), validate=True)
    except ValueError:
        raise UsageError("the push is not in base64") from None
    session.output.data(push_receiver.receive(session, site, data))


PUSH_COMMANDS = (subscribe, unsubscribe, diff, push, receive)
