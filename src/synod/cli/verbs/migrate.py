# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl cluster-log migrate``: moves the log to etcd, or back to the nodes."""

import time
from typing import Final

import click

from synod.api import methods
from synod.base.errors import IndefiniteError, SynodError
from synod.cli.common.options import Session, pass_session, request_options

MOVE_SEC: Final = 60.0
"""How long to wait until this node has a quorum in the new log."""
POLL_SEC: Final = 0.25


@click.command()
@request_options
@pass_session
def migrate(session: Session) -> None:
    """Migrate the log to etcd, or back to the nodes.

    First set Log= in synod.conf on all nodes. Units keep running during the migration.
    """
    before = _moves(session)
    session.change(methods.MIGRATE_LOG)
    deadline = time.monotonic() + MOVE_SEC
    with session.output.waiting("a quorum in the new log"):
        while _moves(session) in (before, None):
            if time.monotonic() > deadline:
                text = "the migration has begun, but this node does not use the new log yet"
                raise IndefiniteError(f"{text}; see: synodctl status")
            time.sleep(POLL_SEC)
    session.output.note("The log was migrated.")


def _moves(session: Session) -> int | None:
    """Return the number of migrations so far, or None while the agent restarts or has no quorum."""
    try:
        data = session.inquire(methods.STATUS).data
    except SynodError:
        return None
    return data["log_moves"] if data["member"] is True and data["quorate"] else None
