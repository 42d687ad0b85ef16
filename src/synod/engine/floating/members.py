# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts and stops this node's instances of floating units, in the order of their dependencies.

The units of a group run on one node, so their order follows from the states in PID 1, without a quorum or a
peer. Failures are counted and paced as for per-node instances (units/instance_recovery.py).
"""

from collections.abc import Callable, Collection, Mapping
from enum import IntEnum
from typing import Final

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.protocol.events import JobDone
from synod.engine.units.gates import Gates
from synod.engine.units.instance_recovery import InstanceRecovery
from synod.engine.units.node_checks import NodeChecks
from synod.model.commands import Desired
from synod.model.rows import Grant
from synod.model.spec import UnitSpec
from synod.model.unit_state import AUTO_RESTART, DOWN_JOBS, hold_of
from synod.planner.units.floating import obstacle


class Fitness(IntEnum):
    """Whether this node can run a unit. A unit is no fitter than the units that it needs."""

    UNFIT = 0
    PREPARING = 1
    """A provider outside the group is starting."""
    READY = 2


class Members:
    """The floating units of this node."""

    def __init__(
        self,
        view: NodeView,
        gates: Gates,
        barriers: StopBarriers,
        readiness: Readiness,
        start_check: StartCheck,
        recovery: InstanceRecovery,
        checks: NodeChecks,
        is_deferred: Callable[[UnitName], bool],
    ) -> None:
        """``is_deferred`` tells whether an administrator may have stopped a unit, unknown to the log."""
        self._view = view
        self._gates = gates
        self._barriers = barriers
        self._readiness = readiness
        self._start_check = start_check
        self._recovery: Final = recovery
        self._checks = checks
        self._is_deferred = is_deferred
        self._attempted: dict[UnitName, int] = {}
        """The units that have run under the present claim, each with its revision then."""
        self._ended: dict[UnitName, None] = {}
        """Those of them whose end has been counted as a failure."""

    # Whether units can run here

    def fitness(
        self, specs: Mapping[UnitName, UnitSpec], wanted: Collection[UnitName]
    ) -> dict[UnitName, Fitness]:
        """Rate the units of a group, which ``specs`` lists with the providers first."""
        found: dict[UnitName, Fitness] = {}
        for unit, spec in specs.items():
            own = Fitness.READY if unit in wanted and self._may_run(spec) else Fitness.UNFIT
            named = (*spec.needed, *spec.colocate_with)
            found[unit] = min((own, *(self._provider(name, spec) for name in named if name not in specs)))
        before = None
        while found != before:  # a unit may follow one that starts after it
            before = dict(found)
            for unit, spec in specs.items():
                named = (unit, *spec.needed, *spec.colocate_with)
                found[unit] = min(found[name] for name in named if name in specs)
        return found

    def _may_run(self, spec: UnitSpec) -> bool:
        view, unit, own = self._view, spec.unit, self._view.specs.get(spec.unit)
        if self.is_alive(unit):  # as for any unit, a new annotation or another attribute stops no instance
            return not self._fails_check(spec)
        has_files = own is not None and own.is_floating and unit not in view.errors
        if not has_files or view.has_outdated_files or view.observed(unit).load == "masked":
            return False
        here = self._checks.here(self._checks.awaited)
        return not (self._recovery.is_pausing(unit) or obstacle(view.state, view.row(unit), here))

    def _fails_check(self, spec: UnitSpec) -> bool:
        return bool(self._checks.rules_out(spec)) and not self._view.row(spec.unit).is_left_alone

    def _provider(self, name: UnitName, spec: UnitSpec) -> Fitness:
        view = self._view
        is_local = name in spec.colocate_with
        if self._serves(name, spec):
            return Fitness.READY
        if spec.is_address_of(name) and self._barriers.stopped_by.get(spec.unit) == name:
            return Fitness.UNFIT
        is_coming = self._is_starting(name) or (not is_local and self._is_expected(name))
        return Fitness.PREPARING if is_coming and view.row(name).spec is not None else Fitness.UNFIT

    def _serves(self, name: UnitName, spec: UnitSpec) -> bool:
        """Whether a provider outside the group is up where the unit needs it, or has done its work there."""
        view, row = self._view, self._view.row(name)
        if self._barriers.is_raised(name) or self._barriers.is_served(name):
            return name not in spec.colocate_with and self._readiness.serves(name, spec, is_sure=True)
        if name in spec.colocate_with:
            return view.observed(name).is_up or (row.is_done_on(view.me) and name not in spec.binds_to)
        return self._readiness.serves(name, spec, is_sure=True) or (
            row.is_done and name not in spec.binds_to
        )

    def _is_starting(self, unit: UnitName) -> bool:
        view, seen = self._view, self._view.observed(unit)
        has_job = seen.job in ("start", "restart", "try-restart") and unit in view.open_gates
        return (has_job or view.jobs.is_being_started(unit)) and not seen.sub.startswith(AUTO_RESTART)

    def _is_expected(self, unit: UnitName) -> bool:
        """Whether the cluster is bringing a unit up. Without a lease this node's log may be out of date."""
        view = self._view
        return view.is_current and not view.is_lease_expiring and self._start_check.may_come_up(unit)

    def is_alive(self, unit: UnitName) -> bool:
        """Whether a unit may have a process here. A start job that waits at the closed gate has none."""
        return not self._view.observed(unit).is_still or self._view.jobs.is_being_started(unit)

    def is_ruled_out(self, unit: UnitName) -> bool:
        """Whether a unit is not up, and its failures here make any other node the better choice."""
        return self._view.now < self.ruled_out_until(unit) and not self._view.observed(unit).is_up

    def ruled_out_until(self, unit: UnitName) -> int:
        """Return when the failures of a unit cease to count against this node."""
        return self._recovery.ruled_out_until(unit)

    def forget_failures(self, units: Collection[UnitName]) -> None:
        """Let this node be tried again at once."""
        self._recovery.reset(units)

    # Running a group

    def follow(self, unit: UnitName, *, is_wanted: bool) -> None:
        """Count the end of a unit that is to run here as a failure, unless a stop job has caused it."""
        if unit in self._view.specs and not self._view.observed(unit).is_unclear:
            is_wanted = is_wanted and unit in self._attempted and unit not in self._barriers.stopped_by
            if self._recovery.reconcile(unit, is_wanted=is_wanted):
                self._ended[unit] = None

    def run(
        self,
        specs: Mapping[UnitName, UnitSpec],
        wanted: Collection[UnitName],
        fitness: Mapping[UnitName, Fitness],
    ) -> None:
        """Start the units of a group that this node holds, and stop those that must not run."""
        unwanted: dict[UnitName, None] = {}
        count = -1
        while len(unwanted) != count:  # a unit may follow one that starts after it
            count = len(unwanted)
            for unit, spec in specs.items():
                if (
                    unit not in wanted
                    or self._fails_check(spec)
                    or self._has_lost_provider(spec, specs, unwanted)
                ):
                    unwanted[unit] = None
        self.stop(specs, unwanted)
        for unit, spec in specs.items():
            if unit not in unwanted:
                self._run(unit, is_unblocked=fitness[unit] is Fitness.READY and self._is_next(spec, fitness))

    def _has_lost_provider(
        self, spec: UnitSpec, specs: Collection[UnitName], unwanted: Collection[UnitName]
    ) -> bool:
        """Whether a unit must stop with a provider. As in systemd, Requires= outlasts a crash."""
        view = self._view
        for name in (*spec.needed, *spec.colocate_with):
            is_up = view.observed(name).is_up if name in specs else self._is_up_for(name, spec)
            is_stopped = view.row(name).desired is Desired.STOPPED and name not in specs
            if name in unwanted or (not is_up and (is_stopped or name in spec.binds_to)):
                return True
        return False

    def _is_up_for(self, name: UnitName, spec: UnitSpec) -> bool:
        return self._view.observed(name).is_up or self._readiness.serves(name, spec)

    def _is_next(self, spec: UnitSpec, fitness: Mapping[UnitName, Fitness]) -> bool:
        """Whether the units of the group that a unit needs are up, and no earlier unit is about to start."""
        view = self._view
        if not all(view.observed(name).is_up for name in spec.needed if name in fitness):
            return False
        return not any(
            not view.observed(name).is_up and fitness[name] is not Fitness.UNFIT
            if name in fitness
            else self._is_starting(name) or self._is_expected(name)
            for name in view.state.edges.after.get(spec.unit, ())
        )

    def _run(self, unit: UnitName, *, is_unblocked: bool) -> None:
        view, seen, revision = self._view, self._view.observed(unit), self._view.row(unit).revision
        if seen.is_unclear or unit not in view.specs:
            return
        if seen.job == "stop" or view.jobs.is_being_stopped(unit) or self._is_deferred(unit):
            self._gates.close(unit)
        elif self.is_alive(unit):
            self._attempted.setdefault(unit, revision)
            if not seen.is_down:
                self._open(unit)
            self._stop_parts(unit)
        elif is_unblocked and self._is_due(unit):
            self._open(unit)
            self._start(unit)
        elif not is_unblocked:
            self._gates.close(unit)

    def _is_due(self, unit: UnitName) -> bool:
        """Whether a unit that is down may start. Only a stop job ends its hold, so else it has failed."""
        view, row, hold = self._view, self._view.row(unit), self._view.observed(hold_of(unit))
        if view.jobs.is_stale(unit) or view.jobs.is_stale(hold.unit):
            return False
        if self._attempted.get(unit) != row.revision or view.observed(unit).job == "start":
            return True
        has_ended = unit in self._ended or unit in self._barriers.stopped_by or hold.is_gone
        return has_ended and not row.is_paused

    def _open(self, unit: UnitName) -> None:
        """Open a gate, unless this node's own annotation no longer lets the unit float."""
        view = self._view
        self._gates.set(
            unit, Grant(instance=0, node=view.me, epoch=EPOCH_NONE), is_open=view.specs[unit].is_floating
        )

    def _start(self, unit: UnitName) -> None:
        view = self._view
        self._attempted[unit] = view.row(unit).revision
        self._ended.pop(unit, None)
        self._barriers.forget_stopped_by(unit)
        view.jobs.run("start", unit, self._start_done)
        self._recovery.note_start(unit)
        text = f"Starting '{unit}', for which this node was elected."
        view.outbox.report(MessageId.UNIT_STARTED, PRIORITY_NOTICE, text, unit)

    def _start_done(self, done: JobDone) -> None:
        unit = done.unit.unit
        if done.refusal or done.result in ("error", "dependency"):
            # The unit has not run, so neither its state nor its hold shows this failure.
            reason = done.refusal or f"its start job ended with result '{done.result}'"
            self._recovery.lose(unit, reason, rules_out_node=True)
        elif not done.unit.is_up:
            self._view.jobs.invalidate(hold_of(unit))  # the hold's start may not have been observed yet

    # Stopping

    def stop(self, specs: Mapping[UnitName, UnitSpec], units: Collection[UnitName]) -> None:
        """Stop some units of a group, each after those among them that need it or are ordered after it."""
        view, edges = self._view, self._view.state.edges
        for unit in units:
            self._gates.close(unit)
            self._attempted.pop(unit, None)
            self._ended.pop(unit, None)
        order = {unit: place for place, unit in enumerate(specs)}
        for unit in filter(self.is_alive, units):
            seen = view.observed(unit)
            later = (*edges.before.get(unit, ()), *edges.needed_by.get(unit, ()))
            if any(one in units and order[one] > order[unit] and self._is_in_the_way(one) for one in later):
                continue
            is_left_to_pid1 = view.is_shutting_down and not view.is_rescuing
            is_stopping = seen.job in DOWN_JOBS or view.jobs.is_being_stopped(unit) or is_left_to_pid1
            if seen.is_unclear or is_stopping or unit in view.stop_failed:
                continue
            if seen.is_down and not (seen.job == "start" and view.jobs.is_being_started(unit)):
                self._stop_parts(unit)
            elif seen.active != "deactivating" and self._barriers.is_clear(unit):
                view.jobs.stop(unit)

    def _stop_parts(self, unit: UnitName) -> None:
        """Stop the parts of a unit that is down. PID 1 does so only for a stop job of that unit."""
        view, seen = self._view, self._view.observed(unit)
        for part in seen.parts if seen.is_down and not seen.job else ():
            is_stopping = part.job in DOWN_JOBS or view.jobs.is_being_stopped(part.unit)
            if part.is_up and not (is_stopping or part.unit in view.stop_failed):
                view.jobs.stop(part.unit)

    def _is_in_the_way(self, unit: UnitName) -> bool:
        """Whether a stop must be waited for. A unit that cannot be stopped must not keep its group down."""
        view, seen = self._view, self._view.observed(unit)
        is_running = not seen.is_down or view.jobs.is_being_started(unit) or view.jobs.is_stale(unit)
        return (is_running or any(not part.is_down for part in seen.parts)) and unit not in view.stop_failed

    def are_stopped(self, units: Collection[UnitName]) -> bool:
        """Whether another node may start these units, whose gates are closed."""
        return not any(map(self._is_in_the_way, units))
