# SPDX-License-Identifier: LGPL-2.1-or-later
"""Rotations in two tiers, with random delays. All nodes must always accept each other's keys."""

import itertools
import random
from collections import deque
from collections.abc import Callable
from dataclasses import replace

import pytest

from synod.agent.member.key_rotation import CONFIRM_USEC, IN_FLIGHT_USEC, KeyRotation, Sends
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.model.commands import Command, NodeState, RemoveNode, RotateKeys
from synod.model.rows import NodeRow
from synod.model.state import ClusterState
from synod.net.keychain import FOUNDED, PRIVATE, KeyMessage, KeyRing, KeyStatus, Stage, new_key, new_ring
from synod.net.sealed import GossipKey

A, B, C, X, Y, Z = NODES = tuple(map(NodeName, "abcxyz"))
VOTERS = (A, B, C)
PARENTS = {X: B, Y: B, Z: C}
TICK_USEC = 100 * USEC_PER_MSEC


class Network:
    """Three voters, of which a leads, and three satellites that have no stream to the leader."""

    def __init__(self, seed: int = 0) -> None:
        self.random, self.now, self.leader = random.Random(seed), Usec(0), A
        self.states = {name: ClusterState(applied=1) for name in NODES}
        for state, name in itertools.product(self.states.values(), NODES):
            state.nodes[name] = NodeRow(name=name, address="", port=1, fingerprint="f")
            state.nodes[name].state = NodeState.ONLINE
        self.first = new_ring(FOUNDED)
        self.nodes = {one: self.node(one, self.first if one == A else new_ring(PRIVATE)) for one in NODES}
        self.queues: dict[tuple[NodeName, NodeName], deque[KeyMessage]] = {}
        self.checked: list[NodeName] = []
        self.used_at: dict[GossipKey, Usec] = {}
        for pair in (*itertools.combinations(VOTERS, 2), *PARENTS.items()):
            self.connect(*pair)
        self.until(lambda: all(node.ring == self.first for node in self.nodes.values()))
        self.checked = list(NODES)

    def node(self, name: NodeName, ring: KeyRing) -> KeyRotation:
        is_member = self.states[name].nodes.__contains__
        return KeyRotation(name, ring, new_key=new_key, may_lead=VOTERS.__contains__, is_member=is_member)

    def connect(self, *pair: NodeName) -> None:
        for name, peer in itertools.permutations(pair):
            self.queues[name, peer] = deque()
            self.send(name, self.nodes[name].stream_began(peer))

    def disconnect(self, name: NodeName, recorded: NodeState) -> None:
        self.queues = {pair: queue for pair, queue in self.queues.items() if name not in pair}
        self.checked.remove(name)
        for state in self.states.values():
            state.nodes[name].state = recorded

    def commit(self, command: Command, nodes: tuple[NodeName, ...] = NODES) -> None:
        for name in nodes:
            assert not self.states[name].apply(command, self.states[name].applied + 1).refusal

    def send(self, name: NodeName, sends: Sends | None) -> None:
        assert sends is not None
        for peer, message in sends:
            self.queues.get((name, peer), deque()).append(message)
        rings = [self.nodes[one].ring for one in self.checked]
        self.used_at |= {ring.keys[0]: self.now for ring in rings}
        in_flight = [key for key, at in self.used_at.items() if self.now - at < IN_FLIGHT_USEC]
        assert all(key in ring.keys for key in in_flight for ring in rings), "a datagram would be rejected"

    def until(self, condition: Callable[[], bool], span: int = CONFIRM_USEC) -> None:
        end = self.now + span
        while not condition():
            self.now = Usec(self.now + TICK_USEC)
            assert self.now < end
            for (name, peer), queue in self.queues.items():
                while queue and self.random.random() < 0.6:
                    self.send(peer, self.nodes[peer].receive(name, queue.popleft(), self.states[peer]))
            for name, node in self.nodes.items():
                if node.needs_ticks(self.states[name]):
                    connected = [peer for one, peer in self.queues if one == name]
                    self.send(name, node.tick(self.states[name], self.leader, connected, self.now))

    def complete(self, span: int = CONFIRM_USEC) -> KeyRing:
        """Run until no node needs ticks, and return the ring that all have."""
        self.until(lambda: not any(self.nodes[n].needs_ticks(self.states[n]) for n in self.checked), span)
        (ring,) = {self.nodes[name].ring for name in self.checked}
        assert self.first.keys[0] not in ring.keys
        return ring


