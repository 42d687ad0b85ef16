# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gossip with two tiers: five mesh nodes, and children that have a stream only to their parent."""

from collections import Counter

import pytest

from synod.base.ids import NodeName
from synod.gossip.effects import DatagramsBlocked, Effect, RoundTripMeasured, SendPacket
from synod.gossip.events import (
    Event,
    LinkMonitor,
    PacketReceived,
    SetAttribute,
    SetTier,
    StreamHeard,
    StreamLost,
    Tick,
)
from synod.gossip.members import Status, Tier
from synod.gossip.messages import Ping
from synod.gossip.timing import SUCCESSORS
from tests.gossip.world import MSEC, SEC, Host, World

MESH = tuple(NodeName(f"v{number}") for number in range(5))


class Tiers(World):
    """A cluster whose nodes have all started at once. The test begins and ends the streams."""

    def __init__(self, nodes: int, seed: int = 0) -> None:
        names = [*MESH, *(f"c{number}" for number in range(nodes - len(MESH)))]
        super().__init__(names, seed, has_streams=False, has_codec=nodes < 50)
        self.wakeups: Counter[NodeName] = Counter()
        self.messages = 0
        self.reports: list[tuple[NodeName, DatagramsBlocked]] = []
        self.round_trips: dict[tuple[NodeName, NodeName], int] = {}
        self.pinged: dict[str, set[str]] = {name: set() for name in names}
        self.mesh = [self.hosts[name] for name in MESH]
        self.children = [host for name, host in self.hosts.items() if name not in MESH]
        self.boot_all()
        for number, host in enumerate(self.hosts.values()):
            for peer in self.mesh[:number] if host in self.mesh else [self.mesh[number % len(MESH)]]:
                self.connect(host, peer)
        self.run(30 * SEC)

    def boot(self, host: Host, *, incarnation: int | None = None) -> None:
        super().boot(host, incarnation=incarnation)
        tier = Tier.MESH if host.name in MESH else Tier.CHILD
        self.step(host, SetTier(tier=tier, mesh=tuple(name for name in MESH if name != host.name)))
        self.step(host, SetAttribute(name="boot", value=f"{host.life:080}"))  # as long as an agent's facts

    def step(self, host: Host, event: Event) -> tuple[Effect, ...]:
        for peer in host.gossip.awaited if isinstance(event, Tick) else ():
            if peer in host.streams and self.hosts[peer].runs:
                super().step(host, StreamHeard(peer=peer))
        self.wakeups[host.name] += 1
        self.messages += len(event.messages) if isinstance(event, PacketReceived) else 0
        effects = super().step(host, event)
        for effect in effects:
            if isinstance(effect, DatagramsBlocked):
                self.reports.append((host.name, effect))
            elif isinstance(effect, RoundTripMeasured):
                self.round_trips[host.name, effect.peer] = effect.span
            elif isinstance(effect, SendPacket) and isinstance(effect.messages[0], Ping):
                self.pinged[host.name].add(effect.peer)
        return effects

    def connect(self, one: Host, other: Host) -> None:
        for host, peer in ((one, other), (other, one)):
            host.streams[peer.name] = self.now
            self.step(host, StreamHeard(peer=peer.name))

    def disconnect(self, one: Host, other: Host) -> None:
        for host, peer in ((one, other), (other, one)):
            del host.streams[peer.name]
            if host.runs:
                self.step(host, StreamLost(peer=peer.name))

    def fail(self, *victims: Host) -> None:
        for victim in victims:
            self.kill(victim)
        for victim in victims:
            for name in list(victim.streams):
                self.disconnect(victim, self.hosts[name])

    def mesh_thinks(self, peer: Host) -> set[Status]:
        return {view.status for host in self.mesh if host.runs and (view := host.gossip.view(peer.name))}

    def knows_all(self, host: Host) -> bool:
        return all(one.attributes == self.hosts[one.name].gossip.attributes for one in host.gossip.members)

    def demand_idle(self) -> None:
        self.run(120 * SEC)
        self.wakeups.clear()
        packets = self.packets
        self.run(100 * SEC)
        assert (self.packets - packets) / len(self.hosts) / 100 < 1
        assert max(self.wakeups[host.name] for host in self.children) / 100 < 1.5


