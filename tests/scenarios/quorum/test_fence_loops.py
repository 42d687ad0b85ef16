# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every boot order and every partition of two to five nodes: no fence loop, and at most one quorate side.

Each node runs an exclusive unit whose stop command hangs. So a node without a quorum is rebooted, by a fence
device or by its watchdog, and comes back while the partition lasts.
"""

from collections.abc import Iterator, Sequence
from itertools import permutations

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.fencing import switch_off
from synod.engine.fencing.fence import Fencing
from synod.engine.protocol.requests import StartUnits
from synod.log.protocol.two_node import partner
from synod.log.raft.state import State
from synod.model.commands import NodeState
from tests.scenarios.helpers import MSEC, SEC, behave, spec, state, state_of, u, where, with_one_voter
from tests.scenarios.quorum.clusters import formed, quorate, set_property, split, voters

CLUSTERS = ("ab", "abc", "abcd", "abcde")
FENCING = ("device", "watchdog", "both")
NOTICE_USEC = 1500 * MSEC
"""A node reports a quorum for up to an election timeout after it has lost it."""
ROUND_USEC = 7 * SEC
"""Longer than a round of a fence loop: a boot, and then a lease, or the head start and a device."""


def partitions(nodes: str) -> Iterator[list[str]]:
    """Yield every way to divide the nodes into sides, including the single side."""
    if not nodes:
        yield []
        return
    for sides in partitions(nodes[:-1]):
        yield [*sides, nodes[-1]]
        for chosen in sides:
            yield [side + nodes[-1] if side == chosen else side for side in sides]


PARTITIONS = ["|".join(sides) for nodes in CLUSTERS for sides in partitions(nodes) if len(sides) > 1]
ORDERS = ["".join(order) for nodes in CLUSTERS for order in permutations(nodes)]


def running(case: str, fencing: str) -> CheckedWorld:
    nodes = "".join(sorted(case.replace("|", "")))
    specs = [spec(name, prefer=f"{name}:10") for name in nodes]
    world = formed(nodes, *specs, has_devices=fencing != "watchdog", seed=case)
    if (nodes, fencing) == ("ab", "watchdog"):
        with_one_voter(world)  # two voters use no watchdogs
    if fencing == "device":
        set_property(world, "FenceProof", "device")
    for name in nodes:
        behave(world, name, has_stop_command=True, stop_usec=900 * SEC)
        world.synodctl("a", StartUnits(unit=u(name), is_waiting=False))
    world.run_until(lambda: all(where(world, name) == name for name in nodes), "each node runs its unit")
    has_watchdog = fencing == "watchdog" or (fencing == "both" and nodes != "ab")
    assert {row.has_watchdog for row in state(world).nodes.values()} == {has_watchdog}
    return world


def reboots(world: CheckedWorld) -> dict[str, int]:
    """Count how often each machine has gone down."""
    return {name: machine.boots - machine.is_on for name, machine in world.machines.items()}


def watch(world: CheckedWorld, usec: int, sides: Sequence[str] = ()) -> None:
    for _ in range(usec // (50 * MSEC)):
        world.run(50 * MSEC)
        assert max(reboots(world).values()) <= 1, f"fence loop: {reboots(world)}"
        winners = [side for side in sides if set(side) & set(quorate(world))]
        assert len(winners) <= 1, f"several quorate sides: {winners}"


def recovers(world: CheckedWorld, voter_count: int) -> None:
    """Require that all nodes, votes and units come back, and that no machine goes down meanwhile."""
    before = reboots(world)
    for _ in range(100):
        watch(world, 200 * MSEC)
        is_whole = len(voters(world)) == voter_count and len(quorate(world)) == len(world.machines)
        is_online = is_whole and all(row.state is NodeState.ONLINE for row in state(world).nodes.values())
        if is_online and all(where(world, name) for name in world.machines):
            break
    else:
        pytest.fail("the cluster has not recovered")
    watch(world, SEC)
    assert reboots(world) == before


def wait_until_fenced(world: CheckedWorld, names: str) -> None:
    world.run_until(lambda: all(state_of(world, name) is NodeState.FENCED for name in names), "fenced")


def play_partition(world: CheckedWorld, case: str, fencing: str) -> None:
    sides, before = case.split("|"), voters(world)
    majorities = [side for side in sides if 2 * len(set(side) & set(before)) > len(before)]
    winner = "a" if before == "ab" else "".join(majorities)
    split(world, sides)
    watch(world, NOTICE_USEC)
    watch(world, 2 * ROUND_USEC, sides)
    assert quorate(world) == winner
    is_fencing = bool(winner) or fencing != "device"
    assert reboots(world) == {name: int(is_fencing and name not in winner) for name in world.machines}
    assert not winner or all(where(world, name) in tuple(winner) for name in world.machines)
    world.network.heal_all()
    recovers(world, len(before))


def test_no_case_is_missing() -> None:
    assert len(set(PARTITIONS)) == 1 + 4 + 14 + 51  # the Bell numbers, without the single side


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("fencing", FENCING)
@pytest.mark.parametrize("case", PARTITIONS)
def test_a_partition_reboots_no_winner_and_no_node_twice(case: str, fencing: str) -> None:
    play_partition(running(case, fencing), case, fencing)


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("fencing", FENCING)
@pytest.mark.parametrize("order", ORDERS)
def test_nodes_boot_in_any_order_and_none_goes_down_again(order: str, fencing: str) -> None:
    """The first majority has the time to fence the nodes that are still off, and to take their votes."""
    world = running(order, fencing)
    before = voters(world)
    for machine in world.machines.values():
        machine.power_cut()
    for place, name in enumerate(order[:-1], 1):
        world[name].power_on()
        watch(world, 2 * SEC if quorate(world) else ROUND_USEC)
        is_majority = 2 * len(set(order[:place]) & set(before)) > len(before)
        assert set(quorate(world)) == set(order[:place] if is_majority else "")
        if is_majority:  # a device that is already acting would reboot the next node, once
            wait_until_fenced(world, order[place:])
    world[order[-1]].power_on()
    recovers(world, len(before))


@pytest.mark.parametrize("setting", ["FenceLostNodes=always", "VotersMin=1"])
@pytest.mark.parametrize("case", ["a|b", "a|bc", "ad|bc", "ab|cde"])
def test_the_cluster_properties_cause_no_fence_loop(case: str, setting: str) -> None:
    world = running(case, "device")
    set_property(world, *setting.split("="))
    play_partition(world, case, "device")


def test_a_node_that_boots_while_its_device_acts_is_fenced_once() -> None:
    world = running("abc", "device")
    for machine in world.machines.values():
        machine.power_cut()
    reboot = world["a"].switch_off

    def boot_before_the_device_acts(name: NodeName, action: str) -> None:
        if world[name].boots == 1:
            world[name].power_on()
        reboot(name, action)

    for name in "ab":
        world[name].switch_off = boot_before_the_device_acts
        world[name].power_on()
    world.run(3 * ROUND_USEC)
    assert (reboots(world), quorate(world)) == ({"a": 1, "b": 1, "c": 2}, "abc")


def test_a_leader_that_forgets_its_proofs_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Fencing, "proved", lambda *_: None)
    with pytest.raises(AssertionError, match="fence loop"):
        play_partition(running("ab|c", "device"), "ab|c", "device")


def test_a_pair_without_wait_for_all_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    world = running("a|b", "device")
    even_after_a_boot = property(lambda log: partner(log.name, log.views.open_after(log.commit)))
    monkeypatch.setattr(State, "partner", even_after_a_boot)
    monkeypatch.setattr(switch_off, "COLD_START_USEC", 0)  # it would only postpone the loop
    monkeypatch.setattr(world, "observers", ())  # they would report the diverging logs first
    with pytest.raises(AssertionError, match="several quorate sides"):
        play_partition(world, "a|b", "device")
