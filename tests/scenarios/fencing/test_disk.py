# SPDX-License-Identifier: LGPL-2.1-or-later
"""A disk's confirmation is a proof only after a silence of its node (docs/safety.md, 3.20).

The world's checkers fail at a second copy, and at a proof for a machine that runs.
"""

from collections.abc import Callable

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from synod.engine.fencing.silence import age_for_disk
from synod.engine.protocol.effects import QUERY_DEVICE, QUERY_POWER
from synod.engine.protocol.events import FenceReported
from synod.engine.protocol.requests import ConfirmOff, FenceNode, PauseAll
from synod.fence.disk.method import FRESH_SEC, WATCHDOG_SEC
from synod.model.commands import NodeState
from synod.model.rows import DEFAULT_LEASE_USEC
from synod.sim.machine.agent import Agent
from tests.scenarios.helpers import (
    SEC,
    becomes,
    behave,
    demand_devices,
    node_of,
    said,
    spec,
    synodctl,
    systemctl,
    voters,
    where,
)

WAIT_USEC = 2 * WATCHDOG_SEC * SEC
Build = Callable[[str], "SharedDisk"]


class SharedDisk:
    """A cluster with db on b, whose nodes behave as synod-fence-disk(8) says."""

    def __init__(self, nodes: str) -> None:
        self.world = world = CheckedWorld(0, nodes, [spec("db", prefer="b:10")])
        self.unread_by: set[str] = set()
        self.fenced: set[str] = set()
        self._pinged_at: dict[str, int] = {}
        for name, machine in world.machines.items():
            machine.leases = (DEFAULT_LEASE_USEC,)
            machine.devices |= {other: "works" for other in nodes if other != name}

    def start(self) -> None:
        world = self.world
        world.form()
        becomes(world, lambda: len(voters(world)) == len(world.machines), "all vote")
        demand_devices(world)
        assert systemctl(world, "a", "start", "db").status == 0
        world.run(5 * SEC)
        assert where(world, "db") == "b"
        self._watch()

    def _watch(self) -> None:
        now = self.world.clock.now
        for name, machine in self.world.machines.items():
            if not machine.is_on:
                continue
            age = machine.agent and age_for_disk(machine.agent.node.view, machine.agent.node.lease, now)
            is_read = name not in self.unread_by
            if is_read and name in self.fenced:
                machine.power_cut()
            elif is_read or (age is not None and age <= FRESH_SEC * SEC):
                self._pinged_at[name] = now
            elif now - self._pinged_at[name] >= WATCHDOG_SEC * SEC:
                machine.power_cut()
        self.world.clock.after(SEC // 2, self._watch)

    def fence(self, agent: Agent, order: int, target: str, action: str) -> None:
        me, after = agent.machine.name, self.world.clock.after
        if me in self.unread_by or me in self.fenced:
            failure = FenceReported(order=order, is_confirmed=False, is_unknown=True, text="no disk")
            after(SEC, lambda: agent.step(failure))
        elif action in (QUERY_DEVICE, QUERY_POWER):
            after(SEC // 10, lambda: agent.step(FenceReported(order=order, is_confirmed=False, text="on")))
        else:
            self.fenced.add(target)
            done = FenceReported(order=order, is_confirmed=True, text="off", silence_usec=WAIT_USEC)
            after(WAIT_USEC, lambda: agent.step(done))

    def cut_off(self, name: str) -> None:
        self.world.network.isolate(lambda one: one == name, tuple(self.world.machines))


@pytest.fixture
def build(monkeypatch: pytest.MonkeyPatch) -> Build:
    def build(nodes: str) -> SharedDisk:
        disk = SharedDisk(nodes)
        monkeypatch.setattr(Agent, "_fence", lambda *arguments: disk.fence(*arguments))
        disk.start()
        return disk

    return build


each_size = pytest.mark.parametrize("nodes", ["ab", "abc"])


@each_size
def test_a_node_that_loses_its_power_is_taken_over(build: Build, nodes: str) -> None:
    world = build(nodes).world
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", "b"), "db has moved", 45 * SEC)


@each_size
def test_a_node_without_disk_and_network_is_taken_over(build: Build, nodes: str) -> None:
    disk = build(nodes)
    disk.unread_by.add("b")
    disk.world.run(20 * SEC)
    disk.cut_off("b")
    becomes(disk.world, lambda: where(disk.world, "db") not in ("", "b"), "db has moved", 45 * SEC)
    assert not disk.world["b"].is_on


@each_size
def test_a_node_that_loses_its_power_during_a_shutdown_is_taken_over(build: Build, nodes: str) -> None:
    disk = build(nodes)
    world = disk.world
    behave(world, "db", stop_usec=60 * SEC)
    disk.unread_by.add("b")
    world["b"].shut_down(is_reboot=False)
    world.run(20 * SEC)
    assert world["b"].is_on
    world["b"].power_cut()
    becomes(world, lambda: where(world, "db") not in ("", "b"), "db has moved", 60 * SEC)


@each_size
def test_synodctl_fence_gives_a_proof_for_a_node_that_reads_the_disk(build: Build, nodes: str) -> None:
    world = build(nodes).world
    assert synodctl(world, "a", FenceNode(node="b", is_forced=True)).status == 0
    assert not world["b"].is_on
    becomes(world, lambda: where(world, "db") not in ("", "b"), "db has moved")


@each_size
def test_synodctl_fence_gives_none_for_a_node_that_lives_by_its_lease(build: Build, nodes: str) -> None:
    disk = build(nodes)
    disk.unread_by.add("b")
    call = synodctl(disk.world, "a", FenceNode(node="b", is_forced=True))
    disk.world.run(30 * SEC)
    assert (call.status, where(disk.world, "db")) == (ExitStatus.OUTCOME_UNKNOWN, "b")


@each_size
@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("is_cut_again", [False, True])
@pytest.mark.parametrize("after_sec", [0, 1, 2, 4])
def test_a_node_without_the_disk_that_returns_during_the_wait_is_not_taken_for_reset(
    build: Build, nodes: str, after_sec: int, *, is_cut_again: bool
) -> None:
    disk = build(nodes)
    world, victim = disk.world, "b" if nodes == "abc" else "a"  # in a pair, b has the head start
    disk.unread_by.add(victim)
    disk.cut_off(victim)
    becomes(world, lambda: victim in disk.fenced, "the message is written")
    world.run(after_sec * SEC)
    world.network.heal_all()
    if is_cut_again:
        world.run((9 - after_sec) * SEC)
        disk.cut_off(victim)
    for _ in range(60):
        world.run(SEC // 2)
        assert not (world[victim].is_on and world.grants.state.nodes[victim].state is NodeState.FENCED)
    becomes(world, lambda: where(world, "db") != "", "db runs", 60 * SEC)


def test_a_leader_that_is_cut_off_takes_no_silence_for_granted(build: Build) -> None:
    disk = build("abc")
    world = disk.world
    leader = next(name for name in world.machines if node_of(world, name).view.is_leading)
    victim = next(name for name in "cba" if name != leader)
    disk.unread_by.add(victim)
    world.synodctl(leader, FenceNode(node=victim))
    becomes(world, lambda: victim in disk.fenced, "the message is written")
    disk.unread_by |= {*world.machines} - {leader}
    disk.cut_off(leader)
    world.run(15 * SEC)
    world.network.heal_all()
    world.run(20 * SEC)
    assert world[victim].is_on
    assert not said(world[leader], MessageId.NODE_FENCED)


def paused(disk: SharedDisk, *, is_paused: bool = True) -> None:
    assert synodctl(disk.world, "a", PauseAll(is_paused=is_paused)).status == 0
    disk.world.run(SEC)


@each_size
def test_a_pause_outlasts_the_loss_of_disk_and_network(build: Build, nodes: str) -> None:
    disk = build(nodes)
    paused(disk)
    disk.unread_by |= set(nodes)
    for name in nodes:
        disk.cut_off(name)
    disk.world.run(60 * SEC)
    assert all(machine.is_on for machine in disk.world.machines.values())
    assert where(disk.world, "db") == "b"


def test_the_disk_gives_no_proof_for_a_node_that_has_missed_the_resume(build: Build) -> None:
    disk = build("abc")
    world = disk.world
    paused(disk)
    disk.unread_by.add("b")
    disk.cut_off("b")
    world.run(20 * SEC)
    paused(disk, is_paused=False)
    world.run(90 * SEC)
    assert (world["b"].is_on, where(world, "db")) == (True, "b")
    world["b"].power_cut()
    assert synodctl(world, "a", ConfirmOff(node="b")).status == 0
    becomes(world, lambda: where(world, "db") not in ("", "b"), "db has moved")


@each_size
@pytest.mark.parametrize("after_usec", [0, 500, 1000, 2000, 3000, 5000, 8000, 20_000, SEC])
def test_an_outage_at_any_moment_of_a_pause_or_a_resume_gives_no_second_copy(
    build: Build, nodes: str, after_usec: int
) -> None:
    for is_paused in True, False:
        disk = build(nodes)
        if not is_paused:
            paused(disk)
        disk.unread_by.add("b")
        disk.world.synodctl("a", PauseAll(is_paused=is_paused))
        disk.world.run(after_usec)
        disk.cut_off("b")
        disk.world.run(10 * SEC)
        disk.world.synodctl("a", PauseAll(is_paused=False))
        disk.world.run(70 * SEC)
        if after_usec == SEC and not is_paused:
            assert where(disk.world, "db") not in ("", "b")
