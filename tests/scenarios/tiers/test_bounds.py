# SPDX-License-Identifier: LGPL-2.1-or-later
"""The times of ``synodctl bounds`` hold for units on children."""

from typing import Any

import pytest

from simtest.world import CheckedWorld
from synod.engine.fencing.failure_detector import RESET_USEC
from synod.engine.fencing.fence import request_timeout
from synod.engine.status.cluster import list_bounds
from synod.model.rows import DEFAULT_LEASE_USEC, LEASE_USEC
from synod.sim.machine.machine import Machine
from tests.scenarios.fencing.test_takeover_time import failover
from tests.scenarios.fencing.test_tolerance import outage, pause, survives
from tests.scenarios.helpers import MSEC, SEC, demand_devices, node_of, on, systemctl, where
from tests.scenarios.tiers.clusters import A, B, C, X, Y, parent_of, tiered
from tests.scenarios.tiers.test_set_parent import set_parent

SETUPS = {
    "default": (DEFAULT_LEASE_USEC, False),
    "short": (LEASE_USEC, False),
    "device": (DEFAULT_LEASE_USEC, True),
}


def running(setup: str, home: str) -> tuple[CheckedWorld, Any]:
    """Return a cluster and db's bounds. y, an idle child of the leader, may take db over."""
    lease, has_device = SETUPS[setup]

    def prepare(machine: Machine) -> None:
        machine.leases = (lease,)
        targets = {B: (C,), C: (A, B, X, Y)}.get(machine.name, ()) if has_device else ()
        machine.devices = dict.fromkeys(targets, "works")

    world = tiered(on("db", home, "y", prefer=f"name={home}:10"), prepare=prepare)
    if has_device:
        demand_devices(world)
    set_parent(world, "x", "b")
    set_parent(world, "y", "a")
    systemctl(world, "b", "start", "db")
    world.run(2 * SEC)
    assert where(world, "db") == home
    world.network.dial_usec = 300 * MSEC
    return world, list_bounds(node_of(world, "z"))[0]


@pytest.mark.parametrize("victim", ["x", "a"], ids=["child", "leading parent"])
@pytest.mark.parametrize("setup", SETUPS)
def test_an_idle_child_takes_over_within_the_bound(setup: str, victim: str) -> None:
    world, row = running(setup, victim)
    most = row["lease_of_leader_usec" if victim == "a" else "lease_usec"]
    if setup == "device":  # it confirms much sooner than the bound allows
        most -= 2 * request_timeout(node_of(world, "c").state.nodes[C]) + RESET_USEC - 2 * SEC
    if victim == "x":  # its parent reports nothing, so gossip's suspicion does not shorten the wait
        world["b"].kill_agent()
    assert failover(world, victim, "db") <= most


@pytest.mark.parametrize("setup", SETUPS)
def test_the_tolerances_hold(setup: str) -> None:
    world, row = running(setup, "x")
    survives(world, lambda: outage(world, row["outage_usec"] or 20 * SEC), trials=2)
    for names in ("x", "z", "abcxyz", ""):
        survives(world, lambda n=names: pause(world, n or str(parent_of(world, X)), row["pause_usec"]), 2)
