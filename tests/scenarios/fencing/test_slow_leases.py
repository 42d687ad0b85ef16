# SPDX-License-Identifier: LGPL-2.1-or-later
"""A late renewal of the lease is still valid, but never for longer than the length of the lease."""

import pytest

from simtest.world import CheckedWorld
from tests.scenarios.helpers import MSEC, SEC, becomes, cluster, leased_on, node_of, systemctl, u, where


def running() -> CheckedWorld:
    world = cluster(leased_on("db", "b"))
    assert systemctl(world, "a", "start", "db").status == 0
    world.run(2 * SEC)
    return world


def is_undisturbed(world: CheckedWorld) -> bool:
    return where(world, "db") == "b" and world["b"].boots == 1 and world["b"].services.runs(u("db")) == 1


def test_a_slow_network_stops_nothing() -> None:
    world = running()
    world.network.delay_usec = 200 * MSEC
    world.run(60 * SEC)
    assert is_undisturbed(world)


@pytest.mark.parametrize("delay", [1, 200])
def test_the_watchdog_never_outlasts_the_lease(delay: int) -> None:
    world = running()
    world.network.delay_usec = delay * MSEC
    lease = node_of(world, "b").lease
    for _ in range(1000):
        world.run(10 * MSEC)
        age = lease.age_at(world["b"].clock.now)
        assert age is not None
        assert 0 < world["b"].watchdog.left <= lease.timing.lease - lease.timing.spare - age


@pytest.mark.parametrize("phase", range(0, 500, 100))
def test_a_pid_1_that_reads_pings_late_does_not_reset_its_node(phase: int) -> None:
    world = running()
    world.run(phase * MSEC)
    for _ in range(3):
        world["b"].reexecute(3 * SEC)
        becomes(world, lambda: not world["b"].is_reexecuting, "PID 1 is back")
        world.run(20 * MSEC)
    world.run(10 * SEC)
    assert is_undisturbed(world)
