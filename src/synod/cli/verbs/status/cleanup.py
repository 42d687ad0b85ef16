# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl acknowledge`` and ``reset-failed``: clear the records of problems that were dealt with."""

import click

from synod.api import methods
from synod.api.parameters import AlarmsParams, UnitsParams
from synod.base.errors import UsageError
from synod.base.ids import UnitName
from synod.cli.common.names import Unit
from synod.cli.common.options import Session, pass_session, request_options


@click.command()
@click.argument("ids", nargs=-1, type=int, metavar="[ID]...")
@click.option("--all", "is_all", is_flag=True, help="Acknowledge every alarm.")
@request_options
@pass_session
def acknowledge(session: Session, ids: tuple[int, ...], is_all: bool) -> None:
    """Acknowledge alarms.

    An alarm about a past event is removed. Any other alarm stays listed until its cause is gone.
    """
    if bool(ids) == is_all:
        raise UsageError("give either the IDs of alarms or --all; 'synodctl status' shows the IDs")
    session.change(methods.ACKNOWLEDGE, AlarmsParams(ids=ids))


@click.command("reset-failed")
@click.argument("units", nargs=-1, type=Unit(), metavar="[UNIT]...")
@click.option("--force", "is_forced", is_flag=True, help="Confirm that you have stopped UNIT by hand here.")
@request_options
@pass_session
def reset_failed(session: Session, units: tuple[str, ...], is_forced: bool) -> None:
    """Forget the failures of units on all nodes, and recover the units.

    Without UNIT, this applies to all units. A failed stop must be repaired on its node, and then confirmed
    there with --force.
    """
    if is_forced:
        from synod.cli.verbs.status.override import (
            confirm_stopped,  # only this option needs the host's files
        )

        confirm_stopped([UnitName(unit) for unit in units])
    else:
        session.change(methods.RESET_FAILED, UnitsParams(units=units))
