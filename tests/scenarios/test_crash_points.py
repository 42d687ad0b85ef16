# SPDX-License-Identifier: LGPL-2.1-or-later
"""Kills an agent after each step of a common operation in turn, and checks that the outcome is the same.

Fuzz runs kill at random times, and hit the millisecond between two actions once in thousands of runs.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import Epoch, NodeName
from synod.engine.protocol.effects import Effect, Send, SetWatchdog
from synod.engine.protocol.events import Event
from synod.engine.protocol.requests import Drain, MoveTo, StartUnits, StopUnits
from synod.engine.units.instance import restore_grants
from synod.model.commands import Desired, Release, StopReason
from synod.model.saved_state import SavedExclusiveRun
from synod.model.spec import UnitSpec
from synod.sim.machine.machine import Machine
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, row, synodctl, systemctl, u, where


def pair(key: str = "requires", *, per_node: str = "", is_up: bool = True) -> CheckedWorld:
    """Return a cluster in which web needs db; ``per_node`` names the one that has Instances=all."""
    specs = on("db", "a", "b", prefer="b:100"), on("web", "c", **{key: "db", "after": "db"})
    world = cluster(*(replace(one, instances=None) if one.unit == u(per_node) else one for one in specs))
    world.run(3 * SEC)
    if is_up:
        systemctl(world, "c", "start", "web")
        world.run(SEC)
    return world


def with_command(*, is_again: bool) -> CheckedWorld:
    """Return a cluster in which db is a oneshot; one that has run before has left its hold behind."""
    world = pair(is_up=False)
    behave(world, "db", is_brief=True)
    for verb in ("start", "stop") if is_again else ():
        systemctl(world, "c", verb, "web")
        world.run(SEC)
    return world


def after_a_failure() -> CheckedWorld:
    """Return a cluster in which PID 1 still shows db as failed, and its hold is gone."""
    world = running(on("db", "b"), on("web", "c", requires="db", after="db"), names="")
    behave(world, "db", failures=1)
    systemctl(world, "c", "start", "web")
    systemctl(world, "b", "stop", "synod-hold@db.service")
    world.run(SEC)
    return world


def after_a_stop(per_node: str = "") -> CheckedWorld:
    """Return a cluster in which web waits for db to come back."""
    world = pair(per_node=per_node)
    systemctl(world, "b", "stop", "db")
    world.run(SEC)
    return world


def one_by_one(world: CheckedWorld, *commands: str) -> None:
    for node, verb, name in map(str.split, commands):
        systemctl(world, node, verb, name)


def with_slow_db(key: str = "requires", *, failures: int = 0) -> CheckedWorld:
    world = pair(key, is_up=False)
    behave(world, "db", start_usec=100 * MSEC if failures else SEC, failures=failures)
    return world


def with_gate_timeout(timeout_usec: int, *, start_usec: int) -> CheckedWorld:
    """Return a cluster in which db takes longer than the gate of web waits."""
    web = on("web", "c", after="db", wants="db", dependency_timeout_usec=timeout_usec)
    world = running(on("db", "b"), web, names="")
    behave(world, "db", start_usec=start_usec)
    return world


def in_a_start(world: CheckedWorld, node: str, verb: str, name: str) -> None:
    """Start web, and run another command while the start waits."""
    world.systemctl("c", "start", u("web"))
    world.run(500 * MSEC)
    if node == "c":
        world.systemctl(node, verb, u(name))
    else:
        world.synodctl(node, StopUnits(unit=u(name), is_waiting=False))


def running(*specs: UnitSpec, names: str) -> CheckedWorld:
    world = cluster(*specs)
    world.run(3 * SEC)
    for name in names.split():
        systemctl(world, "c", "start", name)
    world.run(SEC)
    return world


def kill_after(world: CheckedWorld, last: int, patch: pytest.MonkeyPatch, nodes: str) -> list[Event]:
    """Kill the agent that takes step ``last``; return the counted steps, which do more than send or ping."""
    step, taken = world.step, list[Event]()

    def counted(machine: Machine, event: Event) -> tuple[Effect, ...]:
        effects = step(machine, event)
        if machine.name in nodes and not all(isinstance(effect, Send | SetWatchdog) for effect in effects):
            taken.append(event)
            if len(taken) == last:
                world.clock.after(0, machine.kill_agent)
        return effects

    patch.setattr(world, "step", counted)
    return taken


def move(world: CheckedWorld) -> None:
    world.synodctl("c", MoveTo(unit=u("db"), node=NodeName("a")))


@dataclass(frozen=True)
class Case:
    """A cluster, what happens in it, and the ways in which it may end: where db runs, and where web."""

    prepare: Callable[[], CheckedWorld]
    happen: Callable[[CheckedWorld], object]
    ends: tuple[tuple[str, str], ...]
    runs: tuple[int, int] | None = None
    """How often db and web have been started in the end, where that is certain."""
    victims: str = "abc"


CASES = {
    "start": Case(partial(pair, is_up=False), lambda w: w.systemctl("a", "start", u("web")), (("b", "c"),)),
    "start after a failure": Case(
        after_a_failure, lambda w: w.systemctl("c", "start", u("web")), (("b", "c"),), (2, 1), "ab"
    ),
    "start that fails": Case(
        partial(with_slow_db, failures=1), lambda w: w.systemctl("c", "start", u("web")),
        (("b", "c"),), (3, 1),  # a first start is tried on both nodes that may run db, and then again
    ),
    "start that fails with its await": Case(
        partial(with_slow_db, "binds_to", failures=1), lambda w: w.systemctl("c", "start", u("web")),
        (("b", "c"),), (3, 1),
    ),
    "start that is cancelled": Case(
        with_slow_db, lambda w: in_a_start(w, "c", "cancel", "web"), (("b", ""),), (1, 0)
    ),
    "stop in a start": Case(with_slow_db, lambda w: in_a_start(w, "c", "stop", "web"), (("b", ""),), (1, 0)),
    "stop of the provider in a start": Case(
        with_slow_db, lambda w: in_a_start(w, "a", "stop", "db"), (("", ""),), (1, 0), "bc"
    ),
    "stop of the provider under an await": Case(
        partial(with_slow_db, "binds_to"), lambda w: in_a_start(w, "a", "stop", "db"),
        (("", ""),), (1, 0), "bc",
    ),
    "stop": Case(pair, lambda w: w.systemctl("b", "stop", u("db")), (("", ""),)),
    "stop, and start": Case(
        pair, lambda w: one_by_one(w, "b stop db", "b start db"), (("b", "c"),), (2, 2), "c"
    ),
    "stop of a unit that waits": Case(
        after_a_stop, lambda w: one_by_one(w, "c stop web", "b start db"), (("b", ""),), (2, 1)
    ),
    "stop of an instance that waits": Case(
        partial(after_a_stop, "web"), lambda w: one_by_one(w, "c stop web", "b start db"),
        (("b", ""),), (2, 1),
    ),
    "restart": Case(pair, lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),)),
    # A request that dies with the agent that took it has an unknown outcome.
    "move": Case(pair, move, (("a", "c"), ("b", "c"))),
    "crash": Case(
        partial(pair, "binds_to"), lambda w: w["b"].services.crash(u("db")), (("b", "c"),), (2, 2)
    ),
    "power loss": Case(pair, lambda w: w["b"].power_cut(), (("a", "c"),)),
    "start of a per-node unit": Case(
        partial(pair, per_node="db", is_up=False), lambda w: w.systemctl("c", "start", u("web")),
        (("ab", "c"),),
    ),
    "stop of a per-node unit": Case(
        partial(pair, per_node="db"),
        lambda w: w.synodctl("c", StopUnits(unit=u("db"), is_waiting=False)), (("", ""), ("ab", "c")),
        (2, 1),
    ),
    "restart of the provider of a per-node unit": Case(
        partial(pair, per_node="web"), lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),)
    ),
    "start of a per-node unit, on one node": Case(
        partial(pair, per_node="web", is_up=False), lambda w: w.systemctl("c", "start", u("web")),
        (("b", "c"),), (1, 1),
    ),
    "command": Case(
        partial(with_command, is_again=False), lambda w: w.systemctl("c", "start", u("web")),
        (("", "c"),), (1, 1),
    ),
    "command, once more": Case(
        partial(with_command, is_again=True), lambda w: w.systemctl("c", "start", u("web")),
        (("", "c"),), (2, 2),
    ),
    "restart of the unit that it is part of": Case(
        partial(running, on("db", "b"), on("web", "c", part_of="db"), names="db web"),
        lambda w: w.systemctl("b", "restart", u("db")), (("b", "c"),), (2, 2),
    ),
    "OnSuccess=": Case(
        partial(running, on("db", "b", on_success="web"), on("web", "c"), names="db"),
        lambda w: w.synodctl("c", StopUnits(unit=u("db"), is_waiting=False)), (("", "c"),), (1, 1), "b",
    ),
    "OnFailure=": Case(
        partial(running, on("db", "b", on_failure="web", failure_limit=0), on("web", "c"), names="db"),
        lambda w: w["b"].services.crash(u("db")), (("", "c"),), (1, 1),
    ),
}  # fmt: skip


@pytest.mark.sweep(keep=6)
@pytest.mark.parametrize("name", CASES)
def test_an_agent_may_die_after_any_step(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    case, last, is_over = CASES[name], 0, False
    while not is_over:
        last += 1
        world = case.prepare()
        taken = kill_after(world, last, monkeypatch, case.victims)
        case.happen(world)
        world.run(12 * SEC)
        assert (where(world, "db"), where(world, "web")) in case.ends, taken[last - 1 : last]
        runs = tuple(sum(world[node].services.runs(u(name)) for node in "abc") for name in ("db", "web"))
        assert case.runs in (None, runs), taken[last - 1 : last]
        is_over = len(taken) < last
    assert last > 5


@pytest.mark.parametrize("instances", [1, None])
def test_a_start_at_boot_survives_an_agent_restart(instances: int | None) -> None:
    world = cluster(on("db", "a", instances=instances))
    world.run(3 * SEC)
    world["a"].enabled = [u("db")]
    for machine in world.machines.values():
        machine.power_cut()
    world["a"].power_on()
    world.run(5 * SEC)
    assert where(world, "db") == ""
    world["a"].kill_agent()
    world["b"].power_on()
    world.run(10 * SEC)
    assert where(world, "db") == "a"


def test_a_start_that_waits_for_a_conflicting_unit_to_go_outlives_its_agent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = running(on("db", "b"), on("web", "c", instances=None, conflicts="db"), names="db")
    behave(world, "db", stop_usec=SEC)
    kill_after(world, 1, monkeypatch, "c")
    start = world.wait(world.systemctl("c", "start", u("web")))
    assert (start.status, where(world, "db"), where(world, "web")) == (0, "", "c")


def test_an_agent_restart_does_not_extend_a_gate_timeout() -> None:
    world = with_gate_timeout(5 * SEC, start_usec=20 * SEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(4 * SEC)
    world["c"].kill_agent()
    world.run(2 * SEC)
    assert start.status == 1


def test_a_start_that_runs_out_of_time_before_its_new_agent_has_a_log_stays_a_request() -> None:
    world = with_gate_timeout(2 * SEC, start_usec=4 * SEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(100 * MSEC)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world["c"].kill_agent()
    assert world.wait(start).status == 1
    world.network.heal_all()
    world.run(10 * SEC)
    assert where(world, "web") == "c"


def test_a_start_long_after_one_that_had_lost_its_agent_is_a_request_of_its_own() -> None:
    world = with_slow_db()
    world.systemctl("c", "start", u("web"))
    world.run(500 * MSEC)
    world["c"].stop_agent()
    world.run(100 * MSEC)
    world.synodctl("a", StopUnits(unit=u("web"), is_waiting=False))
    world.run(200 * SEC)
    assert (world["c"].agent, world["c"].boots) == (None, 1)
    assert systemctl(world, "c", "start", "web").status == 0


def test_a_start_canceled_without_an_agent_never_runs() -> None:
    world = with_slow_db()
    world.systemctl("c", "start", u("web"))
    world.run(900 * MSEC)
    world["c"].is_agent_wanted = False
    world["c"].kill_agent()
    systemctl(world, "c", "stop", "web")
    world.run(SEC)
    world["a"].disk.delay_usec = world["b"].disk.delay_usec = 100 * MSEC
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    world.run(5 * SEC)
    assert (where(world, "db"), world["c"].services.runs(u("web"))) == ("b", 0)
    assert not row(world, "web").is_wanted


@pytest.mark.parametrize("msec", range(0, 300, 20))
def test_a_new_agent_does_not_cancel_another_client_s_stop_request(msec: int) -> None:
    """The start is cancelled before its gate asks again."""
    world = running(on("db", "b"), on("web", "c", instances=None, requires="db", after="db"), names="")
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.systemctl("c", "start", u("web"))
    world.run(100 * MSEC)
    world["c"].is_agent_wanted = False
    world["c"].kill_agent()
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=False))
    revision, world["c"].news_usec = row(world, "web").revision, 20 * MSEC
    world.network.heal_all()
    world.run(msec * MSEC)
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    world.run(5 * SEC)
    assert (where(world, "web"), row(world, "web").revision) == ("", revision)


def test_a_start_that_has_lost_its_annotation_for_a_moment_is_not_canceled_by_the_next_agent() -> None:
    world = with_slow_db()
    start, specs = world.systemctl("c", "start", u("web")), dict(world["c"].specs)
    world.run(100 * MSEC)
    world["c"].reload({u("db"): specs[u("db")]})
    world.run(100 * MSEC)
    assert start.is_done
    world["c"].reload(specs)
    world["c"].kill_agent()
    world.run(5 * SEC)
    assert row(world, "web").desired is Desired.STARTED


@pytest.mark.parametrize("is_killed_again", [False, True])
@pytest.mark.parametrize("is_said", [False, True])
def test_a_start_that_loses_its_annotation_while_an_agent_waits_for_the_log_is_not_canceled(
    is_said: bool, is_killed_again: bool
) -> None:
    world = with_slow_db()
    start, specs = world.systemctl("c", "start", u("web")), dict(world["c"].specs)
    world.run(100 * MSEC if is_said else 0)
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(100 * MSEC)
    world["c"].kill_agent()
    if not is_said:
        synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world.run_until(lambda: world["c"].agent is not None, "the agent is back")
    world["c"].reload({u("db"): specs[u("db")]})
    world.run(300 * MSEC)
    assert start.is_done
    world["c"].reload(specs)
    if is_killed_again:
        world["c"].kill_agent()
    world.network.heal_all()
    world.run(8 * SEC)
    assert row(world, "web").desired is Desired.STARTED


def test_a_start_that_its_provider_has_cancelled_is_not_canceled_by_the_next_agent() -> None:
    """The agent dies before it observes the effects of its own stop of a mirror."""
    web = on("web", "c", requires="db slow", after="db slow")
    world = running(on("db", "b"), on("slow", "a"), web, on("other", "c", requires="db"), names="other")
    behave(world, "slow", start_usec=3 * SEC)
    start = world.systemctl("c", "start", u("web"))
    world.run(100 * MSEC)
    world.systemctl("b", "restart", u("db"))
    world.run_until(lambda: start.is_done, "the stop of the mirror cancels the start")
    world["c"].kill_agent()
    world.run(6 * SEC)
    assert where(world, "web") == "c"


def without_agent_in_a_start() -> CheckedWorld:
    world = with_slow_db()
    behave(world, "db", start_usec=3 * SEC)
    world.systemctl("c", "start", u("web"))
    world.run(100 * MSEC)
    world["c"].is_agent_wanted = False
    world["c"].kill_agent()
    return world


def test_a_start_that_is_canceled_without_an_agent_takes_back_no_later_request() -> None:
    world = without_agent_in_a_start()
    systemctl(world, "c", "stop", "web")
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=False))
    synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False))
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    world.run(6 * SEC)
    assert where(world, "web") == "c"


def test_a_start_that_a_shutdown_cancels_without_an_agent_stays_a_request() -> None:
    world = without_agent_in_a_start()
    world["c"].shut_down(is_reboot=True)
    world.run(100 * MSEC)
    world["c"].is_agent_wanted = True
    world["c"].start_agent()
    world.run(15 * SEC)
    assert where(world, "web") == "c"


def test_a_pending_boot_start_does_not_undo_a_stop() -> None:
    world = cluster(on("db", "b"), on("web", "c", requires="db", after="db", instances=None))
    world["c"].enabled = [u("web")]
    world["c"].power_cut()
    world["c"].power_on()
    world.run(5 * SEC)
    synodctl(world, "a", StopUnits(unit=u("web"), is_waiting=True))
    systemctl(world, "b", "start", "db")
    world.run(2 * SEC)
    assert where(world, "web") == ""


def test_a_saved_state_from_another_node_gives_back_no_grant() -> None:
    """Two instances may have one epoch."""
    ending = Release(unit=u("db"), node=NodeName("a"), epoch=Epoch(7), ending=StopReason.FAILED)
    saved_states = {u("db"): SavedExclusiveRun(release=ending)}
    assert restore_grants(NodeName("a"), {}, saved_states)[u("db")].exit_report == ending
    assert restore_grants(NodeName("b"), {}, saved_states) == {}


def test_a_oneshot_that_completed_without_an_agent_is_not_repeated() -> None:
    world = cluster(on("tables", "a"))
    behave(world, "tables", is_brief=True, start_usec=1000)
    world.systemctl("c", "start", u("tables"))
    world.run_until(lambda: world["a"].services.runs(u("tables")) == 1, "the command runs")
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert world["a"].services.runs(u("tables")) == 1


@contextmanager
def without_agent(world: CheckedWorld, node: str) -> Iterator[None]:
    world[node].stop_agent()
    world.run(SEC)
    yield
    world.run(2 * SEC)
    world[node].is_agent_wanted = True
    world[node].start_agent_later(0)
    world.run(5 * SEC)


@pytest.mark.parametrize(("key", "runs"), [("binds_to", 2), ("requires", 1)])
def test_a_bound_unit_goes_down_late_if_its_provider_is_back_before_its_agent(key: str, runs: int) -> None:
    world = pair(key)
    with without_agent(world, "c"):
        world["b"].services.crash(u("db"))
    assert (where(world, "db"), where(world, "web"), world["c"].services.runs(u("web"))) == ("b", "c", runs)
    with without_agent(world, "c"):
        pass
    assert world["c"].services.runs(u("web")) == runs


def test_a_bound_unit_goes_down_late_if_its_node_was_cut_off() -> None:
    world = pair("binds_to", per_node="web")
    world.network.isolate(lambda name: name == "c", tuple(world.machines))
    world.run(SEC)
    world["b"].services.crash(u("db"))
    world.run(SEC)
    world.network.heal_all()
    world.run(5 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 2)


def test_a_bound_unit_goes_down_late_if_its_manager_took_no_job_in_time() -> None:
    world = pair("binds_to")
    world["c"].reexecute(400 * MSEC)
    world["b"].services.crash(u("db"))
    world.run(5 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 2)


@pytest.mark.parametrize("keys", [{"starts_first": True}, {"instances": 2}])
def test_a_new_epoch_implies_no_stop_if_two_copies_may_overlap(keys: dict[str, object]) -> None:
    world = running(on("db", "a", "b", **keys), on("web", "c", binds_to="db", after="db"), names="")
    synodctl(world, "a", Drain(node=NodeName("b"), is_drained=True))
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    with without_agent(world, "c"):
        synodctl(world, "a", Drain(node=NodeName("b"), is_drained=False))
        world.run(SEC)
        world.synodctl("a", Drain(node=NodeName("a"), is_drained=True))
    assert (where(world, "db"), world["c"].services.runs(u("web"))) == ("b", 1)


def test_a_bound_unit_stops_once_although_another_stops_slowly() -> None:
    """The start of one unit cancels the target's stop, which the other unit still delays."""
    bound = {"binds_to": "db", "after": "db"}
    world = running(on("db", "b"), on("web", "c", **bound), on("slow", "c", **bound), names="web slow")
    behave(world, "slow", stop_usec=SEC)
    with without_agent(world, "c"):
        world["b"].services.crash(u("db"))
    assert [world["c"].services.runs(u(name)) for name in ("web", "slow")] == [2, 2]


