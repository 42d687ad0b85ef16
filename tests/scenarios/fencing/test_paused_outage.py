# SPDX-License-Identifier: LGPL-2.1-or-later
"""A paused cluster outlasts any outage of the network (docs/safety.md, 3.9)."""

from itertools import combinations

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.engine.protocol.requests import PauseAll
from synod.model.commands import Desired, NodeState
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    on,
    places,
    row,
    spec,
    state_of,
    synodctl,
    systemctl,
    where,
    with_devices,
)

PAUSE, RESUME = PauseAll(is_paused=True), PauseAll(is_paused=False)


def running(seed: int = 0) -> CheckedWorld:
    """db runs on b and stops slowly. web runs on c, and is bound to db."""
    web = on("web", "c", binds_to="db", after="db", stops_without_quorum=True)
    world = cluster(spec("db", prefer="b:100"), web, seed=seed)
    behave(world, "db", stop_usec=15 * SEC)
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    world.run(SEC)
    return world


def cut_off(world: CheckedWorld, names: str) -> None:
    for one, other in combinations(world.machines, 2):
        if one in names or other in names:
            world.network.cut(one, other)


@pytest.mark.parametrize("names", ["abc", "a", "b", "c"])
@pytest.mark.parametrize("variant", ["plain", "devices", "agent restarts"])
def test_nothing_stops_and_the_watchdogs_return(names: str, variant: str) -> None:
    world = running()
    if variant == "devices":
        with_devices(world, "b", "works", "a", "c")
    world.maintenance.is_active = True
    assert synodctl(world, "a", PAUSE).status == 0
    cut_off(world, names)
    world.run(10 * SEC)
    for name in "bc" if variant == "agent restarts" else "":
        world[name].kill_agent()
    world.run(10 * SEC)
    world.network.heal_all()
    world.run(5 * SEC)
    assert synodctl(world, "a", RESUME).answer == ""
    world.run(3 * SEC)
    assert places(world) == ("b", "c")
    assert [machine.boots for machine in world.machines.values()] == [1, 1, 1]
    world.maintenance.is_active = False
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") != "", "db is taken over")


@pytest.mark.parametrize("seed", range(4))
def test_pause_returns_after_the_last_watchdog_is_disarmed(seed: int) -> None:
    world = running(seed)
    world.network.delay_usec = 30 * MSEC
    world["b"].freeze_agent(300 * MSEC)
    assert synodctl(world, "a", PAUSE).status == 0
    assert not any(machine.watchdog.is_armed for machine in world.machines.values())


def test_pause_fails_if_a_node_cannot_confirm() -> None:
    world = running()
    world["b"].freeze_agent(300 * MSEC)
    call = world.synodctl("a", PAUSE)
    world.run(200 * MSEC)
    cut_off(world, "abc")
    assert world.wait(call).status == ExitStatus.TIMEOUT
    assert "the cluster is paused, but b did not confirm" in call.answer


def test_pause_waits_for_the_lease_of_a_node_that_is_already_cut_off() -> None:
    world = running()
    cut_off(world, "b")
    assert synodctl(world, "a", PAUSE).status == 0
    assert state_of(world, "b") is NodeState.FENCED


def test_resume_takes_nothing_from_a_node_that_is_cut_off() -> None:
    world = running()
    synodctl(world, "a", PAUSE)
    cut_off(world, "b")
    world.run(10 * SEC)
    assert "synodctl confirm-off b --yes" in synodctl(world, "a", RESUME).answer
    world.run(20 * SEC)
    assert places(world) == ("b", "")
    world.network.heal_all()
    becomes(world, lambda: places(world) == ("b", "c") and world["b"].watchdog.is_armed, "all is as before")


@pytest.mark.parametrize("delay", range(0, 14 * MSEC, 2 * MSEC))
def test_an_outage_that_begins_during_resume_gives_a_single_instance(delay: int) -> None:
    world = running()
    synodctl(world, "a", PAUSE)
    world.synodctl("a", RESUME)
    world.run(delay)
    cut_off(world, "b")
    world.run(12 * SEC)
    world.network.heal_all()
    becomes(world, lambda: len(where(world, "db")) == 1, "db runs")


def test_a_users_stop_counts_while_the_provider_is_cut_off() -> None:
    world = running()
    synodctl(world, "a", PAUSE)
    cut_off(world, "b")
    world.run(10 * SEC)
    assert systemctl(world, "c", "stop", "web").status == 0
    assert row(world, "web").desired is Desired.STOPPED
