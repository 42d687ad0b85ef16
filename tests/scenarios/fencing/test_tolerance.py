# SPDX-License-Identifier: LGPL-2.1-or-later
"""With the default lease, short outages, pauses and a hung agent stop, reset and fence nothing.

Each test is a series of trials on one cluster. The trials begin at different phases of the lease renewal.
"""

from collections.abc import Callable
from itertools import combinations

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.protocol.events import NodeStalled
from synod.engine.status.cluster import list_bounds
from synod.model.commands import NodeState
from synod.model.rows import DEFAULT_LEASE_USEC, LEASE_USEC
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    demand_devices,
    node_of,
    on,
    said,
    state_of,
    systemctl,
    u,
    voters,
    where,
)

TRIALS = 20
REST_USEC = 3 * SEC
"""With the fault, this is longer than the stop age: a lease that is not renewed stops units in its trial."""
STEP_USEC = 25 * MSEC
"""TRIALS steps cover the interval between two renewals."""
SETUPS = {"watchdogs": ("abc", False), "devices": ("abc", True), "pair": ("ab", True)}


def running(nodes: str, has_devices: bool, *, leases: dict[str, int] | None = None) -> CheckedWorld:
    """Return a cluster in which each node runs a unit, and a unit that is bound to the next node's unit."""
    specs = [on(f"db-{name}", name) for name in nodes]
    for name, provider in zip(nodes, nodes[1:] + nodes[0], strict=True):
        specs.append(on(f"web-{name}", name, binds_to=f"db-{provider}", after=f"db-{provider}"))
    world = CheckedWorld(0, nodes, [*specs, on("spare", *nodes, prefer="name=b:10")])
    for machine in world.machines.values():
        machine.leases = ((leases or {}).get(machine.name, DEFAULT_LEASE_USEC),)
        machine.devices = {NodeName(name): "works" for name in nodes if has_devices and name != machine.name}
    world.form()
    if has_devices or len(nodes) > 2:
        becomes(world, lambda: len(voters(world)) == len(nodes), "all nodes vote")
    for name in (*(f"web-{name}" for name in nodes), "spare"):
        assert systemctl(world, "a", "start", name).status == 0
    world.run(3 * SEC)
    world.network.dial_usec = 300 * MSEC  # the streams' interval between two SYNs, and a handshake
    return world


def lives(world: CheckedWorld) -> dict[str, object]:
    """Return what changes when a unit stops or starts, a machine goes off, or a node is declared lost."""
    return {
        name: (
            (machine.is_on, machine.boots, said(machine, MessageId.NODE_LOST)),
            [(machine.services.runs(unit), machine.services.show(unit).active) for unit in world.specs],
        )
        for name, machine in world.machines.items()
    }


