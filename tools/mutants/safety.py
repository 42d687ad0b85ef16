# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutants that allow a second instance, a wrong order, or the loss of a request."""

from dataclasses import replace

from mutants import features
from mutants.mutant import Patch, Scope, breaks, edit
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.cluster.agent_stop import AgentExit
from synod.engine.context.view import NodeView
from synod.engine.dependencies import graph
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Publisher
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.dependencies.stop_barrier import StopBarriers
from synod.engine.dependencies.stop_cause import StopCause, StopCauses
from synod.engine.fencing.anchors import Anchors
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.forced_stop import ForcedStops
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.two_node import TieBreak
from synod.engine.fencing.watchdog import WatchdogControl
from synod.engine.jobs.desired_state import BootRequests
from synod.engine.jobs.intents import Intents
from synod.engine.protocol.effects import SetTicketWatchdog, SetWatchdog
from synod.engine.protocol.events import FenceReported
from synod.engine.protocol.messages import LeaseReply
from synod.engine.sites.confirmation import Confirmation
from synod.engine.sites.deadman import Deadman
from synod.engine.sites.holding import Holding
from synod.engine.tiers.lease_batches import LeaseBatches
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.gates import Gates, StartLocks
from synod.log.protocol.effects import Persist
from synod.log.raft.replication import Replication
from synod.model import data, desired_states, grants
from synod.model.commands import NodeState, Plan, Proof, SetDesired
from synod.model.instances import Instances
from synod.model.locks import LockTable
from synod.model.rows import Grant, NodeRow
from synod.model.state import Change, ClusterState
from synod.model.unit_state import LocalUnit, hold_of
from synod.sim.machine.disk import Answer, Disk, Saved
from synod.sim.machine.machine import Machine


@breaks("1")
def takes_suspicion_for_a_proof(patch: Patch) -> None:
    prove = FailureDetector._prove

    def too_early(self: FailureDetector, name: NodeName, row: NodeRow) -> None:
        if self._suspicions.accusers(name):
            self._fencing.proved(name, row, Proof.LEASE, "gossip says so")
        prove(self, name, row)

    patch.setattr(FailureDetector, "_prove", too_early)


@breaks("1")
def counts_a_silent_node_as_stopped(patch: Patch) -> None:
    def prove(self: FailureDetector, name: NodeName, row: NodeRow) -> None:
        self._fencing.proved(name, row, Proof.DEVICE, "it is silent")

    patch.setattr(FailureDetector, "_prove", prove)


@breaks("1")
def takes_any_expiry_for_a_proof(patch: Patch) -> None:
    """A node without a watchdog keeps its units running."""
    patch.setattr(NodeRow, "ends_with_lease", True)


@breaks("2.1")
def forgets_that_a_grant_exists(patch: Patch) -> None:
    apply = desired_states.apply_plan

    def plan(state: ClusterState, command: Plan, index: int) -> Change:
        for revoke in command.revokes:
            state.rows[revoke.unit].grants.pop(revoke.instance, None)
        return apply(state, command, index)

    patch.setattr(desired_states, "apply_plan", plan)


@breaks("2.1")
def acts_on_the_replay(patch: Patch) -> None:
    def is_current(self: NodeView) -> bool:
        row = self.state.nodes.get(self.me)
        return row is not None and row.state in (NodeState.ONLINE, NodeState.LEAVING)

    def grant(self: NodeView, unit: UnitName) -> Grant | None:
        return self.row(unit).grant_on(self.me)

    patch.setattr(NodeView, "is_current", property(is_current))
    patch.setattr(NodeView, "grant", grant)


@breaks("2.2")
def releases_before_the_cgroup_is_empty(patch: Patch) -> None:
    patch.setattr(LocalUnit, "is_gone", property(lambda self: self.is_down and not self.job))


@breaks("2.2")
def ignores_records_of_use(patch: Patch) -> None:
    patch.setattr(LocalUnit, "unproved", property(lambda self: []))


@breaks("2.3")
def takes_a_new_boot_for_a_proof(patch: Patch) -> None:
    patch.setattr(ClusterState, "awaits_proof", lambda *_: False)


