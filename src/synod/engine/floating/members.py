# SPDX-License-Identifier: LGPL-2.1-or-later
"""The permit of floating units: this node's claim to their group.

The units of a group run on one node, so their order follows from the states in PID 1, without a quorum or a
peer. Failures are counted and paced as for per-node instances (units/retries.py).
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import IntEnum

from synod.base.ids import UnitName
from synod.base.messages import PRIORITY_NOTICE, MessageId
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import EPOCH_NONE, NodeView
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.units.gates import Gates
from synod.engine.units.instance import Instance
from synod.engine.units.life_cycle import Goal, LifeCycle
from synod.engine.units.node_checks import NodeChecks
from synod.engine.units.retries import Retries
from synod.model.commands import Desired, Release
from synod.model.rows import Grant
from synod.model.spec import UnitSpec
from synod.model.unit_state import AUTO_RESTART
from synod.planner.units.floating import obstacle


class Fitness(IntEnum):
    """Whether this node can run a unit. A unit is no fitter than the units that it needs."""

    UNFIT = 0
    PREPARING = 1
    """A provider outside the group is starting."""
    READY = 2


@dataclass(slots=True)
class _Run:
    revision: int
    """The unit's revision when its last attempt began."""
    is_unblocked: bool = False
    """Whether the units before it let it start."""