def test_a_part_of_two_instances_keeps_running_while_one_has_no_agent_and_the_other_stops() -> None:
    world = running(on("db", "a", "b", instances=None), on("web", "c", part_of="db"), names="web")
    synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True))
    world.run(SEC)
    with without_agent(world, "a"):
        systemctl(world, "b", "stop", "db")
    assert (where(world, "db"), where(world, "web"), world["c"].services.runs(u("web"))) == ("a", "c", 1)


def test_a_per_node_start_reaches_a_node_without_an_agent() -> None:
    world = pair(per_node="db")
    systemctl(world, "a", "stop", "db")
    with without_agent(world, "a"):
        assert synodctl(world, "c", StartUnits(unit=u("db"), is_waiting=True)).status == 0
    assert where(world, "db") == "ab"


def test_on_success_follows_a_stop_although_the_run_was_never_reported() -> None:
    world = running(on("db", "b", on_success="web"), on("web", "c"), names="")
    world.synodctl("c", StartUnits(unit=u("db"), is_waiting=False))
    world.run_until(lambda: where(world, "db") == "b", "db runs")
    world["b"].kill_agent()
    world.synodctl("c", StopUnits(unit=u("db"), is_waiting=False))
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("", "c")


def test_a_unit_stopped_without_an_agent_is_not_started_by_the_next_agent() -> None:
    world = pair()
    world["c"].stop_agent()
    world.run(3 * SEC)
    systemctl(world, "c", "stop", "web")
    world["c"].is_agent_wanted = True
    world["c"].start_agent_later(0)
    world.run(10 * SEC)
    assert world.is_settled(NodeName("c"))
    assert where(world, "web") == ""