@breaks("2.3")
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


@breaks("3.1")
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


@breaks("3.1")
def counts_leases_from_the_answer(patch: Patch) -> None:
    def receive(self: Lease, message: LeaseReply) -> None:
        self._base = self._view.now

    patch.setattr(Lease, "receive_reply", receive)


@breaks("3.1")
def counts_leases_from_before_its_election(patch: Patch) -> None:
    edit(patch, Lease.leader_changed, "self._counted_from = confirmed_at", "self._counted_from = Usec(0)")


@breaks("3.2")
def ends_leases_early(patch: Patch) -> None:
    patch.setattr(LeaseTiming, "takeover", property(lambda self: Usec(USEC_PER_SEC)))


@breaks("3.3")
def arms_no_watchdog(patch: Patch) -> None:
    patch.setattr(WatchdogControl, "_reconcile_watchdog", lambda self, may_run_any: None)
    patch.setattr(WatchdogControl, "_covers_lease", True)


@breaks("3.3")
def counts_the_deadline_from_now(patch: Patch) -> None:
    """The lease began when its request was sent, which is earlier."""
    deadline = property(lambda self: self._view.now + self.timing.lease + self.timing.spare)
    patch.setattr(Lease, "watchdog_deadline", deadline)


@breaks("3.3")
def disarms_while_units_stop(patch: Patch) -> None:
    edit(patch, WatchdogControl._reconcile_watchdog, "has_purpose = may_run_any or ", "has_purpose = ")


@breaks("3.22")
def relies_on_anchors_that_the_log_lacks(patch: Patch) -> None:
    old = "self._to_set = [unit for unit in units if unit in chosen and unit not in self._anchored]"
    edit(patch, Anchors.reconcile, old, "for unit in chosen: self._rely(unit, units[unit].grant.epoch)")


@breaks("3.22")
def ends_anchored_grants_by_the_lease(patch: Patch) -> None:
    edit(patch, grants.outlives_lease, "grant.anchor > 0", "False")


@breaks("3.4", needs=features.has_devices)
def believes_devices_that_fail(patch: Patch) -> None:
    report = Fencing.reported

    def reported(self: Fencing, event: FenceReported) -> None:
        report(self, FenceReported(order=event.order, is_confirmed=True, text=event.text))

    patch.setattr(Fencing, "reported", reported)


@breaks("3.7")
def disarms_after_a_failed_stop_command(patch: Patch) -> None:
    patch.setattr(ForcedStops, "is_reset_needed", False)


@breaks("3.24")
def takes_a_kill_for_the_end(patch: Patch) -> None:
    """A process may survive SIGKILL, and a unit may have a stop command."""
    old = "self._overdue.update(dict.fromkeys(new, view.now))"
    edit(patch, ForcedStops.kill, old, f"{old}; self._ended.update(dict.fromkeys(new))")


@breaks("3.10", needs=features.has_two_tiers)
def renews_for_children_without_a_leader(patch: Patch) -> None:
    reconcile = LeaseBatches.reconcile

    def answer(self: LeaseBatches) -> None:
        if self._lease.leader is None:
            for child, request in self._collected.items():
                self._view.outbox.send(child, LeaseReply(nonce=request.nonce))
            self._collected = {}
        reconcile(self)

    patch.setattr(LeaseBatches, "reconcile", answer)


@breaks("3.12", needs=features.has_hardware_watchdog)
def waits_for_no_hardware_watchdog(patch: Patch) -> None:
    edit(patch, Lease.proved_at, "end + hardware_wait(node)", "end")


@breaks("3.13", Scope.SITES)
def keeps_no_ticket_deadline(patch: Patch) -> None:
    patch.setattr(Deadman, "_update_deadline", lambda self, unit, fresh, *, may_run: None)


@breaks("3.13", Scope.SITES)
def arms_no_ticket_watchdog(patch: Patch) -> None:
    patch.setattr(
        "synod.engine.sites.deadman.SetTicketWatchdog", lambda until: SetTicketWatchdog(until=None)
    )


