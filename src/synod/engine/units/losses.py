# SPDX-License-Identifier: LGPL-2.1-or-later
"""The loss of an instance: the end of a unit that must stay active, which nobody has requested.

``must_stay_active()`` in model/unit_state.py selects the units; nothing here depends on their type. An
instance is *lost* if it goes down without a job, if PID 1 stops it because a unit that it is bound to has
ended, or if its check fails. The controller in exclusive.py then does the same in each case:

1. It raises an alarm, which lasts until the fail count in the log shows the failure.
2. It stops the instance and its dependents, which keep their desired state. It repeats a stop that fails.
3. It releases the grant as failed, and the cluster recovers the unit (model/unit_recovery.py).
"""

from synod.base.ids import UnitName
from synod.early.unit_names import unescape
from synod.engine.context.view import NodeView
from synod.engine.units.exclusive_state import ExclusiveRun, RunState
from synod.model.spec import Reaction
from synod.model.unit_state import hold_of, must_stay_active


def unrequested_end(view: NodeView, unit: UnitName, run: ExclusiveRun) -> str:
    """Return how a unit that must stay active has gone down without a job; "" if it has not.

    The hold is the evidence: every stop job stops it before the unit.
    """
    seen, attempt = view.observed(unit), run.attempt
    if not (must_stay_active(unit) and run.state is RunState.RUNNING and seen.is_down and not seen.job):
        return ""
    was_up = attempt.was_up or (attempt.is_inherited and seen.active == "inactive" and not seen.was_skipped)
    was_skipped = seen.was_skipped and attempt.was_gate_closed  # the second half of a restart
    if not was_up or was_skipped or not view.observed(hold_of(unit)).is_up:
        return ""
    return f"result '{seen.result}'" if seen.has_failed else "it was unmounted without a stop request"


def binding_loss(ended: UnitName, node: str) -> str:
    """Return the reason for the loss of a unit that PID 1 stops after the end of the unit ``ended``."""
    if ended.endswith(".device"):
        return f"its device /{unescape(ended.removesuffix('.device'))} has disappeared from {node}"
    return f"systemd stopped it after {ended} had ended (BindsTo=)"


def stops_dependents(view: NodeView, unit: UnitName) -> bool:
    """Whether a lost unit that is already down gets a stop job, which stops its dependents.

    On a single node they would keep running, and a service would write into the empty mount point.
    """
    row = view.row(unit)
    return not row.is_left_alone and row.spec is not None and row.spec.when_failed is not Reaction.IGNORE
