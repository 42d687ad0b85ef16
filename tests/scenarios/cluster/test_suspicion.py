# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gossip about a disconnected node may delay the failure detector, and proves nothing."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.cluster.suspicion import UNRELIABLE_USEC
from synod.engine.fencing.failure_detector import SILENT_USEC
from synod.engine.protocol import events
from synod.engine.status import cluster as status
from synod.gossip.members import Status
from synod.model.rows import LEASE_USEC
from synod.sim.machine.agent import Agent
from tests.scenarios.helpers import MSEC, SEC, cluster, said, spec, systemctl, where

A, B, C = NodeName("a"), NodeName("b"), NodeName("c")


def pair(lease: int = LEASE_USEC) -> CheckedWorld:
    """Two nodes, of which a leads: no third node can report a connection to b."""
    world = CheckedWorld(0, "ab", ())
    world["b"].leases = (lease,)
    world.form()
    world.run(3 * SEC)
    assert world.leader() is world["a"]
    return world


def agent(world: CheckedWorld, name: str) -> Agent:
    found = world[name].agent
    assert found is not None
    return found


def is_missed(world: CheckedWorld) -> bool:
    """Whether the leader has drawn its conclusion; what is lost may be back soon."""
    return bool(said(world["a"], MessageId.NODE_LOST))


def fall_silent(world: CheckedWorld, *, datagrams: bool) -> None:
    """Let a believe that the stream of b fell silent, and its datagrams pass or not."""
    world.network.datagrams.loss_chance = 0.0 if datagrams else 1.0
    world.floods.is_excused = True  # the stream still carries b's new registration, each time at once
    agent(world, "a").lost(B, is_silent=True)


def shown(world: CheckedWorld, by: str, of: str) -> tuple[str, list[str]]:
    """Return a node's state and accusers, as list-nodes shows them."""
    (row,) = [row for row in status.list_nodes(agent(world, by).node) if row["name"] == of]  # type: ignore[index,call-overload]
    return row["state"], row["suspected_by"]  # type: ignore[index,call-overload,return-value]


def test_a_silent_node_that_answers_no_probe_is_lost_at_once() -> None:
    world = pair()
    fall_silent(world, datagrams=False)
    world.run(SILENT_USEC + 100 * MSEC)
    assert is_missed(world)


@pytest.mark.parametrize("lease", [LEASE_USEC, 2 * LEASE_USEC])
def test_a_node_that_answers_datagrams_has_a_leases_time_to_come_back(lease: int) -> None:
    world = pair(lease)
    fall_silent(world, datagrams=True)
    world.run(lease - 100 * MSEC)
    assert not is_missed(world)
    world.run(300 * MSEC)
    assert is_missed(world), "a node that can be told nothing is of no use"


def test_a_suspicion_cancels_an_answered_probe() -> None:
    world = pair()
    fall_silent(world, datagrams=True)
    world.run(SEC)
    assert not is_missed(world)
    agent(world, "a").step(events.PeerStatusChanged(peer=B, status=Status.SUSPECT, accusers=(A,)))
    world.run(100 * MSEC)
    assert is_missed(world)


def test_a_probe_answered_before_the_loss_does_not_count() -> None:
    world = pair()
    agent(world, "a").step(events.PeerAnsweredProbe(peer=B))
    world.run(1)
    fall_silent(world, datagrams=False)
    world.run(SILENT_USEC + 100 * MSEC)
    assert is_missed(world)


def test_a_leader_that_stood_still_waits_for_every_heartbeat() -> None:
    world = pair()
    agent(world, "a").step(events.NodeStalled(span=SEC))
    fall_silent(world, datagrams=False)
    world.run(UNRELIABLE_USEC - 100 * MSEC)
    assert not is_missed(world)
    world.run(200 * MSEC)
    assert is_missed(world)


def test_a_leader_without_a_link_accuses_nobody() -> None:
    world = pair()
    agent(world, "a").step(events.OwnLinkChanged(is_up=False))
    fall_silent(world, datagrams=False)
    world.run(4 * SEC)
    assert not is_missed(world)
    agent(world, "a").step(events.OwnLinkChanged(is_up=True))
    world.run(UNRELIABLE_USEC + 100 * MSEC)
    assert is_missed(world)


def test_no_suspicion_moves_a_unit_of_a_connected_node() -> None:
    world = cluster(spec("db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "db")
    home = where(world, "db")
    for machine in world.machines.values():
        if machine.name != home and machine.agent is not None:
            word = events.PeerStatusChanged(peer=NodeName(home), status=Status.FAULTY, accusers=(A, B, C))
            machine.agent.step(word)
    world.run(20 * SEC)
    assert where(world, "db") == home
    assert all(not said(machine, MessageId.NODE_LOST) for machine in world.machines.values())


def test_a_frozen_agent_is_suspected_by_all_and_trusted_again() -> None:
    world = cluster()
    world.run(3 * SEC)
    world["c"].freeze_agent(8 * SEC)
    world.run(5 * SEC)
    for name in "ab":
        node_state, accusers = shown(world, name, "c")
        assert node_state == "lost"
        assert accusers
    world.run(10 * SEC)
    for name in "ab":
        assert shown(world, name, "c") == ("online", [])
    assert all(shown(world, "c", name) == ("online", []) for name in "ab"), "it blames nobody for its sleep"


def test_a_cut_between_two_is_no_reason_to_suspect_either() -> None:
    world = cluster()
    world.run(3 * SEC)
    world.network.cut_one_way(C, A)
    world.run(20 * SEC)
    assert [shown(world, "b", name) for name in "ac"] == [("online", [])] * 2
    assert shown(world, "a", "c")[1] == []
    assert all(not said(machine, MessageId.NODE_LOST) for machine in world.machines.values())


def test_a_node_whose_cable_is_out_blames_nobody() -> None:
    world = cluster()
    world.run(3 * SEC)
    world.network.unplug(C, (A, B, C))
    world.run(20 * SEC)
    assert [shown(world, "c", name)[1] for name in "ab"] == [[], []]
    assert shown(world, "a", "c")[1]
    world.network.heal_all()
    world.run(15 * SEC)
    assert [shown(world, by, of) for by in "abc" for of in "abc"] == [("online", [])] * 9


def test_suspicions_and_facts_of_a_former_member_are_forgotten() -> None:
    world = pair()
    suspicions = agent(world, "a").node.suspicions
    suspicions.take(events.PeerStatusChanged(peer=B, status=Status.SUSPECT, accusers=(A,)))
    suspicions.take(events.PeerFacts(peer=B, facts=(("version", "1"),)))
    suspicions.forget(B)
    assert (suspicions.accusers(B), suspicions.fact(B, "version")) == ((), "")