@pytest.mark.parametrize("seed", range(10))
def test_a_rotation_reaches_the_children_without_a_timeout(seed: int) -> None:
    network = Network(seed)
    network.commit(RotateKeys())
    ring = network.complete()
    assert (ring.generation, ring.missed_count) == (2, 0)


@pytest.mark.parametrize("ticks", range(0, 40, 2))
def test_the_next_leader_completes_a_rotation(ticks: int) -> None:
    network = Network(ticks)
    network.commit(RotateKeys())
    end = network.now + ticks * TICK_USEC
    network.until(lambda: network.now >= end)
    network.disconnect(A, NodeState.LOST)
    network.leader = B
    assert network.complete().generation == 2


def test_a_request_during_a_rotation_gets_another_key() -> None:
    network = Network()
    network.commit(RotateKeys())
    network.until(lambda: network.nodes[A].ring.stage is Stage.INSTALLED)
    network.commit(RotateKeys())
    assert network.complete(2 * CONFIRM_USEC).generation == 3


@pytest.mark.parametrize(("recorded", "timeouts"), [(NodeState.FENCED, 0), (NodeState.ONLINE, 2)])
def test_a_node_that_is_off_is_named_and_gets_the_key_later(recorded: NodeState, timeouts: int) -> None:
    network = Network()
    network.disconnect(X, recorded)
    network.commit(RotateKeys())
    ring = network.complete((timeouts + 1) * CONFIRM_USEC)
    assert (ring.missed_count, ring.missed) == (1, (X,))
    network.connect(X, C)
    network.until(lambda: network.nodes[X].ring == ring)


def test_a_step_waits_for_a_child_that_changes_its_parent_whatever_a_satellite_confirms() -> None:
    network = Network()
    network.disconnect(X, NodeState.ONLINE)
    network.checked.append(X)
    network.commit(RotateKeys())
    network.until(lambda: network.nodes[Y].ring.stage is Stage.INSTALLED)
    network.connect(Y, A)
    network.send(Y, [(A, KeyStatus(version=network.nodes[Y].ring.version, peers=NODES))])
    end = network.now + CONFIRM_USEC // 2
    network.until(lambda: network.now >= end)
    network.connect(X, C)
    assert network.complete().missed == ()


def test_a_parent_that_lags_behind_a_removal_does_not_pass_the_key_to_the_removed_node() -> None:
    network = Network()
    network.disconnect(X, NodeState.FENCED)
    network.connect(X, B)
    network.commit(RemoveNode(node=X), (A, C, Z))
    network.until(lambda: network.nodes[B].ring.stage is Stage.INSTALLED)
    network.commit(RemoveNode(node=X), (B, Y))
    network.until(lambda: network.nodes[Y].is_complete(network.states[Y].rotation))
    assert network.nodes[X].ring == network.first


def test_a_satellite_can_neither_impose_a_key_nor_block_a_rotation() -> None:
    network, forged = Network(), replace(new_ring(99), index=1 << 60)
    network.connect(X, A)
    for name in (A, B):
        assert network.nodes[name].receive(X, forged, network.states[name]) is None
        assert network.nodes[name].ring == network.first
    network.send(X, [(A, KeyStatus(version=forged.version))])
    network.until(lambda: not network.queues[X, A])
    network.commit(RotateKeys())
    assert network.complete().generation == 2


def test_the_cluster_gets_a_new_key_if_only_satellites_have_the_ring() -> None:
    network = Network()
    network.checked = []
    network.nodes |= {name: network.node(name, new_ring(PRIVATE)) for name in VOTERS}
    for pair in list(network.queues):
        network.connect(*pair)
    network.until(lambda: len({node.ring for node in network.nodes.values()}) == 1)
    assert network.nodes[X].ring != network.first
