# SPDX-License-Identifier: LGPL-2.1-or-later
"""The checkers are proved by engines that are wrong on purpose: each must be caught by its name."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from synod.base.ids import Index, NodeName, UnitName
from synod.base.usec import Usec
from synod.engine.context.view import Desk
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Exports
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import Judge
from synod.engine.dependencies.stop_barrier import Barriers
from synod.engine.fencing.failure_detector import Vigil
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.watchdog import Guard
from synod.engine.jobs.desired_state import BootWishes
from synod.engine.jobs.stop import Holds
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.messages import LeaseReply
from synod.engine.protocol.requests import Drain, StartUnits, StopUnits
from synod.engine.units.exclusive import Keeper
from synod.engine.units.gates import Turns
from synod.log.protocol.effects import Persist
from synod.log.raft.replication import Replication
from synod.model.commands import Desired, NodeState, Plan, Proof, Wish
from synod.model.placement import Share
from synod.model.rows import Grant, NodeRow
from synod.model.state import Change, ClusterState
from synod.model.unit_state import LocalUnit, hold_of
from synod.sim.convergence import unrest
from synod.sim.core.violation import StuckError, ViolationError
from synod.sim.fuzz import make_storm, play
from synod.sim.machine.disk import Answer, Disk, Saved
from synod.sim.machine.machine import Machine
from synod.sim.world import World
from tests.scenarios.helpers import MSEC, SEC, Order, behave, cluster, on, row, spec, systemctl, u, where

Patch = pytest.MonkeyPatch


def web_on_b_and_db_on_a(key: str = "requires", seed: int = 0) -> World:
    db = on("db", "a", failure_limit=0)
    world = cluster(db, on("web", "b", **{key: "db", "after": "db"}), seed=seed)
    world.run(3 * SEC)
    return world


def start_and_stop() -> None:
    world = web_on_b_and_db_on_a()
    behave(world, "db", start_usec=300 * MSEC)
    systemctl(world, "c", "start", "web")
    systemctl(world, "a", "stop", "db")


def two_that_are_only_ordered() -> World:
    world = cluster(on("db", "a"), on("web", "b", after="db"))
    behave(world, "db", start_usec=SEC)
    behave(world, "web", stop_usec=SEC)
    world.run(3 * SEC)
    return world


def start_while_an_earlier_one_starts() -> None:
    world = two_that_are_only_ordered()
    world.systemctl("a", "start", u("db"))
    world.run(400 * MSEC)
    systemctl(world, "b", "start", "web")


def stop_while_a_later_one_restarts() -> None:
    world = two_that_are_only_ordered()
    systemctl(world, "a", "start", "db")
    systemctl(world, "b", "start", "web")
    world.systemctl("b", "restart", u("web"))
    world.run(400 * MSEC)
    systemctl(world, "a", "stop", "db")


def stop_of_what_moves_by_starting_first() -> None:
    """Nothing has crashed: that it may have a second copy at times excuses nothing."""
    world = cluster(on("db", "a", starts_first=True), on("web", "b", requires="db", after="db"))
    systemctl(world, "c", "start", "web")
    systemctl(world, "a", "stop", "db")


def one_after_the_other() -> None:
    world = cluster(on("db", "a"), on("web", "b", conflicts="db"))
    behave(world, "db", stop_usec=SEC)
    systemctl(world, "c", "start", "db")
    systemctl(world, "c", "start", "web")


def stop_while_the_agent_starts() -> Desired:
    """The hold asks in the milliseconds before the agent knows the cluster: return what is wanted then."""
    world = web_on_b_and_db_on_a()
    systemctl(world, "c", "start", "web")
    home = world["a"]
    home.kill_agent()
    world.run_until(lambda: home.agent is not None, "the agent is back")
    systemctl(world, "a", "stop", "db")
    return row(world, "db").desired


def stop_with_processes_left() -> None:
    world = cluster(spec("db"))
    behave(world, "db", linger_usec=3 * SEC)
    systemctl(world, "a", "start", "db")
    world.synodctl("b", Drain(node=NodeName(where(world, "db")), is_drained=True))
    world.run(10 * SEC)


def start_after_a_crash() -> None:
    """The mirror of a crashed provider stays up: only the gate is left to hold a dependant back."""
    world = web_on_b_and_db_on_a()
    behave(world, "db", start_usec=300 * MSEC)
    systemctl(world, "c", "start", "web")
    world["a"].services.crash(u("db"))
    world.run(15 * SEC)
    world["b"].services.crash(u("web"))
    world.run(SEC)
    systemctl(world, "b", "start", "web")


def reboots_of_a_node_that_lost_its_unit() -> None:
    for seed in range(8):
        reboot_of_a_node_that_lost_its_unit(seed)


def reboot_of_a_node_that_lost_its_unit(seed: int) -> None:
    world = cluster(spec("db"), seed=seed)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world[home].enabled = [u("db")]
    world[home].power_cut()
    world.synodctl("b" if home != "b" else "c", Drain(node=NodeName(home), is_drained=True))
    world.run(5 * SEC)
    world[home].power_on()
    world.run(10 * SEC)


def a_holder_whose_agent_is_frozen() -> None:
    """Its units run on until its fuse resets it; everybody suspects it long before."""
    for seed in range(6):
        world = cluster(spec("db"), seed=seed)
        world.run(3 * SEC)
        systemctl(world, "a", "start", "db")
        world[where(world, "db")].freeze_agent(9 * SEC)
        world.run(15 * SEC)


def crash_of_a_provider() -> None:
    world = web_on_b_and_db_on_a("binds_to")
    systemctl(world, "c", "start", "web")
    world["a"].services.crash(u("db"))
    world.run(30 * SEC)


def start_without_a_provider_that_it_requires() -> None:
    world = cluster(on("db", "a", failure_limit=0), on("web", "b", requires="db"))
    behave(world, "db", start_usec=300 * MSEC)
    systemctl(world, "c", "start", "web")


def two_that_take_turns() -> None:
    world = cluster(on("db", "a"), on("web", "b", wants="db", serialize="db"))
    for name in ("db", "web"):
        behave(world, name, start_usec=SEC)
    systemctl(world, "c", "start", "web")


def start_and_stop_with_a_choice() -> None:
    web = on("web", "b", requires_any="db gone", after="db")
    world = cluster(on("db", "a"), on("gone", "nowhere"), web)
    behave(world, "db", start_usec=300 * MSEC)
    behave(world, "web", stop_usec=300 * MSEC)
    systemctl(world, "c", "start", "web")
    systemctl(world, "a", "stop", "db")


def start_that_needs_two_instances() -> None:
    web = on("web", "c", requires="db", after="db", shares=(Share(unit=u("db"), count=2),))
    world = cluster(on("db", "a", "b", instances=2), web)
    behave(world, "db", "b", start_usec=SEC)
    systemctl(world, "c", "start", "web")


def holder_is_cut_off() -> World:
    world = cluster(spec("db"), nodes="abcde")
    world.run(5 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(10 * SEC)
    return world


def holder_is_cut_off_while_it_stops_slowly() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    behave(world, "db", stop_usec=30 * SEC)
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(15 * SEC)


def leader_stands_still() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    leader = world.leader()
    assert leader is not None
    leader.freeze_agent(4 * SEC)
    world.run(10 * SEC)


def device_fails() -> None:
    world = cluster(on("db", "b", "c"))
    world.run(3 * SEC)
    for name in "ac":
        agent = world[name].agent
        assert agent is not None
        world[name].devices[NodeName("b")] = "fails"
        agent.step(DevicesLoaded(targets=(NodeName("b"),)))
    world.run(2 * SEC)
    systemctl(world, "a", "start", "db")
    assert where(world, "db") == "b"
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(20 * SEC)


def stop_without_a_quorum_that_others_overtake() -> None:
    world = cluster(on("db", "a", "c"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run(300 * MSEC)
    world.wait(world.systemctl("a", "stop", u("db")))
    world.wait(world.synodctl("c", StopUnits(unit=u("db"), is_waiting=False)))
    world.wait(world.synodctl("c", StartUnits(unit=u("db"), is_waiting=False)))
    world.network.heal_all()
    world.run(5 * SEC)


def boot_after_a_stop() -> None:
    world = cluster(spec("db"))
    systemctl(world, "a", "start", "db")
    home = where(world, "db")
    systemctl(world, home, "stop", "db")
    world["b"].enabled = [u("db")]
    world["b"].power_cut()
    world.run(SEC)
    world["b"].power_on()
    world.run(10 * SEC)


def wish_in_a_minority() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    leader = world.leader()
    assert leader is not None
    world.network.isolate(lambda name: name == leader.name, tuple(world.machines))
    world.synodctl(leader.name, StartUnits(unit=u("db"), is_waiting=False))
    world.run(3 * SEC)


def power_loss_of_a_provider() -> None:
    world = web_on_b_and_db_on_a("binds_to")
    systemctl(world, "c", "start", "web")
    world["a"].power_cut()
    world.run(30 * SEC)


def storms(*seeds: int) -> Callable[[], None]:
    def run() -> None:
        for seed in seeds:
            play(make_storm(seed))

    return run


# Mutations


def answers_barriers_at_once(patch: Patch) -> None:
    patch.setattr(Barriers, "_missing", lambda self, own: [])


def serves_barriers_without_waiting(patch: Patch) -> None:
    patch.setattr(Barriers, "_is_in_the_way", lambda self, provider, unit: False)
    patch.setattr(Barriers, "job_done", lambda self, job: None)
    serve = Barriers._serve_further

    def serve_further(self: Barriers, served: object) -> None:
        served.jobs.clear()  # type: ignore[attr-defined]
        serve(self, served)  # type: ignore[arg-type]

    patch.setattr(Barriers, "_serve_further", serve_further)


def opens_gates_before_providers_are_up(patch: Patch) -> None:
    patch.setattr(Judge, "may_start", lambda self, unit, is_running=False: True)


def waits_for_no_earlier_start(patch: Patch) -> None:
    patch.setattr(Judge, "_has_job", lambda self, unit: False)


def waits_for_no_turn(patch: Patch) -> None:
    patch.setattr(Turns, "is_free", lambda self, unit, grant: True)


def gives_turns_back_unused(patch: Patch) -> None:
    patch.setattr(Judge, "is_kept_down", lambda self, unit: True)


def takes_any_instance_for_enough(patch: Patch) -> None:
    patch.setattr(Readiness, "suffice", lambda self, holders, provider, spec: bool(holders))


def waits_for_no_later_stop(patch: Patch) -> None:
    patch.setattr(Barriers, "_awaits_followers", lambda self, served: False)


def takes_providers_for_up(patch: Patch) -> None:
    patch.setattr(Readiness, "is_up", lambda self, unit: True)
    patch.setattr(Readiness, "is_confirmed", lambda self, unit: True)
    patch.setattr(Readiness, "serves", lambda self, provider, spec, *, is_sure=False: True)


def starts_beside_what_conflicts(patch: Patch) -> None:
    patch.setattr(Judge, "has_rival", lambda self, unit: False)


def exports_before_the_unit_is_up(patch: Patch) -> None:
    look = Exports.look

    def too_early(self: Exports, unit: UnitName) -> None:
        seen, hold = self._desk.seen(unit), self._desk.seen(hold_of(unit))
        if seen.active == "activating":
            self._desk.local[unit] = LocalUnit(unit=unit, active="active", is_populated=True)
            self._desk.local[hold.unit] = LocalUnit(unit=hold.unit, active="active")
        look(self, unit)
        self._desk.local[unit], self._desk.local[hold.unit] = seen, hold

    patch.setattr(Exports, "look", too_early)


def judges_before_it_knows(patch: Patch) -> None:
    patch.setattr(Desk, "may_judge", True)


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
    def is_settled(self: Desk) -> bool:
        row = self.state.nodes.get(self.me)
        return row is not None and row.state in (NodeState.ONLINE, NodeState.LEAVING)

    def grant(self: Desk, unit: UnitName) -> Grant | None:
        return self.row(unit).grant_on(self.me)

    patch.setattr(Desk, "is_settled", property(is_settled))
    patch.setattr(Desk, "grant", grant)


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
    prove = Vigil._prove

    def too_early(self: Vigil, name: NodeName, row: NodeRow) -> None:
        if self._hearsay.accusers(name):
            self._fencing.proved(name, row, Proof.LEASE, "gossip says so")
        prove(self, name, row)

    patch.setattr(Vigil, "_prove", too_early)


def starts_nothing(patch: Patch) -> None:
    patch.setattr(Keeper, "_start", lambda self, unit, grant, course: None)


def ends_leases_early(patch: Patch) -> None:
    patch.setattr(LeaseTiming, "takeover", property(lambda self: Usec(1 * SEC)))


def counts_a_silent_node_as_stopped(patch: Patch) -> None:
    def prove(self: Vigil, name: NodeName, row: NodeRow) -> None:
        self._fencing.proved(name, row, Proof.DEVICE, "it is silent")

    patch.setattr(Vigil, "_prove", prove)


def answers_leases_unconfirmed(patch: Patch) -> None:
    def confirm(self: Lease) -> None:
        asking, self._asking = self._asking, []
        for peer, nonce in asking:
            self._answered[peer] = self._desk.now
            if peer == self._desk.me:
                self.hear_reply(LeaseReply(nonce=nonce))
            else:
                self._desk.send(peer, LeaseReply(nonce=nonce))

    patch.setattr(Lease, "_ask_for_confirmation", confirm)


def counts_leases_from_the_answer(patch: Patch) -> None:
    def hear(self: Lease, message: LeaseReply) -> bool:
        self._base = self._desk.now
        return True

    patch.setattr(Lease, "hear_reply", hear)


def lights_no_fuse(patch: Patch) -> None:
    patch.setattr(Guard, "_mind_the_fuse", lambda self, is_holding: None)
    patch.setattr(Guard, "_is_covered", True)


def feeds_a_fuse_that_is_not_lit_for_the_lease(patch: Patch) -> None:
    """A fuse that was lit just now burns longer than a lease that is older."""
    patch.setattr(Guard, "_is_covered", True)


def believes_devices_that_fail(patch: Patch) -> None:
    report = Fencing.reported

    def reported(self: Fencing, number: int, *, is_confirmed: bool, text: str) -> None:
        report(self, number, is_confirmed=True, text=text)

    patch.setattr(Fencing, "reported", reported)


def forgets_the_revision_of_a_wish(patch: Patch) -> None:
    apply = ClusterState._wish

    def wish(self: ClusterState, command: Wish, index: int) -> Change:
        revision = self.rows[command.unit].revision if command.revision is not None else None
        return apply(self, replace(command, revision=revision), index)

    patch.setattr(ClusterState, "_wish", wish)


def boots_over_what_was_said(patch: Patch) -> None:
    apply = ClusterState._wish

    def wish(self: ClusterState, command: Wish, index: int) -> Change:
        return apply(self, replace(command, only_if_absent=False), index)

    say = BootWishes.look

    def wish_as_booted(self: BootWishes) -> None:
        rows = self._desk.state.rows
        kept = {unit: rows[unit].desired for unit in self._units if unit in rows}
        for unit in kept:
            rows[unit].desired = None
        say(self)
        for unit, desired in kept.items():
            rows[unit].desired = desired

    patch.setattr(ClusterState, "_wish", wish)
    patch.setattr(BootWishes, "look", wish_as_booted)


def takes_every_stop_for_a_wish(patch: Patch) -> None:
    patch.setattr(Holds, "_is_said_here", lambda self, unit, **_: True)
    patch.setattr(Holds, "_is_ours", lambda self, unit: False)


def wish_for_one_alone(self: ClusterState, command: Wish, index: Index) -> Change:
    row = self.rows[command.unit]
    row.desired, row.revision = command.desired, index
    return Change(units=(command.unit,))


def commits_alone(patch: Patch) -> None:
    patch.setattr(Replication, "committable", lambda self: self._state.log.stable)


@pytest.mark.parametrize(
    ("mutate", "run", "found"),
    [
        (answers_barriers_at_once, start_and_stop, "I3 stop"),
        (answers_barriers_at_once, stop_of_what_moves_by_starting_first, "I3 stop"),
        (serves_barriers_without_waiting, start_and_stop, "I3 stop"),
        (opens_gates_before_providers_are_up, start_after_a_crash, "I3 start"),
        (takes_providers_for_up, start_and_stop, "I3 start"),
        (exports_before_the_unit_is_up, start_and_stop, "I3 start"),
        (waits_for_no_earlier_start, start_while_an_earlier_one_starts, "I3 start: .* before"),
        (waits_for_no_later_stop, stop_while_a_later_one_restarts, "I3 stop: .* before"),
        (waits_for_no_turn, two_that_take_turns, "I3 turn"),
        (gives_turns_back_unused, two_that_take_turns, "flood"),
        (takes_any_instance_for_enough, start_that_needs_two_instances, r"I3 start: .*\+2"),
        (takes_providers_for_up, start_and_stop_with_a_choice, "I8 start: .* any"),
        (answers_barriers_at_once, start_and_stop_with_a_choice, "I3 stop"),
        (starts_beside_what_conflicts, one_after_the_other, "I1 conflict"),
        (releases_before_the_cgroup_is_empty, stop_with_processes_left, "I[12] "),
        (keeps_grants_over_a_reboot, reboots_of_a_node_that_lost_its_unit, "I[12] "),
        (forgets_that_a_grant_exists, stop_with_processes_left, "I[12] "),
        (never_stops_bound_units, crash_of_a_provider, "I8 bound"),
        (never_stops_bound_units, power_loss_of_a_provider, "I8 bound"),
        (takes_providers_for_up, start_without_a_provider_that_it_requires, "I8 start"),
        (ends_leases_early, holder_is_cut_off_while_it_stops_slowly, "I2 lease"),
        (counts_a_silent_node_as_stopped, holder_is_cut_off, "I2 grant"),
        (answers_leases_unconfirmed, leader_stands_still, "lease: . of term"),
        (counts_leases_from_the_answer, start_and_stop, "lease: that of"),
        (lights_no_fuse, start_and_stop, "I2 fuse"),
        (feeds_a_fuse_that_is_not_lit_for_the_lease, start_and_stop, "I2 fuse"),
        (believes_devices_that_fail, device_fails, "I2 grant"),
        (forgets_the_revision_of_a_wish, stop_without_a_quorum_that_others_overtake, "wish: what was"),
        (boots_over_what_was_said, boot_after_a_stop, "wish: a boot"),
        (takes_every_stop_for_a_wish, stop_with_processes_left, "wish: nobody"),
        (syncs_nothing, start_and_stop, "I7 minority"),
        (commits_alone, wish_in_a_minority, "I7 minority"),
        (takes_suspicion_for_a_proof, a_holder_whose_agent_is_frozen, "I[12] "),
    ],
)
def test_a_wrong_engine_is_caught(
    monkeypatch: Patch, mutate: Callable[[Patch], None], run: Callable[[], None], found: str
) -> None:
    run()  # the right engine breaks nothing
    mutate(monkeypatch)
    with pytest.raises(ViolationError, match=f"^{found}"):
        run()


def test_an_engine_that_judges_before_it_knows_loses_a_stop(monkeypatch: Patch) -> None:
    assert stop_while_the_agent_starts() is Desired.STOPPED
    judges_before_it_knows(monkeypatch)
    assert stop_while_the_agent_starts() is Desired.STARTED


def test_an_engine_that_acts_on_the_replay_is_caught(monkeypatch: Patch) -> None:
    acts_on_the_replay(monkeypatch)
    with pytest.raises(AssertionError, match=r"^I\d|runs on .* granted to"):
        storms(*range(190, 225))()


def test_a_stop_cannot_wait_for_the_news_of_an_instance_that_has_just_lost_its_power() -> None:
    """Seed 63132: the instance that stops has come up after the loss of the other one."""
    world = cluster(on("db", "a", "b", instances=None), on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    systemctl(world, "b", "stop", "db")
    world["a"].power_cut()
    systemctl(world, "b", "start", "db")
    systemctl(world, "b", "stop", "db")
    assert (where(world, "db"), where(world, "web")) == ("", "c")  # as if the loss had come last


def test_a_node_that_is_cut_off_cannot_know_of_a_stop_that_has_passed_its_barrier_by() -> None:
    """Seed 6002; that a restart does so is in synod-unit(5)."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db", instances=None))
    behave(world, "web", restart_usec=100 * MSEC)
    world.run(3 * SEC)
    systemctl(world, "b", "start", "web")
    behave(world, "db", stop_usec=2 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    for verb in ("stop", "restart"):
        world.systemctl("a", verb, u("db"))
        world.run(200 * MSEC)
    world["b"].services.crash(u("web"))
    world.run(500 * MSEC)
    assert (where(world, "db"), where(world, "web")) == ("", "b")


def test_a_gate_may_open_beside_an_earlier_start_of_the_same_node(monkeypatch: Patch) -> None:
    """Seed 87821: PID 1 orders the two."""
    waits_for_no_earlier_start(monkeypatch)
    world = cluster(on("db", "a"), on("web", "a", after="db"))
    behave(world, "db", start_usec=SEC)
    world.run(3 * SEC)
    order = Order(world)
    world.systemctl("a", "start", u("db"))
    world.run(400 * MSEC)
    systemctl(world, "a", "start", "web")
    assert order.index("db active") < order.index("web activating")


def test_no_start_waits_for_an_earlier_one_that_goes_down_with_another() -> None:
    """Seed 68562: on one node the stop job would have taken the place of that start."""
    db, web = on("db", "a", stop_propagated_from="disk"), on("web", "b", after="db", instances=None)
    world = cluster(on("disk", "c"), db, web)
    behave(world, "db", start_usec=2 * SEC)
    world.run(3 * SEC)
    systemctl(world, "c", "start", "disk")
    order = Order(world)
    world.systemctl("a", "start", u("db"))
    world.run(400 * MSEC)
    start = world.systemctl("b", "start", u("web"))
    world.run(100 * MSEC)
    world.synodctl("c", StopUnits(unit=u("disk"), is_waiting=False))
    assert world.wait(start).status == 0
    assert "db active a" not in order.lines


def test_an_engine_that_does_nothing_is_caught(monkeypatch: Patch) -> None:
    starts_nothing(monkeypatch)
    world = web_on_b_and_db_on_a()
    with pytest.raises(StuckError):
        world.wait(world.systemctl("c", "start", u("web")), Usec(60 * SEC))


@pytest.mark.parametrize("is_late", [True, False])
def test_only_a_provider_that_came_after_the_wish_need_not_start(monkeypatch: Patch, is_late: bool) -> None:
    db, web = on("db", "a"), on("web", "b", requires="db", after="db")
    world = cluster(web) if is_late else cluster(db, web)
    world.run(3 * SEC)
    monkeypatch.setattr(ClusterState, "_wish", wish_for_one_alone)
    world.synodctl("c", StartUnits(unit=u("web"), is_waiting=False))
    world.run(5 * SEC)
    for machine in world.machines.values():
        machine.reload({db.unit: db, web.unit: web})
    world.run(5 * SEC)
    assert where(world, "db") + where(world, "web") == ""
    assert bool(unrest(world)) != is_late
