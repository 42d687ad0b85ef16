# SPDX-License-Identifier: LGPL-2.1-or-later
"""The life cycle of a unit's instance on this node, which is the same for every kind of unit.

The kinds differ in who allows a run and who is told of its end. That is their *permit*: a grant from the log
(exclusive.py), the node itself (per_node.py), or a claim from an election (floating/members.py). A permit
computes a ``Goal`` whenever it reconciles a unit, and starts the unit if advance() finds it idle.

An instance that must be stopped as failed has a *fault*: it has failed its check or lost a part, PID 1 stops
it for a local cause (jobs/stop.py), systemd has restarted it too often, or it is a mount that has ended
without a job. It is stopped with its dependents, which keep their desired state. Its end then counts as a
failure, even if the agent restarts or the permit ends in the meantime. After a mere exit, dependents keep
running as on a single node.

Invariants:

1. A permit hears of an end only when no process of the unit or of its parts is left, and its resources are
   proved to be free (docs/safety.md, 2.2 and 2.6).
2. While a user may have stopped a unit (jobs/intents.py), it is not started, and its end is not judged.

tests/scenarios/test_life_cycle.py plays each stimulus against each kind of unit.
"""

from collections.abc import Mapping
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import Final, Protocol

from synod.base.ids import Epoch, UnitName
from synod.base.messages import PRIORITY_WARNING, MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.context.job_tracker import OnDone
from synod.engine.context.proposals import Proposals, alarm
from synod.engine.context.saved_state import NO_FAULT, SavedStates
from synod.engine.context.stops import Stops
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.effects import Prepare
from synod.engine.protocol.events import JobDone
from synod.engine.units import endings
from synod.engine.units.gates import Gates
from synod.engine.units.instance import Instance, RunState, restore_grants
from synod.engine.units.unfinished_restarts import UnfinishedRestarts
from synod.model.commands import AlarmKind, Desired, Release, StopReason
from synod.model.saved_state import SavedFault
from synod.model.unit_state import RESTART_JOBS, UP_STATES, LocalUnit, hold_of, is_mount, mount_users_of

SPARED_USEC: Final = Usec(2 * USEC_PER_SEC)
"""How long a start job that has replaced a stop job gets to make its request at the gate."""


class Goal(Enum):
    """What a permit wants of an instance at present."""

    RUN = auto()
    """It should run. A start that has never reached the unit does not count."""
    LEAVE = auto()
    """Local commands decide, and the gate is the permit's. Only the hold proves an end without a request."""
    SUSPEND = auto()
    """It must stop, and keeps its permit."""
    STOP = auto()
    """It must stop, and the permit is then told so."""


class Permit(Protocol):
    """Allows the runs of one kind of unit."""

    def keep_gate(self, instance: Instance) -> None:
        """Open or close the gate of a unit that runs or is being started."""

    def ended(self, instance: Instance, end: Release) -> None:
        """Deal with an end. This is repeated until the permit renews, releases or drops the instance."""


