# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutations of the engine: each patches in one deliberate fault."""

from dataclasses import replace

from synod.base.ids import Index, NodeName, UnitName
from synod.base.usec import Usec
from synod.engine.context.view import NodeView
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCause, StopCauses
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.watchdog import WatchdogControl
from synod.engine.jobs.desired_state import BootRequests
from synod.engine.jobs.stop import StopRequests
from synod.engine.protocol.messages import LeaseReply
from synod.engine.units.exclusive import ExclusiveController
from synod.engine.units.gates import StartLocks
from synod.log.protocol.effects import Persist
from synod.log.raft.replication import Replication
from synod.model.commands import NodeState, Plan, Proof, SetDesired
from synod.model.rows import Grant, NodeRow
from synod.model.state import Change, ClusterState
from synod.model.unit_state import LocalUnit, hold_of
from synod.sim.machine.disk import Answer, Disk, Saved
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import MSEC, SEC
from tests.tools.simtest.checks.scenarios import Patch


def answers_barriers_at_once(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_missing", lambda self, own: [])


def serves_barriers_without_waiting(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_is_in_the_way", lambda self, provider, unit: False)
    patch.setattr(StopBarriers, "_stop_done", lambda self, done: None)
    serve = StopBarriers._serve_further

    def serve_further(self: StopBarriers, served: object) -> None:
        served.jobs.clear()  # type: ignore[attr-defined]
        serve(self, served)  # type: ignore[arg-type]

    patch.setattr(StopBarriers, "_serve_further", serve_further)


def opens_gates_before_providers_are_up(patch: Patch) -> None:
    patch.setattr(StartCheck, "may_start", lambda self, unit, is_running=False: True)


def waits_for_no_earlier_start(patch: Patch) -> None:
    patch.setattr(StartCheck, "_has_job", lambda self, unit: False)


def keeps_the_watchdog_in_a_pause(patch: Patch) -> None:
    patch.setattr(NodeView, "may_withdraw_watchdog", False)
    patch.setattr("synod.engine.fencing.pause.unconfirmed", lambda state: [])


def waits_for_no_turn(patch: Patch) -> None:
    patch.setattr(StartLocks, "try_acquire", lambda self, unit, grant: True)


def gives_turns_back_unused(patch: Patch) -> None:
    patch.setattr(StartCheck, "is_kept_down", lambda self, unit: True)


def takes_any_instance_for_enough(patch: Patch) -> None:
    patch.setattr(Readiness, "suffice", lambda self, holders, provider, spec: bool(holders))


def waits_for_no_later_stop(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_awaits_ordered_stops", lambda self, served: False)


def takes_providers_for_up(patch: Patch) -> None:
    patch.setattr(Readiness, "is_up", lambda self, unit: True)
    patch.setattr(Readiness, "is_confirmed", lambda self, unit: True)
    patch.setattr(Readiness, "serves", lambda self, provider, spec, *, is_sure=False: True)


def starts_beside_what_conflicts(patch: Patch) -> None:
    patch.setattr(StartCheck, "has_conflict", lambda self, unit: False)


def exports_before_the_unit_is_up(patch: Patch) -> None:
    look = Publisher.reconcile

    def too_early(self: Publisher, unit: UnitName) -> None:
        seen, hold = self._view.observed(unit), self._view.observed(hold_of(unit))
        if seen.active == "activating":
            self._view.observed_units[unit] = LocalUnit(unit=unit, active="active", is_populated=True)
            self._view.observed_units[hold.unit] = LocalUnit(unit=hold.unit, active="active")
        look(self, unit)
        self._view.observed_units[unit], self._view.observed_units[hold.unit] = seen, hold

    patch.setattr(Publisher, "reconcile", too_early)


def judges_before_it_knows(patch: Patch) -> None:
    patch.setattr(NodeView, "can_classify_stops", True)


def releases_before_the_cgroup_is_empty(patch: Patch) -> None:
    patch.setattr(LocalUnit, "is_gone", property(lambda self: self.is_down and not self.job))


def keeps_grants_over_a_reboot(patch: Patch) -> None:
    class Sticky(dict[str, int]):
        def clear(self) -> None:
            del self["booted"]

    make = Machine.__init__

    def init(self: Machine, *arguments: object) -> None:
        make(self, *arguments)  # type: ignore[arg-type]
        self.run = Sticky()
        self.run["booted"] = 0

    patch.setattr(Machine, "__init__", init)


def forgets_that_a_grant_exists(patch: Patch) -> None:
    apply = ClusterState._plan

    def plan(self: ClusterState, command: Plan, index: int) -> Change:
        for revoke in command.revokes:
            self.rows[revoke.unit].grants.pop(revoke.instance, None)
        return apply(self, command, index)

    patch.setattr(ClusterState, "_plan", plan)


def acts_on_the_replay(patch: Patch) -> None:
    def is_current(self: NodeView) -> bool:
        row = self.state.nodes.get(self.me)
        return row is not None and row.state in (NodeState.ONLINE, NodeState.LEAVING)

    def grant(self: NodeView, unit: UnitName) -> Grant | None:
        return self.row(unit).grant_on(self.me)

    patch.setattr(NodeView, "is_current", property(is_current))
    patch.setattr(NodeView, "grant", grant)


def never_stops_bound_units(patch: Patch) -> None:
    patch.setattr(Mirrors, "_unbind", lambda self, provider, users, is_behind: None)
    run = Mirrors._run

    def starts_only(self: Mirrors, verb: str, provider: UnitName, unit: UnitName) -> None:
        if verb == "start":
            run(self, verb, provider, unit)

    patch.setattr(Mirrors, "_run", starts_only)


def syncs_nothing(patch: Patch) -> None:
    def write(self: Disk, persist: Persist, answer: Answer, saved: Saved) -> None:
        self._clock.after(MSEC, lambda: answer(persist.seq, ""))

    patch.setattr(Disk, "write", write)


def takes_suspicion_for_a_proof(patch: Patch) -> None:
    prove = FailureDetector._prove

    def too_early(self: FailureDetector, name: NodeName, row: NodeRow) -> None:
        if self._suspicions.accusers(name):
            self._fencing.proved(name, row, Proof.LEASE, "gossip says so")
        prove(self, name, row)

    patch.setattr(FailureDetector, "_prove", too_early)


def starts_nothing(patch: Patch) -> None:
    patch.setattr(ExclusiveController, "_start", lambda self, unit, grant, run: None)


def ends_leases_early(patch: Patch) -> None:
    patch.setattr(LeaseTiming, "takeover", property(lambda self: Usec(1 * SEC)))


def counts_a_silent_node_as_stopped(patch: Patch) -> None:
    def prove(self: FailureDetector, name: NodeName, row: NodeRow) -> None:
        self._fencing.proved(name, row, Proof.DEVICE, "it is silent")

    patch.setattr(FailureDetector, "_prove", prove)


def answers_leases_unconfirmed(patch: Patch) -> None:
    def confirm(self: Lease) -> None:
        queued, self._queued = self._queued, []
        for peer, request in queued:
            self._replied_at[peer] = self._view.now
            if peer == self._view.me:
                self.receive_reply(LeaseReply(nonce=request.nonce))
            else:
                self._view.outbox.send(peer, LeaseReply(nonce=request.nonce))

    patch.setattr(Lease, "_start_round", confirm)


def counts_leases_from_the_answer(patch: Patch) -> None:
    def receive(self: Lease, message: LeaseReply) -> None:
        self._base = self._view.now

    patch.setattr(Lease, "receive_reply", receive)


def arms_no_watchdog(patch: Patch) -> None:
    patch.setattr(WatchdogControl, "_reconcile_watchdog", lambda self, may_run_any: None)
    patch.setattr(WatchdogControl, "_covers_lease", True)


def counts_the_deadline_from_now(patch: Patch) -> None:
    """The lease began when its request was sent, which is earlier."""
    deadline = property(lambda self: self._view.now + self.timing.lease + self.timing.spare)
    patch.setattr(Lease, "watchdog_deadline", deadline)


def believes_devices_that_fail(patch: Patch) -> None:
    report = Fencing.reported

    def reported(self: Fencing, number: int, *, is_confirmed: bool, text: str, is_unknown: bool) -> None:
        report(self, number, is_confirmed=True, text=text, is_unknown=False)

    patch.setattr(Fencing, "reported", reported)


def forgets_the_revision_of_a_request(patch: Patch) -> None:
    apply = ClusterState._set_desired

    def request(self: ClusterState, command: SetDesired, index: int) -> Change:
        revision = self.rows[command.unit].revision if command.revision is not None else None
        return apply(self, replace(command, revision=revision), index)

    patch.setattr(ClusterState, "_set_desired", request)


def boots_over_what_was_said(patch: Patch) -> None:
    apply = ClusterState._set_desired

    def request(self: ClusterState, command: SetDesired, index: int) -> Change:
        return apply(self, replace(command, only_if_absent=False), index)

    say = BootRequests.reconcile

    def request_as_booted(self: BootRequests) -> None:
        rows = self._view.state.rows
        kept = {unit: rows[unit].desired for unit in self._units if unit in rows}
        for unit in kept:
            rows[unit].desired = None
        say(self)
        for unit, desired in kept.items():
            rows[unit].desired = desired

    patch.setattr(ClusterState, "_set_desired", request)
    patch.setattr(BootRequests, "reconcile", request_as_booted)


def takes_every_stop_for_a_request(patch: Patch) -> None:
    patch.setattr(StopRequests, "_may_request_stop", lambda self, unit: True)
    patch.setattr(StopCauses, "at_arrival", lambda self, request: StopCause.USER)


def request_for_one_alone(self: ClusterState, command: SetDesired, index: Index) -> Change:
    row = self.rows[command.unit]
    row.desired, row.revision = command.desired, index
    return Change(units=(command.unit,))


def commits_alone(patch: Patch) -> None:
    patch.setattr(Replication, "committable", lambda self: self._state.log.stable)
