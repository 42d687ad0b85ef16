# SPDX-License-Identifier: LGPL-2.1-or-later
"""A start and the end of its provider that cross: the agent knows of one of them only."""

import pytest
from scenario import MSEC, SEC, behave, cluster, on, systemctl, u, where

from synod.sim.world import Call, World

STEP = 100


def stopped(key: str, instances: int | None) -> World:
    """Return a cluster in which db runs on b, and web has run on c: its targets are up still."""
    world = cluster(on("db", "b"), on("web", "c", after="db", instances=instances, **{key: "db"}))
    for node, verb, name in ("b", "start", "db"), ("c", "start", "web"), ("c", "stop", "web"):
        assert systemctl(world, node, verb, name).status == 0
    world.run(SEC)
    return world


def begin_web(world: World) -> Call:
    """Start web, and return in the moment in which it begins: PID 1 has yet to tell of that."""
    behave(world, "web", start_usec=SEC)
    call = world.systemctl("c", "start", u("web"))
    for _ in range(SEC // STEP):
        if world["c"].services.runs(u("web")) == 2:
            break
        world.run(STEP)
    return call


def end_db(world: World, how: str) -> None:
    if how == "crash":
        world["b"].services.crash(u("db"))
    else:
        world.systemctl("b", how, u("db"))


ENDS = [("binds_to", "crash"), ("binds_to", "restart"), ("requires", "restart"), ("part_of", "restart")]


@pytest.mark.parametrize(("key", "how"), ENDS)
@pytest.mark.parametrize("instances", [1, None])
def test_what_is_taken_along_in_its_start_comes_back(instances: int | None, key: str, how: str) -> None:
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
