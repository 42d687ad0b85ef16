# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state machine of synod-dlm.service, in simulation.py."""

import errno

import pytest

from synod.base.usec import USEC_PER_SEC
from synod.dlm.core.data import Action
from tests.dlm.simulation import Node, Process, World


@pytest.mark.parametrize("first", range(0, 200, 20))
def test_random_use_with_faults(first: int) -> None:
    results = set()
    for seed in range(first, first + 20):
        world = World(seed)
        for _ in range(120):
            (world.disturb if world.rng.chance(0.15) else world.use)()
            world.run(world.rng.pick((0, 3, 10, 100)), may_fence=world.rng.chance(0.5))
        world.settle()
        world.check_rest()
        results.update(world.results)
    assert results >= {(Action.WAIT, 0), (Action.TRY, errno.EAGAIN), (Action.CANCEL, 0)}


@pytest.fixture
def world() -> World:
    """Two nodes have the lockspace "home"."""
    made = World(0)
    for node in made.nodes[:2]:
        made.settle()
        node.mount("home")
    made.settle()
    return made


def lock(node: Node, action: Action) -> Process:
    space = node.spaces["home"]
    node.begin_call(space, space.processes[0], action, 0, 0, is_exclusive=True)
    node.world.run(1000, may_fence=False)
    return space.processes[0]


def test_a_restart_of_every_daemon_starts_no_recovery_and_keeps_the_locks(world: World) -> None:
    assert lock(world.nodes[0], Action.TRY).holds
    waiting, starts = lock(world.nodes[1], Action.WAIT), world.starts
    for node in world.nodes:
        node.kill_daemon()
    world.settle()
    assert (world.starts, waiting.holds) == (starts, {})
    lock(world.nodes[0], Action.UNLOCK)
    assert waiting.holds


def test_the_locks_of_a_dead_node_end_with_its_fencing(world: World) -> None:
    lock(world.nodes[0], Action.TRY)
    waiting, starts = lock(world.nodes[1], Action.WAIT), world.starts
    world.cut_power(world.nodes[0])
    world.settle(may_fence=False)
    assert (world.starts, waiting.holds) == (starts, {})
    world.settle()
    assert (world.starts, waiting.holds) == (starts + 1, {0: True})


@pytest.mark.parametrize("withdraws", [False, True])
@pytest.mark.parametrize("seed", range(10))
def test_a_leave_costs_a_recovery_only_after_a_withdrawal(seed: int, *, withdraws: bool) -> None:
    """Linux 7.2 blocks a GFS2 if it is to recover a node whose mount has failed for lack of a journal."""
    world = World(seed)
    for node in world.nodes:
        world.settle()
        node.mount("home")
    world.settle()
    world.nodes[0].unmount("home", withdraws=withdraws)
    world.settle()
    world.check_rest()
    assert world.recoveries == (2 if withdraws else 0)


def test_a_join_that_waits_for_an_absent_member_stops_nobody_and_fails_in_time(world: World) -> None:
    absent, present, joining = world.nodes
    world.cut_power(absent)
    joining.mount("home")
    world.settle(may_fence=False)
    world.now += 61 * USEC_PER_SEC
    world.settle(may_fence=False)
    assert "home" not in joining.spaces
    assert "node3: Cannot join the lockspace 'home': timed out while waiting for node1" in world.journal[-1]
    assert present.spaces["home"].is_running