class LifeCycle:
    """The instances of this node."""

    def __init__(
        self,
        view: NodeView,
        gates: Gates,
        stops: Stops,
        barriers: StopBarriers,
        proposals: Proposals,
        saved: SavedStates,
    ) -> None:
        self._view = view
        self._gates = gates
        self._stops = stops
        self._barriers = barriers
        self._proposals = proposals
        self._saved = saved
        self.restarts: Final = UnfinishedRestarts(view, saved)
        self._granted: Final = restore_grants(view.me, view.open_gates, saved.runs)
        self.granted: Final[Mapping[UnitName, Instance]] = self._granted
        """The instances that have an epoch. Each step looks at these, and not at the others."""
        self._others: Final[dict[UnitName, Instance]] = view.unit_table()
        for instance in self._granted.values():
            self._restore_fault(instance)

    def instance(self, unit: UnitName, epoch: Epoch = EPOCH_NONE) -> Instance:
        """Return a unit's instance for a grant or without one. Any other instance of the unit is dropped."""
        instance = self.find(unit)
        if instance is None or instance.epoch != epoch:
            self.drop(unit)
            instance = Instance(unit, epoch, handled_revision=self._view.row(unit).revision)
            (self._others if epoch == EPOCH_NONE else self._granted)[unit] = instance
            self._restore_fault(instance)
        return instance

    def find(self, unit: UnitName) -> Instance | None:
        """Return a unit's instance, if it has one."""
        return self._granted.get(unit) or self._others.get(unit)

    def drop(self, unit: UnitName) -> None:
        """Forget the instance of a unit whose permit has ended."""
        if (instance := self._granted.pop(unit, None) or self._others.pop(unit, None)) is not None:
            self.clear_fault(instance)

    def renew(self, instance: Instance) -> None:
        """Forget an end that the permit has dealt with, so that the unit may be started again."""
        self.clear_fault(instance)
        instance.renew()
        self._view.outbox.enqueue([instance.unit])

    # One step

    def advance(self, instance: Instance, permit: Permit, goal: Goal) -> bool:
        """Take the next step. Return whether the instance is *idle*: down, with nothing left to judge."""
        unit, seen, is_idle = instance.unit, self._view.observed(instance.unit), False
        instance.note_job(seen, is_open=unit in self._view.open_gates)
        if goal is Goal.STOP:
            self._stop_for_good(instance, seen, permit)
        elif goal is Goal.SUSPEND:
            self._stop(instance, seen)
        elif (fault := instance.fault or self._find_fault(instance, seen)) is not None:
            self._stop_as_failed(instance, seen, permit, fault)
        elif not seen.is_gone or instance.has_job:
            self._supervise(instance, seen, permit, goal)
        elif seen.load == "masked":
            self._gates.close(unit)  # the next reload drops its annotation, and with that its permit
        elif self._has_run(instance, goal):
            self._judge(instance, permit, goal)
        else:
            is_idle = True
        if seen.parts and unit not in self._view.open_gates:
            self._stops.stop_parts(unit)
        return is_idle

    def start(self, instance: Instance, on_done: OnDone | None = None) -> bool:
        """Request a start job, unless a user may have stopped the unit. Return whether that was done."""
        unit = instance.unit
        self._barriers.forget_stopped_by(unit)
        if self._view.may_be_stopped(unit):
            return False
        instance.start(self._view.jobs.run("start", unit, partial(self._job_done, instance, on_done)))
        return True

    def _job_done(self, instance: Instance, on_done: OnDone | None, done: JobDone) -> None:
        if instance.job == done.job:  # otherwise a later job has replaced it
            if instance.is_stopping and done.result == "canceled":
                self.spare_start(instance.unit)
            instance.job_done(done, self._view.observed(instance.unit))
        if on_done is not None:
            on_done(done)

    def _supervise(self, instance: Instance, seen: LocalUnit, permit: Permit, goal: Goal) -> None:
        """Set the gate of a unit that has a process or a job, which PID 1 may not have reported yet."""
        view, unit = self._view, instance.unit
        if seen.is_unclear:
            return  # it may be stopping: leave the gate as it is until PID 1 replies
        if seen.awaits_check and not instance.has_job:
            return  # the gate is closed, and the instance continues where it was when the stop is proved
        instance.note_activity(seen)
        instance.note_hold(is_judged=instance.has_hold and seen.is_down)
        was_open = unit in view.open_gates
        has_run = not seen.is_down or (seen.has_failed and instance.is_starting)
        hold = view.observed(hold_of(unit))
        instance.attempt.note_hold(seen, hold, runs_behind_gate=has_run and not was_open)
        is_going_down = seen.job == "stop" or (seen.is_down and not seen.job and not instance.has_job)
        # During the boot no job waits at the gate, so PID 1 may have skipped the parts of this start.
        is_incomplete = seen.parts and view.is_booting and seen.is_down and not was_open
        # The second half of a restart must wait for the proof of the stop and for the check of the device.
        is_remounting = is_mount(unit) and seen.job in RESTART_JOBS
        if not (is_going_down or instance.is_stopping or is_incomplete or is_remounting):
            permit.keep_gate(instance)
            instance.attempt.note_gate(seen, was_open=was_open, is_open=unit in view.open_gates)
            if seen.is_up or unit in view.open_gates:
                instance.found_started()
        elif goal is Goal.RUN:
            self._gates.close(unit)  # the next start waits at the gate until this run has no process left
        instance.note_progress(seen)

    # Ends that the agent has not caused

    def _has_run(self, instance: Instance, goal: Goal) -> bool:
        """Whether a unit that is gone has an end to be judged. A start may have gone unobserved."""
        if goal is Goal.LEAVE:
            is_held = self._view.observed(hold_of(instance.unit)).is_up
            instance.note_hold(is_judged=instance.has_hold and is_held, is_read=instance.is_hold_read)
            is_new = (is_held and not instance.has_hold) or self.restarts.has_begun(instance.unit)
            if is_new and instance.state is RunState.WAITING:
                instance.found_started()
        return instance.state is not RunState.WAITING or bool(instance.attempt.failure)

    def _judge(self, instance: Instance, permit: Permit, goal: Goal) -> None:
        """Tell the permit of an end, or reset an attempt that does not count."""
        view, unit, attempt = self._view, instance.unit, instance.attempt
        if not view.may_be_stopped(unit) and not (goal is Goal.LEAVE and self._awaits_hold(instance)):
            # A start that has failed while its provider stopped is repeated when the provider is up again.
            is_void = unit in self._barriers.stopped_by or attempt.is_unsure
            if is_void or endings.was_never_started(view, instance):
                self._reset_attempt(instance)
            elif instance.state is RunState.EXITED:
                pass
            elif goal is Goal.RUN and endings.was_kept_out(view, instance):
                self._reset_attempt(instance)
                attempt.forget_skips()
            else:
                end = endings.own_end(view, instance)
                instance.exited(self._as_proved(instance, end) if goal is Goal.LEAVE else end)
            attempt.note_evaluated()
            self._note_judged(instance)
            if instance.exit_report is not None:
                permit.ended(instance, instance.exit_report)
                return
        if goal is Goal.RUN:
            self._gates.close(unit)

    def _reset_attempt(self, instance: Instance) -> None:
        instance.reset()
        instance.attempt.note_unsure(is_unsure=False)
        self._view.outbox.enqueue([instance.unit])

    def _note_judged(self, instance: Instance) -> None:
        instance.note_hold(is_judged=self._view.observed(hold_of(instance.unit)).is_up)
        self.restarts.forget(instance.unit)

    def _awaits_hold(self, instance: Instance) -> bool:
        """Read the hold again before it serves as the proof of a failure."""
        view, unit, hold = self._view, instance.unit, hold_of(instance.unit)
        is_suspect = view.observed(hold).is_up or self.restarts.has_begun(unit)
        if is_suspect and not (instance.is_hold_read or endings.is_batch(view, unit)):
            instance.note_hold(is_judged=False, is_read=True)
            view.jobs.invalidate(hold)
        return view.jobs.is_stale(hold)

    def _as_proved(self, instance: Instance, end: Release) -> Release:
        """Put an end down to a stop job, unless the hold, a refusal or a restart disproves it.

        A start that has left no hold has ended by itself, unless its stop job was observed.
        """
        if self._view.observed(hold_of(end.unit)).is_up or instance.attempt.was_refused:
            return replace(end, had_stop_job=False)
        if self.restarts.has_begun(end.unit):
            return replace(end, had_stop_job=False, reason="its restart has not started it")
        is_own_end = instance.attempt.lacks_hold and not instance.attempt.had_stop_job
        return end if is_own_end else replace(end, had_stop_job=True)

    # Stops

    def _stop_for_good(self, instance: Instance, seen: LocalUnit, permit: Permit) -> None:
        view, row = self._view, self._view.row(instance.unit)
        if seen.is_up or row.observed.get(view.me) in UP_STATES:  # possibly reported by an earlier agent
            instance.attempt.note_up()
        self._stop(instance, seen)
        if instance.is_restart_superseded(row, seen) and not view.is_shutting_down:
            self.stop_now(instance)
        # If the unit moves to another node, a start job that waits at the closed gate does not delay the
        # end. That job waits until the unit is up elsewhere, as it would on any node without a permit.
        is_parked = seen.is_still and seen.job == "start" and row.is_wanted
        if (seen.is_gone or is_parked) and not instance.has_job:
            fault = instance.fault
            ending = StopReason.STOPPED if fault is None else StopReason.FAILED
            permit.ended(
                instance, endings.report(view, instance, ending, fault.reason if fault else "it was stopped")
            )

    def _stop_as_failed(
        self, instance: Instance, seen: LocalUnit, permit: Permit, fault: SavedFault
    ) -> None:
        view, unit = self._view, instance.unit
        has_just_ended = instance.state is RunState.RUNNING and seen.is_down and not seen.job
        self._stop(instance, seen)
        if has_just_ended and view.observed(hold_of(unit)).is_up and endings.stops_dependents(view, unit):
            self.stop_now(instance)
        elif seen.is_still and seen.job in ("", "start") and not instance.has_job:  # it waits at the gate
            self._note_judged(instance)
            permit.ended(instance, endings.report(view, instance, StopReason.FAILED, fault.reason))

    def _stop(self, instance: Instance, seen: LocalUnit) -> None:
        view, unit = self._view, instance.unit
        self._gates.close(unit)
        instance.reset()
        if seen.is_gone:
            return
        cancels = self._may_cancel_start(instance, seen)
        is_spared = seen.job == "start" and view.now < instance.spared_until
        is_spared = is_spared and not (view.row(unit).is_wanted or view.must_stop_for_lease(unit))
        if not is_spared and (cancels or not instance.has_job):
            on_done = partial(self._job_done, instance, None)
            self._note_stop_job(instance, self._stops.demand(unit, on_done, cancels_start=cancels))

    def _may_cancel_start(self, instance: Instance, seen: LocalUnit) -> bool:
        """Whether a stop job may replace a start job that makes no request, and might never end.

        The start of a oneshot without RemainAfterExit= is its work. If that unit is still wanted, it may
        finish, so that no work is left half done. So may a start that is merely unneeded, as in systemd.
        """
        row = self._view.row(instance.unit)
        is_unrequested_stop = row.desired is Desired.STOPPED and row.may_be_pulled_in
        is_unneeded = is_unrequested_stop and row.spec is not None and row.spec.stops_when_unneeded
        is_working = not seen.is_down and (is_unneeded or (seen.is_batch and row.is_due))
        is_admitted = instance.is_start_admitted and not row.is_wanted
        return (seen.job == "start" if instance.is_starting else is_admitted) and not is_working

    def stop_now(self, instance: Instance, on_done: OnDone | None = None) -> bool:
        """Replace whatever job a unit has by a stop job, which also reaches its hold and its dependents.

        The instance must have been reset, or have exited. Returns whether the job was requested.
        """
        job = self._stops.force(instance.unit, partial(self._job_done, instance, on_done))
        self._note_stop_job(instance, job)
        return job is not None

    def _note_stop_job(self, instance: Instance, job: int | None) -> None:
        if job is not None:
            instance.stop(job)
            if is_mount(instance.unit) and instance.epoch != EPOCH_NONE:
                # PID 1 loads the unit for the proof while umount(8) runs.
                self._view.outbox.put(Prepare(unit=mount_users_of(instance.unit)))

    # Faults

    def _find_fault(self, instance: Instance, seen: LocalUnit) -> SavedFault | None:
        if reason := endings.unmounted(self._view, instance):
            instance.attempt.note_up()
            self.lose(instance.unit, reason)
        elif seen.failed_part and not (instance.has_job or self._view.row(seen.unit).is_left_alone):
            instance.attempt.note_up()
            self._note_fault(instance, f"its part {seen.failed_part} has failed")
        return instance.fault

    def fail(self, unit: UnitName, reason: str, *, rules_out_node: bool = False) -> None:
        """Have a unit stopped as failed, if it is running here."""
        instance = self._current(unit)
        if instance is None or instance.state is not RunState.RUNNING:
            return
        if is_mount(unit):
            self.lose(unit, reason, rules_out_node=rules_out_node)
        elif self._note_fault(instance, reason, rules_out_node=rules_out_node):
            text = f"Stopping '{unit}': {reason}."
            self._view.outbox.report(MessageId.UNIT_UNHEALTHY, PRIORITY_WARNING, text, unit)

    def lose(self, unit: UnitName, reason: str, *, rules_out_node: bool = False) -> None:
        """Like fail(), in any state. Under a grant, an alarm shows the failure until the release does.

        With ``rules_out_node`` the failure counts as if the unit had reached FailureLimit= here.
        """
        view, instance = self._view, self._current(unit)
        is_new = instance is not None and self._note_fault(instance, reason, rules_out_node=rules_out_node)
        if is_new and unit in self._granted:
            text, kind = f"'{unit}' has failed on {view.me}: {reason}.", AlarmKind.UNHEALTHY
            message_id = MessageId.UNIT_UNHEALTHY
            alarm(view, self._proposals, message_id, text, unit, kind=kind, priority=PRIORITY_WARNING)

    def fail_start(self, unit: UnitName, reason: str) -> None:
        """Fail a unit that is down, because it cannot start here."""
        if (instance := self._current(unit)) is not None:
            self._note_fault(instance, reason)

    def has_fault(self, unit: UnitName) -> bool:
        """Whether a unit is being stopped as failed, or its grant is being released for that."""
        instance = self._current(unit)
        return instance is not None and instance.fault is not None

    def _current(self, unit: UnitName) -> Instance | None:
        """Return a unit's instance, unless that belongs to an earlier grant."""
        instance, grant = self.find(unit), self._view.grant(unit)
        if instance is None and self._view.row(unit).is_per_node:
            return self.instance(unit)  # a new agent may hear of its stop before it has reconciled it
        epoch = EPOCH_NONE if grant is None else grant.epoch
        return instance if instance is not None and instance.epoch == epoch else None

    def _note_fault(self, instance: Instance, reason: str, *, rules_out_node: bool = False) -> bool:
        if instance.fault is not None or instance.state is RunState.RELEASING:
            return False
        fault = SavedFault(
            reason=" ".join(reason.split()),
            rules_out_node=rules_out_node,
            epoch=instance.epoch,
            was_up=instance.attempt.was_up,
        )
        instance.note_fault(fault)
        self._saved.save(instance.unit, fault)
        self._view.outbox.enqueue([instance.unit])
        return True

    def _restore_fault(self, instance: Instance) -> None:
        fault = self._saved.fault(instance.unit)
        if fault.reason and fault.epoch == instance.epoch:
            instance.note_fault(fault)
            if fault.was_up:
                instance.attempt.note_up()

    def clear_fault(self, instance: Instance) -> None:
        """Forget a fault, because it was dealt with or a request has overtaken it."""
        if instance.fault is not None:
            instance.note_fault(None)
            self._saved.save(instance.unit, NO_FAULT)

    # What the jobs of users show

    def gate_passed(self, unit: UnitName) -> None:
        """Record that a start has waited at the gate until it was open."""
        if (instance := self.find(unit)) is not None:
            instance.attempt.note_gate_passed()

    def spare_start(self, unit: UnitName) -> None:
        """Leave a start job alone that has replaced a stop job, so that its gate can make a request."""
        if (instance := self.find(unit)) is not None:
            until = Usec(self._view.now + SPARED_USEC)
            instance.spare_start(until)
            self._view.wake(self, unit, until)

    def reset(self, unit: UnitName) -> None:
        """Abandon the attempt after a user's stop, so that the stop is not taken for an exit.

        A later start request may supersede the stop, and the unit must then start again.
        """
        if (instance := self.find(unit)) is not None:
            instance.reset()
        self._view.outbox.enqueue([unit])