@pytest.mark.parametrize("nodes", [20, pytest.param(200, marks=pytest.mark.sweep(keep=0))])
def test_a_cluster_forms_loses_a_tenth_of_its_nodes_and_is_idle_again(nodes: int) -> None:
    world = Tiers(nodes)
    world.run_until(lambda: all(map(world.knows_all, world.running())), 60 * SEC)
    assert world.messages < nodes * (500 + 4 * nodes)
    assert len(world.round_trips) == len(world.children) * len(MESH)
    assert all(world.delay // 2 <= span <= 2 * world.delay for span in world.round_trips.values())
    victims = world.children[:: len(MESH)][: nodes // 10]  # all have the same parent
    world.mesh[0].gossip._state.health.worsen(7)
    world.fail(*victims)
    world.run(1050 * MSEC)
    assert all(world.mesh_thinks(victim) == {Status.SUSPECT} for victim in victims)
    world.run(2 * SEC)
    assert all(world.all_think(victim, Status.SUSPECT) for victim in victims)
    world.demand_idle()
    assert set(world.checker.suspected) == {victim.name for victim in victims}
    world.boot(victims[0])
    world.connect(victims[0], world.mesh[1])
    world.run(50 * MSEC)
    assert world.mesh_thinks(victims[0]) == {Status.ALIVE}
    world.run_until(lambda: world.knows_all(victims[0]), 10 * SEC)


def test_a_child_that_fails_with_its_parent_is_suspected() -> None:
    world = Tiers(20)
    world.fail(world.mesh[0], world.children[0])
    world.run_until(lambda: world.all_think(world.children[0], Status.SUSPECT), 60 * SEC)
    assert set(world.checker.suspected) == {"v0", "c0"}


def test_each_node_probes_few_children_and_together_they_probe_all() -> None:
    world = Tiers(24)
    world.run(120 * SEC)
    targets = [names - set(MESH) for names in world.pinged.values()]
    assert max(map(len, targets)) == SUCCESSORS
    assert set().union(*targets) == {host.name for host in world.children}


def test_closed_spare_streams_cause_no_suspicion_and_no_lasting_work() -> None:
    world = Tiers(20)
    for child in world.children:
        for spare in [host for host in world.mesh if host.name not in child.streams]:
            world.connect(child, spare)
            world.disconnect(child, spare)
    world.demand_idle()
    world.checker.demand_no_slander()


def test_a_restart_during_the_probe_causes_no_suspicion() -> None:
    world = Tiers(10)
    child = world.children[0]
    world.fail(child)
    world.run(800 * MSEC)
    world.boot(child)
    world.connect(child, world.mesh[1])
    world.run(5 * SEC)
    world.checker.demand_no_slander()


def test_a_restart_with_a_lower_incarnation_ends_the_suspicion() -> None:
    world = Tiers(10)
    child = world.children[0]
    world.fail(child)
    world.run(60 * SEC)
    world.checker.set_back[child.name] = None
    world.boot(child, incarnation=1)
    world.connect(child, world.mesh[1])
    world.run(50 * MSEC)
    assert world.mesh_thinks(child) == {Status.ALIVE}
    world.run_until(lambda: all(map(world.knows_all, world.running())), 5 * SEC)


def test_a_parent_repeats_its_probes_when_its_own_link_is_back() -> None:
    world = Tiers(10)
    world.step(world.mesh[0], LinkMonitor(is_up=False))
    world.fail(world.children[0])
    world.run(1500 * MSEC)
    world.step(world.mesh[0], LinkMonitor(is_up=True))
    world.run(1050 * MSEC)
    view = world.mesh[1].gossip.view(world.children[0].name)
    assert view is not None
    assert "v0" in view.accusers


def test_busy_nodes_that_keep_their_streams_are_not_suspected() -> None:
    world = Tiers(24)
    busy = list(world.hosts.values())[::3]
    for _ in range(100):
        for host in busy:
            world.stop(host)
        world.run(world.rng.randrange(100, 1500) * MSEC)
        for host in busy:
            world.resume(host)
    world.checker.demand_no_slander()


@pytest.mark.parametrize("name", ["c0", "v0"])
@pytest.mark.parametrize("direction", ["in", "out", "both"])
def test_blocked_datagrams_are_reported_once_and_cause_no_suspicion(name: str, direction: str) -> None:
    world = Tiers(12)
    if direction != "in":
        world.sever([name], world.hosts, both_ways=False)
    if direction != "out":
        world.sever(world.hosts, [name], both_ways=False)
    world.run(300 * SEC)
    for host in (world.children[0], world.children[1], world.mesh[0]):
        world.step(host, SetAttribute(name="links", value="1"))
    world.demand_idle()
    assert all(map(world.knows_all, world.running()))
    world.cut.clear()
    world.run(30 * SEC)
    assert [one.is_blocked for source, one in world.reports if source == "c0"] == [True, False]
    assert len(world.reports) == len(set(world.reports))
    world.checker.demand_no_slander()


def test_without_any_datagrams_the_mesh_learns_of_a_failure_and_of_a_refutation() -> None:
    world = Tiers(12)
    world.loss = 1.0
    moved, dead = world.children[:2]
    world.disconnect(moved, world.mesh[0])
    world.connect(moved, world.mesh[2])
    world.fail(dead)
    world.run(1300 * MSEC)
    assert (world.mesh_thinks(moved), world.mesh_thinks(dead)) == ({Status.ALIVE}, {Status.SUSPECT})
    world.checker.beliefs.clear()
    world.run(300 * SEC)
    world.checker.demand_no_slander(except_for=dead)


def test_facts_that_change_on_all_nodes_at_once_reach_all() -> None:
    world = Tiers(50)
    world.run(200 * SEC)
    for host in world.running():
        world.step(host, SetAttribute(name="links", value="1"))
    world.run(50 * MSEC)
    assert all(map(world.knows_all, world.mesh))
    world.run(10 * SEC)
    assert all(map(world.knows_all, world.children))
