# SPDX-License-Identifier: LGPL-2.1-or-later
"""A takeover waits until a hardware watchdog has reset a hung kernel (docs/safety.md, 3.12)."""

import pytest

from simtest.checks.base import ViolationError
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.status.cluster import list_bounds, list_nodes
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import MSEC, SEC, behave, cluster, node_of, on, systemctl, u, where

B = NodeName("b")
TIMEOUT = 10 * SEC


def running(timeout: int = TIMEOUT) -> CheckedWorld:
    """Return a cluster in which db runs on b, and takes longer to stop than the lease lasts."""
    world = cluster(on("db", "b", "c", prefer="name=b:10", stickiness=100))
    assert systemctl(world, "a", "start", "db").status == 0
    behave(world, "db", "b", stop_usec=80 * SEC, has_stop_command=True)
    world["b"].set_hardware_watchdog(timeout)
    world.run(4 * SEC)
    assert where(world, "db") == "b"
    return world


def hang_just_before_the_reset(world: CheckedWorld, span: int) -> None:
    world.network.isolate(lambda name: name == B, tuple(world.machines))
    world.run(SEC)
    world.run(world["b"].watchdog.left - 10 * MSEC)
    world["b"].hang_kernel(span)


@pytest.mark.parametrize("span", [2 * TIMEOUT - MSEC, 60 * SEC], ids=["continues", "is reset"])
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_a_unit_never_runs_beside_a_hung_kernel(span: int, *, has_new_leader: bool) -> None:
    world = running()
    hang_just_before_the_reset(world, span)
    for name in "ac" if has_new_leader else "":
        world[name].kill_agent()
    world.run(2 * TIMEOUT - SEC)
    assert world["b"].services.is_populated(u("db"))
    world.run(12 * SEC)
    assert (where(world, "db"), world["b"].boots) == ("c", 2)


def test_without_a_hardware_watchdog_it_runs_twice() -> None:
    world = running(0)
    hang_just_before_the_reset(world, TIMEOUT)
    with pytest.raises(ViolationError, match=r"I1|I2"):
        world.run(TIMEOUT)


def test_a_short_hang_stops_nothing() -> None:
    world = running()
    world["b"].hang_kernel(200 * MSEC)
    world.run(3 * TIMEOUT)
    assert (where(world, "db"), world["b"].boots, world["b"].services.runs(u("db"))) == ("b", 1, 1)


@pytest.mark.parametrize("timeout", [0, 2 * TIMEOUT])
def test_the_wait_and_the_bound_follow_a_change_of_the_timeout(timeout: int) -> None:
    world = running()
    world["b"].set_hardware_watchdog(timeout)
    world.run(SEC)
    node = node_of(world, "a")
    assert [row["hardware_watchdog_usec"] for row in list_nodes(node)] == [None, timeout or None, None]
    (bound,) = list_bounds(node)
    assert bound["hardware_wait_usec"] == 2 * timeout
    world["b"].power_cut()
    world.run(bound["lease_usec"] - 4 * SEC)
    assert where(world, "db") == ""
    world.run(4 * SEC)
    assert where(world, "db") == "c"


def test_the_next_boot_of_the_machine_ends_the_wait() -> None:
    world = running(600 * SEC)
    world["b"].reset()
    world.run(10 * SEC)
    assert where(world, "db") in ("b", "c")


def test_a_fence_device_does_not_wait() -> None:
    world = running(600 * SEC)
    for machine in world.machines.values():
        machine.devices = {name: "works" for name in world.machines if name != machine.name}
        machine.kill_agent()
        world.run(2 * SEC)
    (bound,) = list_bounds(node_of(world, "a"))
    assert bound["device_usec"] < 10 * SEC < bound["hardware_wait_usec"]
    world["b"].hang_kernel(60 * SEC)
    world.run(10 * SEC)
    assert where(world, "db") == "c"


def test_a_snapshot_keeps_the_timeout() -> None:
    state = node_of(running(), "a").state
    assert decode_state(encode_state(state)).nodes[B].hardware_watchdog_usec == TIMEOUT
