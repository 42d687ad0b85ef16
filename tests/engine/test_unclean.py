# SPDX-License-Identifier: LGPL-2.1-or-later
"""A stop may leave a unit failed: it is a stop all the same, also in the middle of a start."""

import pytest
from scenario import MSEC, SEC, becomes, behave, cluster, on, row, synodctl, systemctl, u, where

from synod.base.ids import NodeName
from synod.engine.requests import MoveTo
from synod.model.command import Desired
from synod.sim.world import World

ENDS = pytest.mark.parametrize("is_unclean", [False, True])


def running(*, is_unclean: bool, **keys: object) -> World:
    """Return a cluster in which db runs on a, and may run on b, or on c."""
    world = cluster(on("db", "a", "b", "c", prefer="a:9 b:5", **keys))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    behave(world, "db", is_unclean=is_unclean, start_usec=2 * SEC)
    return world


def wait_for_start(world: World, node: str) -> None:
    world.run_until(lambda: world[node].services.show(u("db")).sub == "start", "db starts", 30 * SEC)
    world.run(500 * MSEC)


@ENDS
@pytest.mark.parametrize("cause", ["crash", "move", "loss"])
def test_a_stop_of_a_start_that_the_cluster_has_made_is_not_undone(cause: str, is_unclean: bool) -> None:
    world, home = running(is_unclean=is_unclean), "a" if cause == "crash" else "b"
    if cause == "crash":
        world["a"].services.crash(u("db"))
    elif cause == "move":
        synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName("b")))
    else:
        world["a"].power_cut()
    wait_for_start(world, home)
    assert systemctl(world, home, "stop", "db").status == 0
    world.run(10 * SEC)
    assert (where(world, "db"), row(world, "db").desired) == ("", Desired.STOPPED)


@ENDS
def test_a_stop_is_no_setback(is_unclean: bool) -> None:
    world = running(is_unclean=is_unclean, failure_limit=1)
    for node in "bab":
        synodctl(world, "c", MoveTo(unit=u("db"), node=NodeName(node)))
        becomes(world, lambda node=node: where(world, "db") == node, "db has moved")
    assert systemctl(world, "b", "restart", "db").status == 0
    world.run(SEC)
    assert (where(world, "db"), row(world, "db").setbacks) == ("b", {})