@breaks("4.1")
def disarms_before_its_departure_is_committed(patch: Patch) -> None:
    stop = AgentExit.reconcile

    def disarm(self: AgentExit) -> None:
        if self._clients.until:
            self._view.outbox.put(SetWatchdog(until=None))
        stop(self)

    patch.setattr(AgentExit, "reconcile", disarm)


@breaks("5.1")
def never_stops_bound_units(patch: Patch) -> None:
    patch.setattr(Mirrors, "_unbind", lambda self, provider, users, is_behind: None)
    run = Mirrors._run

    def starts_only(self: Mirrors, verb: str, provider: UnitName, unit: UnitName) -> None:
        if verb == "start":
            run(self, verb, provider, unit)

    patch.setattr(Mirrors, "_run", starts_only)


@breaks("5.3")
def opens_gates_before_providers_are_up(patch: Patch) -> None:
    patch.setattr(StartCheck, "may_start", lambda self, unit, is_running=False: True)


@breaks("5.3")
def takes_providers_for_up(patch: Patch) -> None:
    patch.setattr(Readiness, "is_up", lambda self, unit: True)
    patch.setattr(Readiness, "is_confirmed", lambda self, unit: True)
    patch.setattr(Readiness, "serves", lambda self, provider, spec, *, is_sure=False: True)


@breaks("5.3")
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


@breaks("5.3")
def takes_any_instance_for_enough(patch: Patch) -> None:
    patch.setattr(Readiness, "suffice", lambda self, holders, provider, spec: bool(holders))


@breaks("5.3")
def starts_before_any_unordered_provider(patch: Patch) -> None:
    """Only a provider that waits for the unit may come later."""
    old = "if not edges.are_in_cycle(unit, provider):\n        return "
    edit(patch, graph.is_later_provider, old + "False", old + "provider in spec.requires")


