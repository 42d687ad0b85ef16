# SPDX-License-Identifier: LGPL-2.1-or-later
"""A prediction from a cluster's state agrees with the same failure in the world that produced it."""

from dataclasses import replace

import pytest

from simtest.fuzz import draw_specs
from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.protocol.requests import AttributeRequest, Drain, MoveTo, PauseAll, StartUnits
from synod.model.inhibitors import AddInhibitor
from synod.model.placement import Share
from synod.model.snapshot import decode_state, encode_state
from synod.model.tickets import Ticket
from synod.sim.clock import Rng
from synod.sim.predict.model import ClusterModel
from synod.sim.predict.outcome import FailureKind, Outcome, Result, predict, settle
from tests.scenarios.helpers import DB, SEC, WEB, cluster, on, spec, synodctl, systemctl, u

A, B, C = NodeName("a"), NodeName("b"), NodeName("c")


def started(world: CheckedWorld) -> CheckedWorld:
    world.is_traced = False
    for unit in world.specs:
        world.synodctl("a", StartUnits(unit=unit, is_waiting=False))
    world.run(4 * SEC)
    return world


def model_of(world: CheckedWorld) -> ClusterModel:
    world.run(SEC)
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    node = leader.agent.node
    state = decode_state(encode_state(node.state))
    return ClusterModel(state=state, voters=node.log_core.voters, leader=leader.name)


def compare(world: CheckedWorld, kind: FailureKind, node: NodeName, seconds: int = 10) -> Outcome:
    model = model_of(world)
    settled, _ = settle(model)
    assert (settled.placement, settled.leader) == (model.placement, model.leader)
    outcome = predict(settled, kind, (node,))
    if kind is FailureKind.KILL:
        world[node].power_cut()
    else:
        world.network.isolate(lambda name: name == node, model.online)
    world.run(seconds * SEC)
    predicted = model.placement | {one.unit: one.after for one in outcome.units}
    assert predicted == {unit: tuple(world.active(unit)) for unit in predicted}
    return outcome


@pytest.mark.slow
@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("seed", range(40))
def test_random_units(seed: int) -> None:
    """The original runs for longer than DependencyTimeoutSec=, to show a prediction that ends too early."""
    rng = Rng("prediction", seed)
    specs = [replace(one, dependency_timeout_usec=Usec(12 * SEC)) for one in draw_specs(rng, (A, B, C))]
    world = started(cluster(*specs, seed=seed))
    hosts = [name for unit in world.specs for name in world.active(unit)]
    compare(world, rng.pick(list(FailureKind)), NodeName(rng.pick(hosts or ["a"])), seconds=22)


def test_moves_drains_and_runtime_attributes_are_kept() -> None:
    world = cluster(spec("db", where="ssd=yes"), nodes="abcd")
    for node in (B, C, NodeName("d")):
        synodctl(world, node, AttributeRequest(node=node, name="ssd", value="yes", is_runtime=True))
    synodctl(started(world), "a", MoveTo(unit=u("db"), node=C, is_waiting=True))
    synodctl(world, "a", Drain(node=B, is_drained=True))
    (db,) = compare(world, FailureKind.KILL, C).units
    assert (db.result, db.before, db.after) == (Result.MOVES, ("c",), ("d",))


def test_an_instance_that_was_stopped_by_hand_stays_down() -> None:
    world = started(cluster(on("cache", "b", "c", instances=None)))
    systemctl(world, "b", "stop", "cache")
    assert [one.result for one in compare(world, FailureKind.PARTITION, C).units] == [Result.ISOLATED]


def test_a_unit_that_needs_two_instances_is_degraded_by_the_loss_of_one() -> None:
    web = replace(WEB, nodes=(C,), shares=(Share(unit=u("db"), count=2),))
    world = started(cluster(on("db", "a", "b", instances=2), web))
    assert compare(world, FailureKind.KILL, A).lost_units == [u("web")]


def test_a_second_loss_ends_the_quorum() -> None:
    world = started(cluster(on("db", "a"), replace(WEB, nodes=(B,))))
    first = compare(world, FailureKind.KILL, A)
    assert [one.result for one in first.units] == [Result.STOPS, Result.DEGRADED]
    second = compare(world, FailureKind.KILL, C)
    assert (second.quorate, second.lost_units) == ((), [u("web")])


def test_a_paused_cluster_recovers_nothing() -> None:
    world = started(cluster(DB))
    synodctl(world, "a", PauseAll(is_paused=True))
    assert compare(world, FailureKind.KILL, A).lost_units == [u("db")]


@pytest.mark.slow
def test_two_tiers() -> None:
    world = started(cluster(on("db", "f", "g"), nodes="abcdefg"))
    assert compare(world, FailureKind.KILL, NodeName("f")).units[0].after == ("g",)


def test_a_hardware_watchdog_and_an_inhibitor_delay_the_takeover() -> None:
    model = model_of(started(cluster(DB)))
    state = model.state
    state.nodes[A].hardware_watchdog_usec = 2 * SEC
    inhibitor = AddInhibitor(
        node=B, boot=state.nodes[B].boot, id="0" * 16, uid=0, who="w", why="y", delay_usec=6 * SEC
    )
    assert not state.apply(inhibitor, state.applied + 1).refusal
    (db,) = predict(settle(model)[0], FailureKind.KILL, (A,)).units
    assert db.down_usec == pytest.approx((5.5 + 4 + 6) * SEC, abs=SEC)


def test_a_site_keeps_its_name_and_its_shared_tickets() -> None:
    model = model_of(started(cluster(spec("db", where="site=east", tickets=("shop",)))))
    model.state.sites.name = "east"
    model.state.tickets["shop"] = Ticket(is_granted=True, is_shared=True, holder="east", expiry_usec=SEC)
    model.state.rows[u("db")].lacks.clear()
    assert [one.result for one in predict(settle(model)[0], FailureKind.KILL, (A,)).units] == [Result.MOVES]
