# SPDX-License-Identifier: LGPL-2.1-or-later
"""The loss of an instance: the end of a unit that must stay active, which nobody has requested.

Every unit but a batch unit must stay active; see ``is_batch()``. After a mere exit, the controller in
exclusive.py releases the grant, and dependents keep running as on a single node. An instance is *lost* if
PID 1 stops it for a local cause (engine/jobs/stop.py), if systemd has restarted it too often, or if it is a
mount that ends without a job or fails its check. The controller then does the same in each case:

1. It raises an alarm, which lasts until the fail count in the log shows the failure.
2. It stops the instance and its dependents, which keep their desired state. It repeats a stop that fails.
3. It releases the grant as failed, and the cluster recovers the unit (model/unit_recovery.py). That also
   holds if the grant is revoked in the meantime.

The loss of a part that must stay active is a failure of its owner; see ``PartLosses``.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.units.exclusive_state import ExclusiveRun, RunState
from synod.model.commands import SKIPPED
from synod.model.failures import is_handler, namesake_triggers
from synod.model.spec import Reaction
from synod.model.unit_state import LocalUnit, hold_of, is_mount, watched_mounts

EXITED: Final = "it exited without a stop request"
_UNMOUNTED: Final = "was unmounted without a stop request"


def is_batch(view: NodeView, unit: UnitName) -> bool:
    """Whether a unit that is down was meant to end: it is a oneshot, a handler, or activated on demand.

    A socket or path counts only while it is active, because otherwise nothing would bring the unit back.
    """
    rows = view.state.rows
    if view.observed(unit).is_batch or is_handler(rows, view.row(unit)):
        return True
    return any(
        name.endswith(".timer") or view.observed(name).is_up or view.row(name).is_seen_up
        for name in (*view.triggers.get(unit, ()), *namesake_triggers(rows, unit))
        if unit.endswith(".service")
    )


def end_reason(seen: LocalUnit) -> str:
    """Return how a unit that must stay active has come to be down without a stop job."""
    if seen.was_skipped:
        return SKIPPED
    if seen.has_failed:
        return seen.failure_text
    return f"it {_UNMOUNTED}" if is_mount(seen.unit) else EXITED


def unrequested_end(view: NodeView, unit: UnitName, run: ExclusiveRun) -> str:
    """Return how a mount has gone down without a job; "" if it has not.

    The hold is the evidence: every stop job stops it before the unit.
    """
    seen, attempt = view.observed(unit), run.attempt
    if not (is_mount(unit) and run.state is RunState.RUNNING and seen.is_down and not seen.job):
        return ""
    was_up = attempt.was_up or (attempt.is_inherited and seen.active == "inactive" and not seen.was_skipped)
    was_skipped = seen.was_skipped and attempt.was_gate_closed  # the second half of a restart
    if not was_up or was_skipped or not view.observed(hold_of(unit)).is_up:
        return ""
    return seen.failure_text if seen.has_failed else f"it {_UNMOUNTED}"


def stops_dependents(view: NodeView, unit: UnitName) -> bool:
    """Whether a lost unit that is already down gets a stop job, which stops its dependents.

    On a single node they would keep running, and a service would write into the empty mount point.
    """
    row = view.row(unit)
    return not row.is_left_alone and row.spec is not None and row.spec.when_failed is not Reaction.IGNORE


class PartLosses:
    """Finds the mounts that end without a job while their owner is up.

    A part has no hold. The evidence is its number of successful jobs, which a stop job would have raised.
    """

    def __init__(self) -> None:
        self._mounted: dict[UnitName, dict[UnitName, int]] = {}
        """For each owner that is up: the parts that were last seen mounted, each with ``jobs_done``."""

    def follow(self, owner: LocalUnit) -> str:
        """Take the state of a unit. Return how it has lost a part, for as long as that lasts; else ""."""
        if owner.is_unclear:
            return ""
        before, reason = self._mounted.pop(owner.unit, {}), ""
        parts = {part.unit: part for part in owner.parts if owner.is_up}
        for name in watched_mounts(parts, (owner.unit,)):
            part = parts[name]
            is_lost = part.is_down and before.get(name) == part.jobs_done
            if not part.job and (is_lost or part.is_up):
                self._mounted.setdefault(owner.unit, {})[name] = part.jobs_done
                reason = f"its part {name} {_UNMOUNTED}" if is_lost else reason
        return reason
