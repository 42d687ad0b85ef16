# SPDX-License-Identifier: LGPL-2.1-or-later
"""A job runs at most once for each trigger."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.events import TimerRead
from synod.engine.protocol.requests import Drain, StartTogether, StartUnits, StopUnits
from synod.engine.status.measurements import describe_measurements
from synod.engine.status.units import describe_unit
from synod.sim.machine.bus import BusError
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    node_of,
    on,
    premise,
    row,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

EVENTS = {
    "power loss": lambda world: world["b"].power_cut(),
    "reboot": lambda world: world["b"].shut_down(is_reboot=True),
    "cut off until it has finished": lambda world: [world.network.cut("b", peer) for peer in "ac"],
    "stop of its provider": lambda world: (
        synodctl(world, "a", StopUnits(unit=u("db"), is_waiting=True)),
        synodctl(world, "a", StartUnits(unit=u("db"), is_waiting=True)),
    ),
}


def at_work(*, failures: int = 0, db_nodes: str = "a", **keys: object) -> CheckedWorld:
    job = spec("job", prefer="b:10", requires="db", after="db", on_failure="mail", **keys)
    world = cluster(job, on("db", *db_nodes), on("mail", "a"))
    behave(world, "job", is_brief=True, start_usec=4 * SEC, failures=failures)
    for machine in world.machines.values():
        machine.reload(machine.specs)
    world.run(3 * SEC)
    synodctl(world, "a", StartUnits(unit=u("job"), is_waiting=False))
    world.run(2 * SEC)
    return world


def count_runs(world: CheckedWorld) -> list[str]:
    """Return a list of the nodes on which the job begins from now on, also after a boot."""
    begun = []
    for machine in world.machines.values():

        def moved(unit, old, new, inner=machine.moved, name=machine.name):
            begun.extend([name] if (unit, new) == (u("job"), "activating") else [])
            inner(unit, old, new)

        machine.moved = moved
    return begun


@pytest.mark.sweep(keep=8)
@pytest.mark.parametrize("repeats_job", [False, True])
@pytest.mark.parametrize("event", EVENTS)
def test_an_interrupted_job_is_repeated_only_on_request(event: str, repeats_job: bool) -> None:
    world = at_work(repeats_job=repeats_job)
    begun = count_runs(world)
    EVENTS[event](world)
    world.run(30 * SEC)
    problems = " ".join(problem.text for problem in world.problems("a"))
    assert (len(begun), "job.service" in problems, where(world, "mail")) == (
        (1, False, "") if repeats_job else (0, True, "a")
    )
    assert systemctl(world, "a", "start", "job").status == 0
    assert len(begun) == 1 + repeats_job


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("repeats_job", [False, True])
@pytest.mark.parametrize("has_finished", [False, True])
def test_a_reboot_tells_whether_a_job_has_finished_without_an_agent(
    has_finished: bool, repeats_job: bool
) -> None:
    world = at_work(repeats_job=repeats_job)
    begun = count_runs(world)
    world["b"].stop_agent()
    world.run(4 * SEC if has_finished else 300 * MSEC)
    premise(world["b"].agent is None, "the agent must have stopped")
    world["b"].shut_down(is_reboot=True)
    world.run(30 * SEC)
    is_repeated, has_failed = repeats_job and not has_finished, not (repeats_job or has_finished)
    assert (len(begun), row(world, "job").is_done) == (is_repeated, not has_failed)


def test_the_alarm_about_an_unknown_outcome_outlasts_the_next_run() -> None:
    world = at_work()
    world["b"].power_cut()
    world.run(30 * SEC)
    assert systemctl(world, "a", "start", "job").status == 0
    assert any("outcome is unknown" in problem.text for problem in world.problems("a"))


@pytest.mark.parametrize("failures", [0, 1])
def test_a_drain_waits_for_a_job_and_does_not_repeat_it(failures: int) -> None:
    world = at_work(failures=failures)
    begun = count_runs(world)
    synodctl(world, "a", Drain(node="b", is_drained=True))
    world.run(20 * SEC)
    successes = describe_measurements(node_of(world, "c"), world.clock.now)["successes"]
    assert (begun, [one["unit"] for one in successes]) == ([], [] if failures else [u("job")])


def test_a_timer_takes_its_last_run_to_its_next_node() -> None:
    world = cluster(spec("job.timer", prefer="b:10"))
    world["b"].read_timer = lambda unit: TimerRead(unit=unit, service="plain.service", last_usec=12345)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "job.timer")
    world.run(SEC)
    world["b"].power_cut()
    world.run(30 * SEC)
    assert world[where(world, "job.timer")].stamps == {u("job.timer"): 12345}


STARTS = {
    "systemctl": lambda world, node: world.systemctl(node, "start", u("job")),
    "synodctl": lambda world, node: world.synodctl(node, StartUnits(unit=u("job"), is_waiting=False)),
    "with another unit": lambda world, node: world.synodctl(
        node, StartTogether(unit=u("db"), along=(u("job"),))
    ),
}


@pytest.mark.sweep(keep=6)
@pytest.mark.parametrize(
    ("failures", "keys"), [(0, {}), (1, {}), (0, {"repeats_job": True}), (0, {"is_managed": False})]
)
@pytest.mark.parametrize("start", STARTS)
def test_a_start_that_overtakes_the_release_of_a_job_runs_it_again(
    start: str, failures: int, keys: dict[str, bool]
) -> None:
    world = at_work(failures=failures, **keys)
    leader = world.leader().name
    premise(leader != "b", "the log must advance without b")
    begun = count_runs(world)
    world.run(SEC + 800 * MSEC)
    world.network.cut("b", leader)
    world.run(300 * MSEC)
    premise(not world["b"].services.job_of(u("job")), "the job must have ended")
    call = STARTS[start](world, leader)
    world.run(100 * MSEC)
    premise(not begun and row(world, "job").grants, "the release must be in flight")
    world.network.heal_all()
    world.run(20 * SEC)
    assert (len(begun), call.status, row(world, "job").is_done) == (1, 0, True)
    assert where(world, "mail") == ("a" if failures else "")


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("repeats_job", [False, True])
@pytest.mark.parametrize("node", "ab")
@pytest.mark.parametrize("start", STARTS)
def test_a_start_joins_a_job_that_is_at_work(start: str, node: str, repeats_job: bool) -> None:
    world = at_work(repeats_job=repeats_job)
    begun = count_runs(world)
    calls = [STARTS["systemctl"](world, "c")]
    world.run(500 * MSEC)
    calls.append(STARTS[start](world, node))
    world.run(20 * SEC)
    assert (begun, [call.status for call in calls], row(world, "job").is_done) == ([], [0, 0], True)


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("event", ["power loss", "stop of its provider"])
@pytest.mark.parametrize("start", STARTS)
def test_a_start_that_has_joined_a_job_does_not_repeat_it_when_it_is_interrupted(
    start: str, event: str
) -> None:
    world = at_work()
    begun, begun_at = count_runs(world), row(world, "job").last_run_usec
    STARTS[start](world, "a")
    world.run(500 * MSEC)
    EVENTS[event](world)
    world.run(30 * SEC)
    assert (begun, row(world, "job").last_run_usec) == ([], begun_at)


@pytest.mark.parametrize("repeats_job", [False, True])
def test_a_start_joins_a_short_job_that_waits_for_its_provider(repeats_job: bool) -> None:
    job = spec("job", prefer="b:10", requires="db", after="db", repeats_job=repeats_job)
    world = cluster(job, on("db", "a"))
    behave(world, "db", start_usec=2 * SEC)
    behave(world, "job", is_brief=True, start_usec=1)
    for machine in world.machines.values():
        machine.reload(machine.specs)
    world.run(3 * SEC)
    begun = count_runs(world)
    for _ in range(2):
        STARTS["with another unit"](world, "a")
        world.run(500 * MSEC)
    world.run(10 * SEC)
    assert begun == ["b"]


def trigger(world: CheckedWorld, times: int) -> str:
    """Request the job so many times, and return the nodes on which it has begun."""
    begun = count_runs(world)
    for _ in range(times):
        synodctl(world, "a", StartUnits(unit=u("job"), is_waiting=False))
        world.run(8 * SEC)
    return "".join(begun)


def test_the_next_run_of_a_job_avoids_the_node_of_a_failure_until_that_expires() -> None:
    world = at_work(failure_expire_usec=20 * SEC)
    world.run(5 * SEC)
    behave(world, "job", "b", failures=1000)
    assert trigger(world, 1) == "b"
    world.run(30 * SEC)  # the expiry begins with the next trigger
    assert {node: one.count for node, one in row(world, "job").fail_counts.items()} == {"b": 1}
    assert trigger(world, 2) in ("aa", "cc")
    world.run(10 * SEC)
    assert trigger(world, 1) == "b"


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("nodes", ["b", "a b c"])
def test_a_job_that_fails_everywhere_runs_once_for_each_trigger_on_each_node_in_turn(nodes: str) -> None:
    world = at_work(failures=1000, nodes=nodes)
    world.run(5 * SEC)
    assert sorted(trigger(world, 5)) == sorted("bbbbb" if nodes == "b" else "aabcc")
    behave(world, "job", failures=0)
    assert trigger(world, 1) not in row(world, "job").fail_counts


def test_the_failure_of_a_job_moves_no_unit_that_it_follows() -> None:
    world = at_work(failures=1000, colocate_with="db", db_nodes="abc")
    home = where(world, "db")
    world.run(5 * SEC)
    assert (trigger(world, 2), where(world, "db")) == (2 * home, home)


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("repeats_job", [False, True])
@pytest.mark.parametrize("start", STARTS)
def test_a_start_does_not_join_a_run_whose_end_is_unreported(start: str, repeats_job: bool) -> None:
    world = at_work(repeats_job=repeats_job)
    world.run(5 * SEC)
    world.systemctl("b", "start", u("job"))  # the agent would hear of the end of its own start job
    world.run(2 * SEC)
    begun = count_runs(world)
    world["b"].fail_bus(BusError.NO_REPLY, 4 * SEC)
    world.run(3 * SEC)
    premise(not world["b"].services.job_of(u("job")), "the job must have ended")
    call = STARTS[start](world, "c")
    world.run(20 * SEC)
    assert (len(begun), call.status, row(world, "job").is_done) == (1, 0, True)


@pytest.mark.parametrize("boots", [False, True])
def test_the_alarm_about_a_lost_job_has_the_time_of_the_loss(boots: bool) -> None:
    world = at_work()
    world["b"].power_cut()
    lost_at = world.clock.now
    if boots:
        world["b"].power_on()
    world.run(30 * SEC)
    (alarm,) = [one for _, one in node_of(world, "a").state.alarms if one.unit == u("job")]
    assert lost_at <= alarm.at_usec < world.clock.now


@pytest.mark.parametrize("repeats_job", [False, True])
def test_only_a_lost_job_that_is_repeated_is_said_to_start_elsewhere(repeats_job: bool) -> None:
    world = at_work(repeats_job=repeats_job)
    world["b"].power_cut()
    world.run(2 * SEC)
    reason = describe_unit(node_of(world, "a"), row(world, "job"))["reason"]
    premise("which is lost" in reason, "b must be lost and not fenced")
    assert ("starts elsewhere" in reason) == repeats_job


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_job_that_is_killed_for_its_lease_is_repeated_and_does_not_show_as_failed(is_fenced: bool) -> None:
    world = at_work(repeats_job=True)
    world.run(5 * SEC)
    behave(world, "job", "b", start_usec=20 * SEC, is_unclean=True)
    synodctl(world, "a", StartUnits(unit=u("job"), is_waiting=False))
    world.run(2 * SEC)
    begun = count_runs(world)
    for peer in "ac":
        world.network.cut("b", peer)
    becomes(world, lambda: world["b"].services.show(u("job")).has_failed, "the job is killed")
    world.run(10 * SEC if is_fenced else 100 * MSEC)
    world.network.heal_all()
    world.run(25 * SEC)
    world["b"].kill_agent()  # the next agent reports every state
    world.run(2 * SEC)
    shown = describe_unit(node_of(world, "a"), row(world, "job"))
    assert (len(begun), "b" in begun, shown["failed"], shown["health"]) == (1, not is_fenced, False, "ok")
