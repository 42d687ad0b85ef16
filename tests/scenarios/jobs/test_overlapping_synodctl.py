# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two overlapping synodctl commands have the same result as the same commands one after the other."""

from typing import Final

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import StartUnits, StopUnits
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, on, synodctl, systemctl, u, where

PACES: Final = [(0, ""), (4 * MSEC, ""), (15 * MSEC, ""), (0, "c"), (60 * MSEC, "c")]
"""The pause after each command, and the node that receives them late and applies them in one step."""
AT_ANY_PACE: Final = pytest.mark.parametrize("pace", PACES, ids=str)


def per_node(name: str, *nodes: str, **keys: object) -> UnitSpec:
    return on(name, *nodes, instances=None, **keys)


def run_commands(world: CheckedWorld, commands: str, pace: tuple[int, str] = (SEC, "")) -> tuple[str, str]:
    """Type commands on a, and return where db and web run in the end."""
    pause, late = pace
    world.network.isolate(lambda name: name == late, tuple(world.machines))
    for verb, name in map(str.split, commands.split(", ")):
        kind = StartUnits if verb == "start" else StopUnits
        assert synodctl(world, "a", kind(unit=u(name), is_waiting=False)).status == 0
        world.run(pause)
    world.network.heal_all()
    world.run(2 * SEC)
    return where(world, "db"), where(world, "web")


@AT_ANY_PACE
def test_an_instance_comes_back_whose_stop_has_not_shown_yet(pace: tuple[int, str]) -> None:
    world = cluster(per_node("web", "b", "c"))
    run_commands(world, "start web")
    assert run_commands(world, "stop web, start web", pace) == ("", "bc")


@AT_ANY_PACE
@pytest.mark.parametrize("key", ["requires", "binds_to", "wants"])
def test_a_start_pulls_in_instances_that_have_yet_to_stop(key: str, pace: tuple[int, str]) -> None:
    world = cluster(per_node("db", "b", "c"), on("web", "b", after="db", **{key: "db"}))
    run_commands(world, "start web")
    assert run_commands(world, "stop db, start web", pace) == ("bc", "b")


@AT_ANY_PACE
def test_a_part_that_is_started_during_the_stop_of_the_whole_runs(pace: tuple[int, str]) -> None:
    world = cluster(per_node("db", "b", "c"), on("web", "b", part_of="db", after="db"))
    run_commands(world, "start db, start web")
    assert run_commands(world, "stop db, start web", pace) == ("", "b")


@AT_ANY_PACE
def test_a_part_is_stopped_whose_start_has_not_shown_yet(pace: tuple[int, str]) -> None:
    world = cluster(on("db", "b"), per_node("web", "c", part_of="db", after="db"))
    world.run(SEC)
    assert run_commands(world, "start web, stop db", pace) == ("", "")
    assert run_commands(world, "start db") == ("b", "c")


def test_a_part_is_not_started_by_an_agent_that_has_missed_both_commands() -> None:
    world = cluster(on("db", "b"), per_node("web", "c", part_of="db", after="db"))
    world.run(3 * SEC)
    world["c"].kill_agent()
    assert run_commands(world, "start web, stop db", (0, "")) == ("", "")
    assert (world.is_settled(world["c"].name), world["c"].services.runs(u("web"))) == (True, 0)
    assert run_commands(world, "start db") == ("b", "c")


def test_a_later_stop_by_systemctl_holds_a_part_again() -> None:
    world = cluster(per_node("db", "c"), on("web", "b", part_of="db", after="db"))
    assert run_commands(world, "start db, stop db, start db, start web") == ("c", "b")
    systemctl(world, "c", "stop", "db")
    world.run(2 * SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("pause", range(0, 200 * MSEC, 20 * MSEC))
def test_a_part_stays_down_though_the_log_shows_late_that_the_whole_was_up(pause: int) -> None:
    world = cluster(per_node("db", "b", "c"), per_node("web", "c", part_of="db", after="db"))
    run_commands(world, "start web")
    assert run_commands(world, "start db, stop db", (pause, "")) == ("", "")


def test_a_part_that_runs_is_stopped_by_an_agent_that_has_missed_the_command() -> None:
    world = cluster(on("db", "b"), per_node("web", "c", part_of="db", after="db"))
    run_commands(world, "start web")
    world["c"].kill_agent()
    assert run_commands(world, "stop db") == ("", "")


def test_a_part_that_was_started_by_hand_without_an_agent_runs_on() -> None:
    world = cluster(on("db", "b"), per_node("web", "c", part_of="db", after="db"))
    run_commands(world, "stop db")
    world["c"].kill_agent()
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(3 * SEC)
    assert where(world, "web") == "c"


@AT_ANY_PACE
def test_a_start_that_is_shut_out_before_it_has_shown_is_made_later(pace: tuple[int, str]) -> None:
    world = cluster(per_node("db", "b", "c"), per_node("web", "b", "c", wants="db", after="db"))
    run_commands(world, "start db")
    assert run_commands(world, "stop db, start web", pace) == ("bc", "bc")


@pytest.mark.parametrize("pause", [0, 3 * MSEC, 6 * MSEC, 50 * MSEC])
def test_a_start_queued_while_its_gate_is_closed_and_opened_is_made_later(pause: int) -> None:
    """After= holds among the jobs of one node by itself; the next one begins before the agent has heard."""
    world = cluster(on("db", "c"), per_node("web", "c", requires="db", after="db"))
    behave(world, "db", is_brief=True, start_usec=300 * MSEC)
    run_commands(world, "start web")
    run_commands(world, "stop web")
    world.systemctl("c", "start", u("db"))
    world.run(pause)
    assert systemctl(world, "c", "start", "web").status == 0
    world.run(2 * SEC)
    assert where(world, "web") == "c"


@pytest.mark.parametrize("pause", [0, 10 * MSEC, 50 * MSEC])
@pytest.mark.parametrize("verb", ["start", "restart"])
def test_a_part_stays_down_with_an_instance_that_has_only_just_come_up(verb: str, pause: int) -> None:
    world = cluster(per_node("db", "b"), on("web", "c", part_of="db", after="db"))
    run_commands(world, "start web" if verb == "start" else "start db, start web")
    behave(world, "db", start_usec=SEC)
    systemctl(world, "b", verb, "db")
    world.run(pause)
    systemctl(world, "b", "stop", "db")
    world.run(2 * SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("pause", range(0, 200 * MSEC, 20 * MSEC))
def test_a_part_is_started_while_the_whole_comes_up_only_to_be_stopped(pause: int) -> None:
    world = cluster(per_node("db", "c"), on("web", "c", part_of="db", after="db"))
    run_commands(world, "start web")
    behave(world, "db", start_usec=100 * MSEC, stop_usec=SEC // 2)
    behave(world, "web", stop_usec=300 * MSEC)
    assert run_commands(world, "start db, stop db, start web", (pause, "")) == ("", "c")


@pytest.mark.parametrize("seed", range(40))
def test_a_start_that_the_stop_of_its_provider_has_cancelled_is_made_later(seed: int) -> None:
    """The provider's target is stopped before its barrier has come."""
    web = per_node("web", "b", "c", requires="db", after="db")
    world = cluster(on("db", "c"), web, per_node("top", "b", "c", wants="db", after="db"), seed=seed)
    run_commands(world, "start top")
    assert run_commands(world, "start web, stop db, start top", (0, "c")) == ("c", "bc")
