# SPDX-License-Identifier: LGPL-2.1-or-later
"""Races between a start and the end of its provider, of which the agent has observed only one."""

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName
from synod.engine.context.job_tracker import JobTracker
from synod.engine.protocol.requests import Drain
from synod.model.unit_state import bound_of
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, systemctl, u, where

STEP = 100


def stopped(key: str, instances: int | None) -> CheckedWorld:
    """Return a cluster in which db runs on b, and web has run on c: its targets are up still."""
    world = cluster(on("db", "b"), on("web", "c", after="db", instances=instances, **{key: "db"}))
    for node, verb, name in ("b", "start", "db"), ("c", "start", "web"), ("c", "stop", "web"):
        assert systemctl(world, node, verb, name).status == 0
    world.run(SEC)
    return world


def begin_web(world: CheckedWorld) -> Call:
    """Start web, and return as soon as it begins, before PID 1 reports that."""
    behave(world, "web", start_usec=SEC)
    call = world.systemctl("c", "start", u("web"))
    for _ in range(SEC // STEP):
        if world["c"].services.runs(u("web")) == 2:
            break
        world.run(STEP)
    return call


def end_db(world: CheckedWorld, how: str) -> None:
    if how == "crash":
        world["b"].services.crash(u("db"))
    else:
        world.systemctl("b", how, u("db"))


ENDS = [("binds_to", "crash"), ("binds_to", "restart"), ("requires", "restart"), ("part_of", "restart")]


@pytest.mark.parametrize(("key", "how"), ENDS)
@pytest.mark.parametrize("instances", [1, None])
def test_a_unit_stopped_with_its_provider_while_starting_returns(
    instances: int | None, key: str, how: str
) -> None:
    world = stopped(key, instances)
    begin_web(world)
    end_db(world, how)
    world.run(6 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 3)


def test_a_start_that_can_do_without_the_provider_is_not_stopped_just_in_case() -> None:
    world = stopped("stop_propagated_from", None)
    call = begin_web(world)
    end_db(world, "crash")
    world.run(6 * SEC)
    assert (call.answer, where(world, "web"), world["c"].services.runs(u("web"))) == ("done", "c", 2)


@pytest.mark.parametrize(("key", "how"), ENDS)
def test_an_instance_that_came_up_while_the_agent_was_busy_comes_back(key: str, how: str) -> None:
    world = stopped(key, None)
    world["c"].freeze_agent(1200 * MSEC)
    end_db(world, how)
    world.run(500 * MSEC)
    assert systemctl(world, "c", "start", "web").answer == "done"
    world.run(6 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 3)


@pytest.mark.parametrize(("key", "how"), ENDS)
def test_an_instance_that_was_down_stays_down(key: str, how: str) -> None:
    world = stopped(key, None)
    for _ in range(2):
        end_db(world, how)
        world.run(3 * SEC)
        assert (where(world, "db"), world["c"].services.runs(u("web"))) == ("b", 1)


@pytest.mark.parametrize(("key", "how"), ENDS)
@pytest.mark.parametrize("instances", [1, None])
@pytest.mark.parametrize("is_up", [True, False])
def test_a_unit_that_an_administrator_is_stopping_stays_down(
    instances: int, key: str, how: str, *, is_up: bool
) -> None:
    """Once, that is: its next run comes back as any other."""
    world = stopped(key, instances)
    behave(world, "web", start_usec=SEC, stop_usec=2 * SEC)
    world.systemctl("c", "start", u("web"))
    world.run(2 * SEC if is_up else SEC // 2)
    world.systemctl("c", "stop", u("web"))
    world.run(SEC)
    end_db(world, how)
    world.run(6 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "")
    systemctl(world, "c", "start", "web")
    end_db(world, how)
    world.run(6 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 4)


def test_an_end_that_was_missed_cancels_no_start_at_its_gate() -> None:
    world = stopped("binds_to", 1)
    world["c"].stop_agent()
    world.run(100 * MSEC)
    end_db(world, "crash")
    world.run(1200 * MSEC)
    assert where(world, "db") == "b"
    assert systemctl(world, "c", "start", "web").answer == "done"
    world.run(3 * SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 2)


@pytest.mark.parametrize("restart_usec", [None, 4 * SEC])
def test_a_start_waits_for_an_instance_that_ends_meanwhile_only_if_that_returns(restart_usec: int) -> None:
    """The gate had found the provider up, so the log has no start request for it."""
    web = on("web", "c", requires="db", after="db", instances=None)
    world = cluster(on("db", "b", instances=None, failure_limit=0), web)
    behave(world, "db", restart_usec=restart_usec)
    behave(world, "web", stop_usec=SEC)
    for node, name in ("b", "db"), ("c", "web"):
        systemctl(world, node, "start", name)
    world.run(SEC)
    call = world.systemctl("c", "restart", u("web"))
    world.run(300 * MSEC)
    end_db(world, "crash")
    assert world.wait(call, 6 * SEC).answer == ("done" if restart_usec else "dependency")


def waiting(
    key: str, instances: int | None, *, has_company: bool, by: str = "requires"
) -> tuple[CheckedWorld, Call]:
    """Return a start of web that has found db up and waits for a slow unit; beside it one runs already."""
    keys = {key: "db"} | {by: f"slow {'db' * (by == key)}"}
    web = on("web", "c", after="db slow", instances=instances, **keys)
    app = on("app", "c", after="db", instances=None, **{key: "db"})
    world = cluster(on("db", "a", "b", prefer="name=b:1000"), on("slow", "a"), web, app)
    behave(world, "slow", start_usec=5 * SEC)
    systemctl(world, "b", "start", "db")
    if has_company:
        systemctl(world, "c", "start", "app")
    call = world.systemctl("c", "start", u("web"))
    world.run(2 * SEC)
    return world, call


@pytest.mark.parametrize("has_company", [False, True])
@pytest.mark.parametrize("key", ["requires", "binds_to"])
@pytest.mark.parametrize("instances", [1, None])
def test_a_start_that_waits_outlasts_a_restart(instances: int, key: str, *, has_company: bool) -> None:
    world, call = waiting(key, instances, has_company=has_company)
    assert systemctl(world, "b", "restart", "db").status == 0
    assert world.wait(call).answer == "done"
    world.run(3 * SEC)
    runs = [world["c"].services.runs(u(name)) for name in ("web", "app")]
    assert (where(world, "web"), runs) == ("c", [1, 2 * has_company])


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_start_that_waits_outlasts_a_move(key: str) -> None:
    world, call = waiting(key, None, has_company=False)
    world.synodctl("a", Drain(node=NodeName("b"), is_drained=True))
    assert (world.wait(call).answer, where(world, "db"), where(world, "web")) == ("done", "a", "c")


@pytest.mark.parametrize("key", ["requires", "binds_to"])
def test_a_start_that_waits_ends_with_a_stop(key: str) -> None:
    world, call = waiting(key, None, has_company=False)
    assert systemctl(world, "b", "stop", "db").status == 0
    # Which of the two depends on whether the barrier or the log's entry comes first.
    assert world.wait(call, SEC).answer in ("canceled", "dependency")


@pytest.mark.parametrize("failures", [0, 100])
@pytest.mark.parametrize("instances", [1, None])
def test_a_bound_start_that_waits_outlasts_a_crash_that_is_mended(instances: int, failures: int) -> None:
    world, call = waiting("binds_to", instances, has_company=False)
    behave(world, "db", failures=failures)
    end_db(world, "crash")
    assert world.wait(call).answer == ("dependency" if failures else "done")
    world.run(3 * SEC)
    assert world["c"].services.show(bound_of(u("db"))).is_up == (not failures)
    assert world["c"].services.runs(u("web")) == (not failures)


def test_a_start_that_waits_past_its_gate_does_not_report_success() -> None:
    world, call = waiting("binds_to", None, has_company=False, by="wants")
    behave(world, "db", failures=100)
    end_db(world, "crash")
    assert world.wait(call).answer == "canceled"


def test_the_stop_of_a_provider_that_nobody_wants_cancels_it_at_once() -> None:
    web = on("web", "c", requires="db slow", after="db slow", instances=None)
    world = cluster(on("db", "b", instances=None), on("slow", "a"), web)
    behave(world, "slow", start_usec=5 * SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    call = world.systemctl("c", "start", u("web"))
    world.run(2 * SEC)
    systemctl(world, "b", "stop", "db")
    assert call.answer == "canceled"


def test_a_unit_with_a_leftover_process_is_stopped_once(monkeypatch: pytest.MonkeyPatch) -> None:
    world, call = waiting("binds_to", 1, has_company=True)
    behave(world, "app", linger_usec=2 * SEC)
    behave(world, "db", start_usec=4 * SEC)
    stops, stop = [], JobTracker.stop
    monkeypatch.setattr(
        JobTracker, "stop", lambda jobs, unit, *rest: stops.append(unit) or stop(jobs, unit, *rest)
    )
    end_db(world, "crash")
    assert (world.wait(call).answer, stops) == ("done", [u("app")])
