# SPDX-License-Identifier: LGPL-2.1-or-later
"""A node that shuts down keeps its lease until its exclusive units are down (docs/safety.md, 4.2)."""

import pytest

from simtest.world import CheckedWorld
from synod.engine.protocol.requests import PauseAll
from tests.scenarios.fencing.test_planned_loss import assert_all_shut_down_cleanly, power_off, slow_db
from tests.scenarios.helpers import SEC, becomes, synodctl, u, where


def stopping(holder: str = "b", *, is_agent_stopped: bool = False) -> CheckedWorld:
    """Return a cluster without fence devices, 8 s into a stop of db that takes 30 s."""
    world = slow_db(holder)
    if is_agent_stopped:
        world[holder].stop_agent()
        world.run(10 * SEC)
    world[holder].shut_down(is_reboot=False)
    world.run(8 * SEC)
    assert world[holder].services.show(u("db")).active == "deactivating"
    return world


def cut_off(world: CheckedWorld, node: str) -> None:
    world.network.isolate(lambda name: name == node, tuple(world.machines))


@pytest.mark.parametrize("holder", ["a", "b"], ids=["leader", "follower"])
@pytest.mark.parametrize("fault", ["power", "network", "power after an agent stop"])
def test_the_units_of_a_node_that_fails_in_its_shutdown_are_taken_over(fault: str, holder: str) -> None:
    world = stopping(holder, is_agent_stopped=fault.endswith("agent stop"))
    if fault == "network":
        cut_off(world, holder)
    else:
        world[holder].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", holder), "db runs elsewhere", 30 * SEC)


def test_a_stop_may_take_far_longer_than_the_lease() -> None:
    world = stopping()
    world.run(20 * SEC)
    assert world["b"].services.is_populated(u("db"))
    world.run(20 * SEC)
    assert (world["b"].is_on, world["b"].boots, world["b"].ended) == (False, 1, world["b"].boot)
    assert where(world, "db") in ("a", "c")


@pytest.mark.parametrize("order", ["ac", "ca"])
def test_the_other_nodes_may_shut_down_during_that_stop(order: str) -> None:
    world = stopping()
    for name in order:
        world[name].shut_down(is_reboot=False)
        world.run(3 * SEC)
    world.run(10 * SEC)
    assert world["b"].services.is_populated(u("db"))
    assert_all_shut_down_cleanly(world)


def test_the_network_may_go_down_in_a_pause() -> None:
    world = stopping()
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    cut_off(world, "b")
    world.run(15 * SEC)
    assert world["b"].services.is_populated(u("db"))


def test_the_lease_counts_again_when_the_majority_is_back() -> None:
    world = slow_db()
    power_off(world, "c")
    world["b"].shut_down(is_reboot=False)
    world.run(3 * SEC)
    world["c"].power_on()
    world.run(10 * SEC)
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db runs elsewhere")