@pytest.mark.parametrize("verb", ["start", "stop"])
def test_a_request_for_a_per_node_unit_is_not_executed_by_two_agents(verb: str) -> None:
    """An administrator's later command for a single instance remains in effect."""
    world = pair(per_node="db")
    if verb == "start":
        synodctl(world, "c", StopUnits(unit=u("db"), is_waiting=True))
    systemctl(world, "a", verb, "db")
    world.run(SEC)
    before = where(world, "db")
    assert len(before) == 1
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "db") == before


@pytest.mark.parametrize("msec", range(50, 500, 5))  # also before the agent has read its units
def test_a_start_that_finds_no_lease_under_a_new_agent_is_made_again(msec: int) -> None:
    """It waits for another job on its node until then. Its hold comes up all the same."""
    world = cluster(on("db", "a", after="disk"))
    world.run(3 * SEC)
    world["a"].files.plain[u("disk")] = None
    behave(world, "disk", start_usec=SEC + msec * MSEC)
    world.systemctl("a", "start", u("disk"))
    world.systemctl("b", "start", u("db"))
    world.run(SEC)
    world["a"].kill_agent()
    world.run(10 * SEC)
    assert where(world, "db") == "a"


def test_an_open_gate_without_a_grant_asks_no_watchdog_of_the_next_agent() -> None:
    assert list(restore_grants(NodeName("a"), {u("db"): Epoch(7), u("web"): Epoch(0)}, {})) == [u("db")]
