# SPDX-License-Identifier: LGPL-2.1-or-later
"""OnQuorumLoss=: whether a node without a quorum stops its units, and failure detection in an outage."""

from itertools import combinations

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.fencing.failure_detector import MISSED_USEC, RESET_USEC, SILENT_USEC
from synod.engine.protocol.events import ClientGone
from synod.engine.protocol.requests import ConfirmOff
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    cluster,
    demand_devices,
    leased_on,
    node_of,
    row,
    said,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)


def with_devices(*specs: UnitSpec) -> CheckedWorld:
    """Return a cluster in which every node can be reset by the others, with these units running."""
    world = cluster(*specs)
    demand_devices(world)
    for machine in world.machines.values():
        machine.devices.update((name, "works") for name in world.machines if name != machine.name)
        machine.kill_agent()  # which tells of its devices when it is back
    world.run(10 * SEC)
    for one in specs:
        systemctl(world, "a", "start", one.unit.removesuffix(".service"))
    return world


def scatter(world: CheckedWorld) -> None:
    """Let no node reach another one."""
    for name, peer in combinations(world.machines, 2):
        world.network.cut(name, peer)


def join_up(world: CheckedWorld) -> None:
    """Let all nodes reach each other again."""
    world.network.heal_all()
    world.run(20 * SEC)


@pytest.mark.parametrize("late", "abc")
@pytest.mark.parametrize("is_back", [True, False])
def test_after_an_outage_of_the_network_the_last_to_be_back_has_a_while(late: str, *, is_back: bool) -> None:
    world = with_devices(spec("db", nodes=late))
    scatter(world)
    world.run(5 * SEC)
    world.network.heal_all()
    world.network.isolate(lambda name: name == late, tuple(world.machines))
    others = [node_of(world, name).view for name in world.machines if name != late]
    world.run_until(lambda: all(view.connected for view in others), "the other two have met")
    world.run(2 * SEC if is_back else RESET_USEC + 5 * MSEC)
    verdicts = [text for machine in world.machines.values() for text in said(machine, MessageId.NODE_LOST)]
    assert bool(verdicts) is not is_back
    join_up(world)
    assert (where(world, "db"), world[late].services.runs(u("db"))) == (late, 1) or not is_back


def test_a_node_that_dies_just_after_a_network_outage_is_lost_without_extra_delay() -> None:
    world = with_devices()
    scatter(world)
    world.run(5 * SEC)
    world.network.heal_all()
    views = [node_of(world, name).view for name in world.machines]
    world.run_until(lambda: all(len(one.connected) == 2 for one in views) and bool(world.leader()), "healed")
    leader = world.leader()
    assert leader is not None
    next(machine for machine in world.machines.values() if machine is not leader).power_cut()
    world.run_until(lambda: bool(said(leader, MessageId.NODE_LOST)), "it is lost", 1500 * MSEC)


def test_only_units_with_on_quorum_loss_stop_are_stopped_and_return_with_the_quorum() -> None:
    db, cache = spec("db", nodes="a"), spec("cache", nodes="a", stops_without_quorum=True)
    world = with_devices(db, cache)
    scatter(world)
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "cache")) == ("a", "")
    join_up(world)
    assert (where(world, "db"), where(world, "cache")) == ("a", "a")
    assert world["a"].boots == 1


@pytest.mark.parametrize(("node", "meanwhile"), [("a", ""), ("b", "b")])
def test_a_reachable_dependent_stops_first(node: str, meanwhile: str) -> None:
    cache = spec("cache", nodes="a", stops_without_quorum=True)
    world = with_devices(cache, spec("web", nodes=node, requires="cache", after="cache"))
    scatter(world)
    world.run(20 * SEC)
    assert (where(world, "cache"), where(world, "web")) == ("", meanwhile)
    join_up(world)
    assert (where(world, "cache"), where(world, "web")) == ("a", node)


@pytest.mark.parametrize("stops", [False, True])
def test_without_a_device_every_unit_with_a_grant_stops(stops: bool) -> None:
    world = cluster(leased_on("db", "a", stops_without_quorum=stops))
    world.run(3 * SEC)  # until there are three voters
    systemctl(world, "a", "start", "db")
    scatter(world)
    world.run(10 * SEC)
    assert where(world, "db") == ""
    join_up(world)
    assert where(world, "db") == "a"


@pytest.mark.parametrize("past", ["another agent", "a grant"])
def test_a_per_node_unit_causes_no_node_reset(past: str) -> None:
    """A per-node unit needs no watchdog, whatever its history."""
    free = spec("db", nodes="a", instances=None)
    world = cluster(spec("db", nodes="a") if past == "a grant" else free)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "db")
    if past == "a grant":
        for machine in world.machines.values():
            machine.reload({free.unit: free})
    else:
        world["a"].kill_agent()
    world.run(10 * SEC)
    scatter(world)
    world.run(20 * SEC)
    assert (world["a"].boots, where(world, "db")) == (1, "a")


def isolate(world: CheckedWorld, node: str) -> None:
    """Let one node reach no other."""
    for peer in world.machines:
        if peer != node:
            world.network.cut(node, peer)


@pytest.mark.parametrize("is_rebooted", [False, True])
def test_a_start_that_waits_for_a_conflicting_unit_continues_when_its_node_is_back(
    *, is_rebooted: bool
) -> None:
    world = cluster(spec("db", nodes="b c"), spec("other", nodes="b c", instances=None, conflicts="db"))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    isolate(world, "b")
    world.run(10 * SEC)
    assert where(world, "db") == ""
    if is_rebooted:
        world["b"].power_cut()
        world["b"].power_on()
    join_up(world)
    assert where(world, "db") == "c"


