# SPDX-License-Identifier: LGPL-2.1-or-later
"""The moves of ``synodctl rebalance``, carried out by a simulated cluster."""

from collections import Counter

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.engine.protocol.requests import AttributeRequest, Drain, MoveTo, PropertyRequest, StartUnits
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.planner.whatif.rebalance import Move, rebalance
from synod.sim.clock import Rng
from tests.scenarios.helpers import SEC, Order, cluster, spec, state, synodctl, where


def crowded(*specs: UnitSpec) -> CheckedWorld:
    """A cluster whose units were started while c was drained."""
    world = cluster(*specs)
    world.run(3 * SEC)
    for name in "abc":
        synodctl(world, "a", AttributeRequest(node=NodeName(name), name="ram", value="4"))
    synodctl(world, "a", Drain(node=NodeName("c"), is_drained=True))
    for one in specs:
        synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=False))
    world.run(5 * SEC)
    synodctl(world, "a", Drain(node=NodeName("c"), is_drained=False))
    world.run(2 * SEC)
    return world


def planned(world: CheckedWorld) -> list[Move]:
    return rebalance(decode_state(encode_state(state(world))))


def carried_out(world: CheckedWorld) -> list[Move]:
    """Request the moves, and check that they stop only the units that they name and leave nothing to do."""
    moves, order = planned(world), Order(world)
    for move in moves:
        reply = synodctl(world, "a", MoveTo(unit=move.units[0], node=move.target, is_waiting=True))
        assert reply.status == 0, reply.answer
        assert all(move.target in world.active(unit) for unit in move.units)
    world.run(5 * SEC)
    stopped = {f"{line.split()[0]}.service" for line in order.lines if " deactivating " in line}
    named = {unit for move in moves for unit in (*move.units, *move.restarted)}
    assert stopped & world.specs.keys() == named
    assert planned(world) == []
    return moves


def test_it_evens_out_the_load_with_the_fewest_moves() -> None:
    world = crowded(*(spec(f"u{number}") for number in range(6)))
    assert len(carried_out(world)) == 2
    assert Counter(where(world, f"u{number}") for number in range(6)) == {"a": 2, "b": 2, "c": 2}


def test_a_group_goes_to_the_node_that_a_follower_prefers() -> None:
    web = spec("web", colocate_with="db", requires="db", after="db", prefer="c:5")
    world = crowded(spec("db"), web, spec("report", requires="db", after="db", nodes="b"))
    (move,) = carried_out(world)
    assert (move.units, move.gain, move.restarted) == (("db.service", "web.service"), 5, ("report.service",))


def test_a_floating_unit_goes_to_its_preferred_node() -> None:
    world = crowded(spec("vip", instances=None, is_floating=True, prefer="c:1"))
    carried_out(world)
    assert where(world, "vip") == "c"


@pytest.mark.parametrize(
    "keys", [{"stickiness": 10}, {"is_managed": False}, {"avoid_nodes": "c"}, {"uses": "disk:1"}], ids=str
)
def test_a_unit_that_must_stay_or_could_not_follow_prevents_the_move(keys: dict[str, object]) -> None:
    world = crowded(spec("db", prefer="c:10", nodes="a c"), spec("web", colocate_with="db", **keys))
    synodctl(world, "a", AttributeRequest(node=NodeName("a"), name="disk", value="1"))
    world.run(2 * SEC)
    assert (where(world, "web"), planned(world)) == ("a", [])


def test_it_leaves_no_follower_behind_that_has_no_influence() -> None:
    web = spec("web", colocate_with="db", has_influence=False, avoid_nodes="c")
    assert planned(crowded(spec("db", prefer="c:10"), web)) == []


def test_it_does_not_spread_what_the_strategy_packs() -> None:
    world = crowded(*(spec(f"u{number}") for number in range(4)))
    assert synodctl(world, "a", PropertyRequest(name="Strategy", value="minimal")).status == 0
    assert planned(world) == []


@pytest.mark.parametrize("seed", range(12))
def test_the_cluster_accepts_the_moves_for_any_rules(seed: int) -> None:
    rng, specs = Rng("rebalance", seed), list[UnitSpec]()
    for number in range(6):
        other = f"u{rng.below(number)}" if number else ""
        ties = ({"colocate_with": other}, {"separate_from": other}, {"prefer_with": f"{other}.service:7"})
        keys = {"prefer": f"{rng.pick('abc')}:{rng.pick((0, 5, 20))}", "uses": f"ram:{rng.pick((1, 1, 2))}"}
        specs.append(spec(f"u{number}", **keys, **(rng.pick(ties) if number and rng.chance(0.6) else {})))
    carried_out(crowded(*specs))
