# SPDX-License-Identifier: LGPL-2.1-or-later
"""Why an instance is down: it has failed, it has finished, a stop job has ended it, or it has never run.

Every unit but a batch unit must stay active; see ``is_batch()``. The end of an instance of any kind is
described by a ``Release``, so that ``unit_recovery.is_loss()`` is the one test of whether it is recovered.

The hold shows how an instance has ended, even to a new agent. It becomes active after each start that leaves
the unit running. If the gate is open, it also does so after a start that failed or was skipped. Only a stop
job ends it. So an instance that is down while its hold is active has ended by itself.
"""

from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.engine.context.view import NodeView
from synod.engine.units.instance import Instance, RunState
from synod.model.commands import FINISHED_NORMALLY, SKIPPED, Release, StopReason
from synod.model.failures import is_handler, namesake_triggers
from synod.model.spec import Reaction
from synod.model.unit_state import UP_STATES, LocalUnit, hold_of, is_mount, watched_mounts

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


def report(view: NodeView, instance: Instance, ending: StopReason, reason: str) -> Release:
    """Describe the end of an instance."""
    unit, attempt, seen = instance.unit, instance.attempt, view.observed(instance.unit)
    has_worked, is_meant_to_end = _has_worked(view, instance), is_batch(view, unit)
    was_up = attempt.was_up or has_worked
    return Release(
        unit=unit,
        node=view.me,
        epoch=instance.epoch,
        ending=ending,
        reason=reason,
        was_up=was_up,
        was_skipped=seen.was_skipped and not (was_up or attempt.was_canceled),
        # A daemon that exits at once looks like a oneshot in PID 1's signals.
        has_worked=has_worked and (is_meant_to_end or not view.row(unit).is_recovered),
        is_unclean=attempt.is_unclean(ending, seen),
        is_failed_oneshot=seen.is_failed_oneshot
        or (attempt.is_failed_oneshot and ending is StopReason.FAILED),
        is_batch=is_meant_to_end,
        rules_out_node=instance.fault is not None and instance.fault.rules_out_node,
    )


def own_end(view: NodeView, instance: Instance) -> Release:
    """Describe the end of an instance that the agent has not stopped."""
    unit, attempt, seen = instance.unit, instance.attempt, view.observed(instance.unit)
    if attempt.has_failed(seen):
        return report(view, instance, StopReason.FAILED, attempt.failure or seen.failure_text)
    has_run = attempt.was_up or _has_worked(view, instance)
    reason = FINISHED_NORMALLY if has_run else "its start was skipped or canceled"
    end = report(view, instance, StopReason.FINISHED, reason)
    if end.is_batch or not view.row(unit).is_recovered:
        return end
    if end.was_skipped:
        return replace(end, reason=SKIPPED, rules_out_node=True)
    if attempt.was_canceled:
        return replace(end, reason="its start was canceled", had_stop_job=True)
    hold = view.observed(hold_of(unit))
    if hold.has_failed or (attempt.is_inherited and hold.is_gone):
        return replace(end, reason="it was stopped while no agent ran", had_stop_job=True)
    return replace(end, reason=EXITED)


def was_never_started(view: NodeView, instance: Instance) -> bool:
    """Whether the agent that opened the gate may have died before PID 1 received its start job.

    The hold is active if the unit exited by itself, and failed after a stop job that no agent observed.
    """
    attempt, hold = instance.attempt, view.observed(hold_of(instance.unit))
    has_no_trace = view.observed(instance.unit).active == hold.active == "inactive" and not hold.job
    return attempt.is_inherited and not attempt.has_begun and has_no_trace


def was_kept_out(view: NodeView, instance: Instance) -> bool:
    """Whether PID 1 may have skipped the start because the gate was closed.

    The grant, provider or lease that was missing then may be present now.
    """
    attempt, seen = instance.attempt, view.observed(instance.unit)
    has_finished = attempt.was_up and not seen.was_skipped and is_batch(view, instance.unit)
    is_clean = not (attempt.has_failed(seen) or has_finished or _has_worked(view, instance))
    was_without_lease = attempt.is_inherited and seen.was_skipped  # a new agent has no lease yet
    return is_clean and (attempt.was_gate_closed or attempt.was_gate_late or was_without_lease)


def _has_worked(view: NodeView, instance: Instance) -> bool:
    """Whether a oneshot has succeeded although it was never observed to be up.

    PID 1 signals the success only once. If no agent was running at that time, the active hold proves it.
    So does a hold that is being stopped, as in a shutdown, because its unit is stopped only after it.
    """
    unit, attempt, seen = instance.unit, instance.attempt, view.observed(instance.unit)
    is_over = attempt.is_inherited and seen.active == "inactive" and not seen.was_skipped
    is_held = view.observed(hold_of(unit)).active in (*UP_STATES, "deactivating")
    is_over = is_over and is_held and not view.row(unit).has_been_up
    # After a refused job, PID 1 still shows the outcome of the job before it.
    return (seen.has_worked or is_over) and not (attempt.was_up or attempt.refusal)


def unmounted(view: NodeView, instance: Instance) -> str:
    """Return how a mount has gone down without a job; "" if it has not."""
    unit, attempt, seen = instance.unit, instance.attempt, view.observed(instance.unit)
    if not (is_mount(unit) and instance.state is RunState.RUNNING and seen.is_down and not seen.job):
        return ""
    was_up = attempt.was_up or (attempt.is_inherited and seen.active == "inactive" and not seen.was_skipped)
    was_skipped = seen.was_skipped and attempt.was_gate_closed  # the second half of a restart
    if not was_up or was_skipped or not view.observed(hold_of(unit)).is_up:
        return ""
    return seen.failure_text if seen.has_failed else f"it {_UNMOUNTED}"


def stops_dependents(view: NodeView, unit: UnitName) -> bool:
    """Whether a unit with a fault that is already down gets a stop job, which stops its dependents.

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