@breaks("5.4")
def answers_barriers_at_once(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_missing", lambda self, own: [])


@breaks("5.4")
def serves_barriers_without_waiting(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_is_in_the_way", lambda *_: False)
    patch.setattr(StopBarriers, "_stop_done", lambda self, done: None)
    serve = StopBarriers._serve_further

    def serve_further(self: StopBarriers, served: object) -> None:
        served.jobs.clear()  # type: ignore[attr-defined]
        serve(self, served)  # type: ignore[arg-type]

    patch.setattr(StopBarriers, "_serve_further", serve_further)


@breaks("5.8")
def leaves_followers_behind(patch: Patch) -> None:
    patch.setattr("synod.planner.units.plan._Draft._take_along", lambda self, row: None)


@breaks("6.1")
def judges_before_it_knows(patch: Patch) -> None:
    patch.setattr(NodeView, "can_classify_stops", True)


@breaks("6.2")
def forgets_the_revision_of_a_request(patch: Patch) -> None:
    apply = desired_states.set_desired

    def request(state: ClusterState, command: SetDesired, index: int) -> Change:
        revision = state.rows[command.unit].revision if command.revision is not None else None
        return apply(state, replace(command, revision=revision), index)

    patch.setattr(desired_states, "set_desired", request)


@breaks("6.3")
def boots_over_what_was_said(patch: Patch) -> None:
    apply = desired_states.set_desired

    def request(state: ClusterState, command: SetDesired, index: int) -> Change:
        return apply(state, replace(command, only_if_absent=False), index)

    say = BootRequests.reconcile

    def request_as_booted(self: BootRequests) -> None:
        rows = self._view.state.rows
        kept = {unit: rows[unit].desired for unit in self._units if unit in rows}
        for unit in kept:
            rows[unit].desired = None
        say(self)
        for unit, desired in kept.items():
            rows[unit].desired = desired

    patch.setattr(desired_states, "set_desired", request)
    patch.setattr(BootRequests, "reconcile", request_as_booted)


@breaks("6.4")
def takes_every_stop_for_a_request(patch: Patch) -> None:
    patch.setattr(Intents, "may_request_stop", lambda self, unit: True)
    patch.setattr(StopCauses, "at_arrival", lambda self, request: StopCause.USER)


@breaks("7.4", needs=features.has_devices)
def continues_alone_before_the_proof(patch: Patch) -> None:
    edit(patch, TieBreak.reconcile, "self._fencing.is_proved_off(partner)", "self._fencing.answer(partner)")


@breaks("7.12", needs=features.has_instance)
def forgets_an_instance_that_runs(patch: Patch) -> None:
    patch.setattr("synod.model.instances.is_idle_instance", lambda row: True)


@breaks("7.12", needs=features.has_instance)
def forgets_an_instance_that_a_node_names(patch: Patch) -> None:
    edit(patch, Instances.apply, "all(has_reported(", "any(has_reported(")


@breaks("9.1", needs=features.has_locks)
def ends_the_locks_of_a_lost_node(patch: Patch) -> None:
    edit(patch, LockTable.node_changed, " if not claim.is_enforced", "")


@breaks("9.1", needs=features.has_locks)
def grants_a_lock_to_all(patch: Patch) -> None:
    def grant(self: LockTable, name: str, _: object, index: int) -> None:
        for claim in [claim for claim in self.queues[name].values() if not claim.token]:
            self._put(replace(claim, token=index))

    patch.setattr(LockTable, "_grant", grant)


@breaks("9.2", needs=features.has_locks)
def overlooks_holders_of_locks(patch: Patch) -> None:
    edit(patch, NodeView.may_run_exclusive, "if self.enforced_locks:", "if False:")


@breaks("10.3", Scope.SITES)
def takes_a_ticket_before_its_expiry(patch: Patch) -> None:
    edit(patch, Holding._expires_at, "(ticket) + wait +", "(ticket) + tenure.expiry_usec * 8 // 10 +")


@breaks("10.4", Scope.SITES)
def releases_a_ticket_in_use(patch: Patch) -> None:
    patch.setattr("synod.engine.sites.holding.is_unused", lambda *_: True)


@breaks("10.8", Scope.SITES)
def trusts_manual_tickets_after_an_outage(patch: Patch) -> None:
    patch.setattr(Confirmation, "_was_down", lambda *_: False)


@breaks("After=")
def waits_for_no_earlier_start(patch: Patch) -> None:
    patch.setattr(StartCheck, "_has_job", lambda self, unit: False)


@breaks("After=")
def waits_for_no_later_stop(patch: Patch) -> None:
    patch.setattr(StopBarriers, "_awaits_ordered_stops", lambda self, served: False)


@breaks("StopAfter=", needs=features.has_stop_after)
def keeps_no_order_of_its_own(patch: Patch) -> None:
    edit(patch, graph._stopping_first, ", *stop_after(view, unit)]", "]")


@breaks("Serialize=", needs=features.has_serialized_units)
def waits_for_no_turn(patch: Patch) -> None:
    patch.setattr(StartLocks, "try_acquire", lambda self, unit, grant: True)


@breaks("Conflicts=", needs=features.has_conflicts)
def starts_beside_what_conflicts(patch: Patch) -> None:
    patch.setattr(StartCheck, "has_conflict", lambda self, unit: False)


@breaks("log")
def syncs_nothing(patch: Patch) -> None:
    def write(self: Disk, persist: Persist, answer: Answer, saved: Saved) -> None:
        self._clock.after(USEC_PER_MSEC, lambda: answer(persist.seq, ""))

    patch.setattr(Disk, "write", write)


@breaks("log")
def commits_alone(patch: Patch) -> None:
    patch.setattr(Replication, "committable", lambda self: self._state.log.stable)


@breaks("2.9", needs=features.has_data)
def leaves_the_data_behind(patch: Patch) -> None:
    edit(patch, data.confined_to, "bound = bindings(row)", "bound = {}")


@breaks("2.10", needs=features.has_hung_disk)
def uses_grants_that_it_has_given_up(patch: Patch) -> None:
    edit(patch, Gates.set, "grant.epoch > self._view.usable_until", "False")


@breaks("3.19")
def restarts_what_it_has_released(patch: Patch) -> None:
    patch.setattr(GrantPermit, "_may_be_released", lambda self, instance: False)