class Members:
    """The floating units of this node."""

    def __init__(
        self,
        view: NodeView,
        life: LifeCycle,
        gates: Gates,
        barriers: StopBarriers,
        readiness: Readiness,
        start_check: StartCheck,
        retries: Retries,
        checks: NodeChecks,
        proposals: Proposals,
    ) -> None:
        self._view = view
        self._life = life
        self._gates = gates
        self._barriers = barriers
        self._readiness = readiness
        self._start_check = start_check
        self._retries = retries
        self._checks = checks
        self._proposals = proposals
        self._running: dict[UnitName, _Run] = {}
        """The units that the present claim wants to run."""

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
        if unit in view.defects.aside:
            return False
        here = self._checks.here(self._checks.awaited)
        return not (self._retries.is_pausing(unit) or obstacle(view.state, view.row(unit), here))

    def _fails_check(self, spec: UnitSpec) -> bool:
        return bool(self._checks.rules_out(spec)) and not self._view.row(spec.unit).is_left_alone

    def _provider(self, name: UnitName, spec: UnitSpec) -> Fitness:
        view = self._view
        is_local = name in spec.colocate_with
        if self._serves(name, spec):
            return Fitness.READY
        if spec.is_address_of(name) and self._barriers.stopped_by.get(spec.unit) == name:
            return Fitness.UNFIT
        if is_local and view.is_check_late(name):
            return Fitness.UNFIT
        is_coming = self._is_starting(name) or (not is_local and self._is_expected(name))
        return Fitness.PREPARING if is_coming and view.row(name).spec is not None else Fitness.UNFIT

    def _serves(self, name: UnitName, spec: UnitSpec) -> bool:
        """Whether a provider outside the group is up where the unit needs it, or has done its work there."""
        view, row = self._view, self._view.row(name)
        if self._barriers.is_raised(name) or self._barriers.is_served(name):
            return name not in spec.colocate_with and self._readiness.serves(name, spec, is_sure=True)
        if name in spec.colocate_with:
            return view.is_ready(name) or (row.is_done_on(view.me) and name not in spec.binds_to)
        return self._readiness.serves(name, spec, is_sure=True) or (
            row.is_done and name not in spec.binds_to
        )

    def _is_starting(self, unit: UnitName) -> bool:
        view, seen = self._view, self._view.observed(unit)
        has_job = seen.job in ("start", "restart", "try-restart") and unit in view.open_gates
        is_coming = has_job or view.jobs.is_being_started(unit) or unit in view.unproven
        return is_coming and not seen.sub.startswith(AUTO_RESTART)

    def _is_expected(self, unit: UnitName) -> bool:
        """Whether the cluster is bringing a unit up. Without a lease this node's log may be out of date."""
        view = self._view
        return view.is_current and not view.is_lease_expiring and self._start_check.may_come_up(unit)

    def is_alive(self, unit: UnitName) -> bool:
        """Whether a unit may have a process here. A start job that waits at the closed gate has none."""
        return not self._view.observed(unit).is_still or self._view.jobs.is_being_started(unit)

    def is_ruled_out(self, unit: UnitName) -> bool:
        """Whether a unit is not up, and its failures here make any other node the better choice."""
        return self._view.now < self.ruled_out_until(unit) and not self._view.is_ready(unit)

    def ruled_out_until(self, unit: UnitName) -> int:
        """Return when the failures of a unit cease to count against this node."""
        return self._retries.ruled_out_until(unit)

    def forget_failures(self, units: Collection[UnitName]) -> None:
        """Let this node be tried again at once."""
        self._retries.reset(units)

    # Running a group

    def follow(self, unit: UnitName) -> None:
        """Count the restarts that systemd has made."""
        if unit in self._view.specs and not self._view.observed(unit).is_unclear:
            self._retries.follow(unit)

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
            if unit not in unwanted and unit not in self._view.defects.aside:
                with self._view.defects.confine(unit):
                    is_unblocked = fitness[unit] is Fitness.READY and self._is_next(spec, fitness)
                    self._run(unit, is_unblocked=is_unblocked)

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
        if not all(view.is_ready(name) for name in spec.needed if name in fitness):
            return False
        return not any(
            not view.is_ready(name) and fitness[name] is not Fitness.UNFIT
            if name in fitness
            else self._is_starting(name) or self._is_expected(name)
            for name in view.state.edges.after.get(spec.unit, ())
        )

    def _run(self, unit: UnitName, *, is_unblocked: bool) -> None:
        view, row, seen = self._view, self._view.row(unit), self._view.observed(unit)
        if seen.is_unclear or unit not in view.specs:
            return
        instance, run = self._life.instance(unit), self._running.setdefault(unit, _Run(row.revision))
        run.is_unblocked = is_unblocked
        if not seen.is_down:
            run.revision = row.revision
        if not self._life.advance(instance, self, Goal.RUN):
            return
        self.keep_gate(instance)
        if unit in view.open_gates and not view.jobs.is_stale(unit) and self._life.start(instance):
            run.revision = row.revision
            self._retries.begin(unit)
            text = f"Starting '{unit}', for which this node was elected."
            view.outbox.report(MessageId.UNIT_STARTED, PRIORITY_NOTICE, text, unit)

    def keep_gate(self, instance: Instance) -> None:
        """Set the gate. It is closed if this node's own annotation no longer lets the unit float."""
        view, unit = self._view, instance.unit
        has_begun = instance.is_starting or not view.observed(unit).is_down
        is_open = view.specs[unit].is_floating and (has_begun or self._running[unit].is_unblocked)
        is_open = is_open and self._proposals.proposed_state(unit) is not Desired.STOPPED
        self._gates.set(unit, Grant(instance=0, node=view.me, epoch=EPOCH_NONE), is_open=is_open)

    def ended(self, instance: Instance, end: Release) -> None:
        """Start the unit again, unless it was meant to end. A user's stop has ended the wish to run it."""
        unit, row, run = instance.unit, self._view.row(instance.unit), self._running.get(instance.unit)
        if run is None:
            self._retries.recovers(instance, end)  # a fault counts, although the claim has ended
            self._life.drop(unit)
            return
        was_stopped = instance.fault is None and (end.had_stop_job or instance.attempt.had_stop_job)
        is_due = run.revision != row.revision
        if is_due or ((was_stopped or self._retries.recovers(instance, end)) and not row.is_paused):
            self._life.renew(instance)
        elif instance.fault is None:
            self.keep_gate(instance)
        elif self._view.observed(unit).job == "start":
            self._life.renew(instance)

    # Stopping

    def stop(self, specs: Mapping[UnitName, UnitSpec], units: Collection[UnitName]) -> None:
        """Stop some units of a group, each after those among them that need it or are ordered after it."""
        edges = self._view.state.edges
        for unit in units:
            self._gates.close(unit)
            if self._running.pop(unit, None) is not None:
                self._life.reset(unit)
        order = {unit: place for place, unit in enumerate(specs)}
        for unit in units:
            later = (*edges.before.get(unit, ()), *edges.needed_by.get(unit, ()))
            if not self.is_alive(unit):
                if self._life.find(unit) is not None and unit not in self._life.granted:
                    self._stop(unit)
            elif not any(
                one in units and order[one] > order[unit] and self._is_in_the_way(one) for one in later
            ):
                self._stop(unit)

    def _stop(self, unit: UnitName) -> None:
        """A unit that is set aside stops too, because another node may hold its group by now."""
        with self._view.defects.confine(unit):
            if unit in self._view.defects.aside:
                self._barriers.stops.demand(unit)
            else:
                self._life.advance(self._life.instance(unit), self, Goal.STOP)

    def _is_in_the_way(self, unit: UnitName) -> bool:
        """Whether a stop must be waited for. A unit that cannot be stopped must not keep its group down."""
        view, seen = self._view, self._view.observed(unit)
        is_running = not seen.is_down or view.jobs.is_being_started(unit) or view.jobs.is_stale(unit)
        return (is_running or any(not part.is_down for part in seen.parts)) and unit not in view.stop_failed

    def are_stopped(self, units: Collection[UnitName]) -> bool:
        """Whether another node may start these units, whose gates are closed."""
        return not any(map(self._is_in_the_way, units))