def test_a_per_node_unit_outlives_an_incarnation_in_the_log_as_well() -> None:
    world = cluster(leased_on("db", "a"), spec("cache", nodes="a", instances=None))
    world.run(3 * SEC)
    for name in ("db", "cache"):
        systemctl(world, "a", "start", name)
    isolate(world, "a")
    world.run(10 * SEC)
    world.network.heal_all()
    world.run_until(lambda: "+" in node_of(world, "b").state.nodes[NodeName("a")].boot, "it is a new one")
    assert not row(world, "cache").is_seen_gone
    world.run(SEC)
    assert row(world, "cache").is_seen_up


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("is_leader_alone", [False, True])
def test_an_isolated_leader_declares_no_node_lost_afterwards(seed: int, *, is_leader_alone: bool) -> None:
    """Its "lost" entries, if committed after the partition, would stop units bound to those nodes."""
    web = spec("web", nodes="c", binds_to="db", after="db", instances=None)
    world = cluster(spec("db", nodes="b", instances=None), web, seed=seed)
    world.run(3 * SEC + seed * 13 * MSEC)
    systemctl(world, "c", "start", "web")
    assert world.leader() is world["a"]
    if is_leader_alone:
        isolate(world, "a")
    else:
        scatter(world)
    world.run(3 * SEC)
    join_up(world)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 1)


def test_a_node_is_declared_lost_once_though_the_leader_is_elected_again() -> None:
    """As the last one of a pair may be, within milliseconds. A proof names the "lost" entry."""
    world = cluster(spec("db", nodes="b"))
    world.run(3 * SEC)
    leader = node_of(world, "a")
    world["b"].power_cut()
    world.run_until(lambda: bool(said(world["a"], MessageId.NODE_LOST)), "b is missed")
    first = leader.log_core.last_index
    for is_leading in (False, True):
        leader.leader_changed(NodeName("a"), is_leading=is_leading, confirmed_at=leader.view.now)
    world["a"].agent.step(ClientGone(client=0))  # type: ignore[union-attr]
    world.run(SEC)
    assert len(said(world["a"], MessageId.NODE_LOST)) == 2
    assert leader.state.nodes[NodeName("b")].since == first


@pytest.mark.parametrize("seed", range(16))
def test_leadership_does_not_move_to_a_voter_that_notices_a_dead_node_a_heartbeat_later(seed: int) -> None:
    world = cluster(seed=seed)
    world.run(3 * SEC)
    term = node_of(world, "a").log_core.term
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(2 * SEC)
    assert node_of(world, "a").log_core.term == term


def giving_way(seed: int) -> int:
    """Cut the leader's link to one node; return how long after that was noticed the third one leads."""
    world = cluster(seed=seed)
    world.run(3 * SEC)
    world.network.cut(NodeName("a"), NodeName("b"))
    world.run_until(lambda: "b" not in node_of(world, "a").view.connected, "b is silent")
    since = world.clock.now
    world.run_until(lambda: world.leader() is world["c"], "c leads")
    return world.clock.now - since


def test_leadership_moves_sooner_for_a_node_that_answers_an_indirect_probe() -> None:
    """Not always: gossip may be waiting for another answer."""
    spans = sorted(map(giving_way, range(8)))
    assert spans[len(spans) // 2] < SILENT_USEC + 50 * MSEC
    assert spans[-1] < MISSED_USEC + 50 * MSEC


@pytest.mark.parametrize("seed", range(8))
def test_a_leader_without_a_majority_declares_no_node_lost(seed: int) -> None:
    """It could not be withdrawn from that leader's own log."""
    world = cluster(seed=seed)
    world.run(3 * SEC + seed * 31 * MSEC)
    scatter(world)
    world.run(3 * SEC)
    assert said(world["a"], MessageId.NODE_LOST) == []


@pytest.mark.parametrize("seed", range(8))
def test_a_leader_with_a_majority_is_confirmed_in_time_to_declare_a_node_lost(seed: int) -> None:
    world = cluster(seed=seed)
    world.run(3 * SEC + seed * 31 * MSEC)
    world["b"].power_cut()
    world.run_until(lambda: "b" not in node_of(world, "a").view.connected, "b is silent")
    world.run(SILENT_USEC + 10 * MSEC)
    assert len(said(world["a"], MessageId.NODE_LOST)) == 1


def test_a_start_that_waits_for_a_conflicting_unit_continues_after_confirm_off() -> None:
    world = cluster(spec("db", nodes="b c"), spec("other", nodes="b c", instances=None, conflicts="db"))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    world["b"].power_cut()
    world.run(10 * SEC)
    assert where(world, "db") == ""
    assert synodctl(world, "a", ConfirmOff(node=NodeName("b"))).status == 0
    world.run(SEC)
    assert where(world, "db") == "c"


@pytest.mark.parametrize("msec", [0, 600, 1200])
def test_a_stop_counts_that_waits_for_a_new_agent_until_the_lease_is_over(msec: int) -> None:
    world = cluster(spec("db", nodes="b"))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    world.run(SEC)
    world["b"].kill_agent()
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    world.run(msec * MSEC)
    assert systemctl(world, "b", "stop", "db").status == 0
    assert said(world["b"], MessageId.REQUEST_LOCAL_ONLY)
    join_up(world)
    assert (where(world, "db"), world["b"].services.runs(u("db"))) == ("", 1)
