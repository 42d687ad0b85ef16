# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl leave``, which first asks about the units that this machine would then start by itself."""

import sys

import click

from synod.api import methods
from synod.api.parameters import ForceParams
from synod.base.errors import RefusedError, SynodError
from synod.cli.common.options import Session, pass_session, request_options
from synod.host.boot_units import gated_boot_units
from synod.host.paths import Paths


@click.command()
@click.option("--force", is_flag=True, help="Leave even without a quorum; the cluster is not notified.")
@click.option("--yes", is_flag=True, help="Do not ask about the enabled units that would then start here.")
@click.option("--dry-run", is_flag=True, help="Only print those units, one on each line.")
@request_options
@pass_session
def leave(session: Session, force: bool, yes: bool, dry_run: bool) -> None:
    """Stop this node's exclusive units and leave the cluster."""
    units = _boot_units(session, is_required=dry_run or not yes)
    if (units or dry_run) and not force:
        session.query(
            methods.CHECK_LEAVE, ForceParams()
        )  # do not prompt the user if the agent would refuse anyway
    if dry_run:
        for unit in units:
            session.output.line(unit)
        return
    risk = f"this machine will start {', '.join(units)} at its next boot, regardless of the cluster"
    if units and not yes:
        _confirm(risk)
    session.change(methods.LEAVE, ForceParams(force=True) if force else ForceParams(), waits_for_units=True)
    if units:
        session.output.note(f"Warning: {risk}; prevent that with 'systemctl disable'.")


def _boot_units(session: Session, *, is_required: bool) -> list[str]:
    """List the gated units that start at boot, each as "UNIT" or "UNIT (through UNIT-TO-DISABLE)"."""
    try:
        found = gated_boot_units(Paths.from_environment())
    except SynodError as error:
        if is_required:
            raise SynodError(f"{error}; to leave anyway, run: synodctl leave --yes") from None
        session.output.note(f"Warning: {error}.")
        return []
    return [unit if by.endswith(".target") else f"{unit} (through {by})" for unit, by in found.items()]


def _confirm(risk: str) -> None:
    """Raise RefusedError unless the user agrees on a terminal."""
    if not sys.stdin.isatty():
        raise RefusedError(
            f"after leaving, {risk}, so a unit may run twice; nothing was changed; run 'systemctl disable' "
            "first, or repeat this command with --yes"
        )
    if not click.confirm(f"After leaving, {risk}, so a unit may run twice.\nLeave anyway?", err=True):
        raise RefusedError("this node has not left the cluster; nothing was changed")
