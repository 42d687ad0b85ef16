# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl rebalance``: computes moves on a copy of the state, shows them, and requests them in turn."""

import sys
from base64 import b64decode

import click

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.parameters import MoveParams, StateParams
from synod.api.reasons import first_names
from synod.base.codec import MalformedError
from synod.base.errors import RefusedError
from synod.cli.common.options import Session, no_legend_option, pass_session, request_options
from synod.model.snapshot import decode_state
from synod.planner.whatif import rebalance as planner

COLUMNS = ("UNITS", "FROM", "TO", "REASON")


@click.command()
@click.option("--dry-run", is_flag=True, help="Only show the moves.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@no_legend_option
@request_options
@pass_session
def rebalance(session: Session, dry_run: bool, yes: bool) -> None:
    """Move running units to the nodes where they have a higher score, or that have less to do."""
    try:
        state = decode_state(b64decode(session.query(methods.STATE, StateParams())["image"], validate=True))
    except (MalformedError, ValueError):
        raise BadReplyError(BAD_REPLY) from None
    if state.is_paused:
        raise RefusedError("the cluster is paused, so nothing was moved; first run: synodctl resume")
    with session.output.waiting("the planner"):
        moves = planner.rebalance(state)
    if not moves:
        session.output.note("No unit would be better off on another node.")
        return
    session.output.table(COLUMNS, map(_row, moves), "move")
    if dry_run:
        return
    if not (yes or (sys.stdin.isatty() and click.confirm("Each move restarts its units. Go on?", err=True))):
        raise RefusedError("nothing was moved; to confirm the above, repeat this command with --yes")
    for move in moves:  # an error ends the command, because the later moves rely on the earlier ones
        params = MoveParams(unit=move.units[0], node=move.target, wait=True)
        session.change(methods.MOVE, params, waits_for_units=True)


def _row(move: planner.Move) -> tuple[object, ...]:
    reason = f"the score is higher by {move.gain}" if move.gain else f"{move.target} has less to do"
    restarts = f"; also restarts {first_names(move.restarted, ', ')}" if move.restarted else ""
    return first_names(move.units, ","), move.source, move.target, reason + restarts
