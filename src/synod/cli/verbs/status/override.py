# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl reset-failed --force``: an administrator's word in place of the proof of a stop.

It changes only this node, and needs neither the agent nor a quorum. An entry in the log could reach a node
long after the administrator has looked at it, and confirm a later failure. The agent notices the missing
record within a second (engine/fencing/stop_proof.py).
"""

import os
from collections.abc import Sequence
from contextlib import closing, suppress

from synod.base.errors import NotPermittedError, RefusedError, StorageError, SynodError, UsageError
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.cli.verbs.handover.programs import is_down, run
from synod.host import in_use
from synod.host.journal import Journal, Priority


def confirm_stopped(units: Sequence[UnitName]) -> None:
    """Remove the in-use records of units that are down on this node.

    Raises UsageError, NotPermittedError or RefusedError before any change, and StorageError.
    """
    if not units:
        raise UsageError("--force needs the names of the units that you have stopped by hand on this node")
    if os.geteuid():
        raise NotPermittedError("--force needs root")
    recorded = in_use.units()
    for unit in units:
        if unit not in recorded:
            raise RefusedError(
                f"'{unit}' has no failed stop to confirm on this node; 'synodctl status' names the node, "
                "and processes that are left must end"
            )
        if not is_down(unit):
            raise RefusedError(f"'{unit}' is not down on this node; see: systemctl status {unit}")
    with closing(Journal(identifier="synodctl")) as journal:
        for unit in units:
            # First, because the agent would record the failure again. PID 1 may have unloaded the unit.
            with suppress(SynodError):
                run("systemctl", "reset-failed", "--", unit)
            try:
                in_use.override(unit)
            except OSError as error:
                raise StorageError(f"cannot remove '{error.filename}': {error.strerror}") from None
            text = f"An administrator has confirmed that '{unit}' is stopped, although its stop has failed."
            journal.send(text, priority=Priority.WARNING, message_id=MessageId.STOP_CONFIRMED, unit=unit)