def survives(world: CheckedWorld, fault: Callable[[], None], trials: int = TRIALS) -> None:
    before = lives(world)
    for trial in range(trials):
        lease = node_of(world, "b").lease
        world.run_until(lambda lease=lease: (lease.age or 0) < STEP_USEC, "b renews its lease", 2 * SEC)
        world.run(trial * STEP_USEC * TRIALS // trials)
        fault()
        world.run(REST_USEC)
        assert lives(world) == before, f"trial {trial}"
    world.run(DEFAULT_LEASE_USEC)
    assert lives(world) == before


def outage(world: CheckedWorld, span: int) -> None:
    for one, other in combinations(world.machines, 2):
        world.network.cut(one, other)
    world.run(span)
    world.network.heal_all()


def pause(world: CheckedWorld, names: str, span: int) -> None:
    """Pause machines: their agents and their kernels are silent, and their clocks keep running."""
    for name in names:
        world[name].freeze_agent(span)
        world.network.isolate(lambda one, name=name: one == name, tuple(world.machines))
    world.run(span)
    world.network.heal_all()


def chosen(world: CheckedWorld, who: str) -> str:
    leader = world.leader()
    assert leader is not None
    follower = next(name for name in world.machines if name != leader.name)
    return {"leader": leader.name, "follower": follower, "all": "".join(world.machines)}[who]


@pytest.mark.parametrize("setup", SETUPS)
def test_an_outage_of_the_whole_network(setup: str) -> None:
    world = running(*SETUPS[setup])
    survives(world, lambda: outage(world, 2 * SEC if setup == "pair" else 3 * SEC))


def test_an_outage_between_a_single_voter_and_another_node() -> None:
    world = running("ab", has_devices=False)
    survives(world, lambda: outage(world, 3 * SEC))


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("who", ["leader", "follower", "all"])
@pytest.mark.parametrize("setup", SETUPS)
def test_a_pause(setup: str, who: str) -> None:
    world = running(*SETUPS[setup])
    survives(world, lambda: pause(world, chosen(world, who), 2 * SEC))


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("who", ["leader", "follower", "all"])
@pytest.mark.parametrize("setup", SETUPS)
def test_a_hung_agent_is_restarted_in_time(setup: str, who: str) -> None:
    world = running(*SETUPS[setup])

    def hang() -> None:
        agents = {name: world[name].agent for name in chosen(world, who)}
        for name in agents:
            world[name].freeze_agent(60 * SEC)
        world.run(4 * SEC)
        assert all(world[name].agent not in (None, agent) for name, agent in agents.items())

    survives(world, hang, trials=4)


@pytest.mark.parametrize("setup", [*SETUPS, "demanded"])
def test_the_tolerances_that_bounds_reports_hold(setup: str) -> None:
    world = running(*SETUPS.get(setup, SETUPS["devices"]))
    if setup == "demanded":
        demand_devices(world)
        world.run(SEC)
    row = next(row for row in list_bounds(node_of(world, "a")) if row["unit"] == u("spare"))
    expected = {"demanded": None, "pair": 2500 * MSEC}.get(setup, 4100 * MSEC)
    assert (row["pause_usec"], row["outage_usec"]) == (2500 * MSEC, expected)
    survives(world, lambda: outage(world, expected or 60 * SEC), trials=4)
    survives(world, lambda: pause(world, "b", 2500 * MSEC), trials=4)


def test_silence_does_not_count_while_the_leader_reaches_no_majority() -> None:
    """No node is ever alone, and the last part of the network returns a second after the others."""
    world = running("abcde", has_devices=True)

    def split() -> None:
        for part in ("ab", "cd"):
            world.network.isolate(lambda name, part=part: name in part, tuple(world.machines))
        world.run(3 * SEC)
        for one, other in combinations(map(NodeName, "abcd"), 2):
            world.network.heal(one, other)
        world.run(SEC)
        world.network.heal_all()

    survives(world, split, trials=4)


def test_silence_does_not_count_while_the_leader_is_stalled() -> None:
    world = running("abc", has_devices=True)
    leader, silent = world[chosen(world, "leader")].agent, chosen(world, "follower")
    assert leader is not None
    world.network.isolate(lambda name: name == silent, tuple(world.machines))
    world.run(2 * SEC)
    leader.step(NodeStalled(span=Usec(SEC)))
    world.run(1700 * MSEC)
    assert state_of(world, silent) is NodeState.ONLINE
    world.run_until(lambda: state_of(world, silent) is not NodeState.ONLINE, "it is lost", SEC)


@pytest.mark.parametrize(
    ("has_devices", "lease", "msec"),
    [(True, DEFAULT_LEASE_USEC, 3100), (False, DEFAULT_LEASE_USEC, 4500), (True, LEASE_USEC, 900)],
)
def test_a_takeover_waits_for_the_lost_nodes_own_setting(has_devices: bool, lease: int, msec: int) -> None:
    world = running("abc", has_devices, leases={"b": lease})
    row = next(row for row in list_bounds(node_of(world, "a")) if row["unit"] == u("spare"))
    assert where(world, "spare") == "b"
    world["b"].power_cut()
    world.run((msec - 400) * MSEC)
    assert not any(said(world[name], MessageId.NODE_LOST) for name in "ac")
    world.run(400 * MSEC)
    assert any(said(world[name], MessageId.NODE_LOST) for name in "ac")
    usec = min(12 * SEC, row["lease_of_leader_usec"]) - msec * MSEC
    world.run_until(lambda: where(world, "spare") in ("a", "c"), "another node takes over", usec)


@pytest.mark.parametrize("patient", "ab")
def test_a_pair_with_different_leases_has_one_survivor(patient: str) -> None:
    world = running("ab", has_devices=True, leases={"a": LEASE_USEC, "b": LEASE_USEC, patient: 30 * SEC})
    world.network.cut(NodeName("a"), NodeName("b"))
    world.run(20 * SEC)
    assert (world["a"].boots, world["b"].boots) == (2, 1), "b has more grants"
