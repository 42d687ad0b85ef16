# SPDX-License-Identifier: LGPL-2.1-or-later
"""Capacity in random clusters: it is never exceeded, no unit waits that would fit, and plans converge."""

import random
from collections import Counter
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.attributes import Preference
from synod.model.commands import Command, Desired, DrainNode, SetDesired, StopReason
from synod.model.placement import Spread, Use, capacity
from synod.model.rows import Failure
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.units.placer import NATIVE, Placer
from synod.planner.units.plan import concerned, plan
from synod.planner.whatif.dry_run import proofs, say, settle
from tests.planner.clusters import NODES, A, B, U, V, W, hold, make, spec_of

STEPS_MAX = 200
SPREADS = ((), (), (Spread(attribute="zone"),), (Spread(attribute="name", most=1),))


def cluster(rng: random.Random, *, is_plain: bool) -> ClusterState:
    """Return up to three nodes and seven units that use memory; plain ones ask for nothing else."""
    nodes = NODES[: rng.randint(2, 3)]
    units = [UnitName(f"{name}@{number}.service") for name in "ab" for number in range(rng.randint(1, 4))]
    specs = [
        UnitSpec(unit=unit, uses=(Use(attribute="memory", amount=rng.randint(1, 6)),))
        if is_plain
        else UnitSpec(
            unit=unit,
            priority=rng.choice((0, 0, 1)),
            instances=rng.choice((1, 1, 2)),
            uses=(Use(attribute="memory", amount=rng.randint(1, 6)),),
            spread=rng.choice(SPREADS),
            separate_from=tuple(name for name in units if name != unit and rng.random() < 0.05),
            colocate_with=tuple(name for name in units if name < unit and rng.random() < 0.05),
            prefer=(Preference(attribute="name", value=rng.choice(nodes), score=9),),
            fails_back=rng.random() < 0.5,
        )
        for unit in units
    ]
    state = make(*specs, nodes=nodes)
    for name, zone in zip(nodes, "eew", strict=False):
        state.nodes[name].attributes = {"memory": str(rng.randint(4, 12)), "zone": zone}
    for row in state.rows.values():
        row.desired = None
    state.properties["Strategy"] = rng.choice(("utilization", "minimal", "balanced"))
    return decode_state(encode_state(state))


def used(state: ClusterState, node: NodeName) -> int:
    rows = [row for row in state.rows.values() if row.grant_on(node) is not None]
    return sum(use.amount for row in rows for use in spec_of(state, row.unit).uses)


def has(state: ClusterState, node: NodeName) -> int:
    return capacity(state.nodes[node].attribute("memory"))


def happen(rng: random.Random, state: ClusterState, command: Command) -> None:
    """Let a command and all that follows from it happen, each proof at a moment of its own."""
    touched = dict.fromkeys(state.rows if isinstance(command, DrainNode) else say(state, command).units)
    if isinstance(command, DrainNode):
        say(state, command)
    for _ in range(STEPS_MAX):
        found = plan(state, concerned(state, touched)) if touched else None
        possible: list[Command] = [*proofs(state), *([found] if found is not None else [])]
        if not possible:
            assert plan(state, list(state.rows)) is None
            return
        chosen = rng.choice(possible)
        change = say(state, chosen)
        assert not change.refusal
        touched = dict.fromkeys(change.units) | ({} if chosen is found or found is None else touched)
        assert all(used(state, node) <= has(state, node) for node in state.nodes)
        check_crowds(state)
    raise AssertionError("planning does not come to rest")


def check_crowds(state: ClusterState) -> None:
    """No node has two of a set that keeps apart by name."""
    places = Counter(
        (row.unit.partition("@")[0], grant.node)
        for row in state.rows.values()
        if any(spread.most for spread in spec_of(state, row.unit).spread)
        for grant in row.grants.values()
    )
    assert max(places.values(), default=0) <= 1


@settings(max_examples=150)
@given(st.randoms(use_true_random=False))
def test_room_is_never_exceeded_and_all_comes_to_rest(rng: random.Random) -> None:
    state = cluster(rng, is_plain=False)
    for _ in range(8):
        unit, node = rng.choice(list(state.rows)), rng.choice(list(state.nodes))
        request = rng.choice((Desired.STARTED, Desired.STARTED, Desired.STOPPED))
        is_drained = not state.nodes[node].is_drained
        drain = DrainNode(node=node, is_drained=is_drained)
        happen(rng, state, drain if rng.random() < 0.2 else SetDesired(unit=unit, desired=request, node=A))


@settings(max_examples=100)
@given(st.randoms(use_true_random=False))
def test_nothing_waits_that_would_fit(rng: random.Random) -> None:
    """Against trying every assignment: others were moved where that helps, as many as may be."""
    state = cluster(rng, is_plain=True)
    for unit in rng.sample(list(state.rows), min(len(state.rows), 6)):
        happen(rng, state, SetDesired(unit=unit, desired=Desired.STARTED, node=A))
    running = [row for row in state.rows.values() if row.grants]
    for row in state.rows.values():
        if not row.is_wanted or row.grants:
            continue
        sizes = [spec_of(state, one.unit).uses[0].amount for one in (*running, row)]
        for places in product(state.nodes, repeat=len(sizes)):
            moves = sum(one.grant_on(node) is None for one, node in zip(running, places, strict=False))
            if moves > NATIVE.repairs:
                continue
            sums = Counter[NodeName]()
            for node, size in zip(places, sizes, strict=True):
                sums[node] += size
            assert any(sums[node] > has(state, node) for node in state.nodes), (row.unit, places)
        placer = Placer(state, {one.unit: (next(iter(one.grants.values())).node,) for one in running})
        assert all(placer.refusals(row).values())


def test_a_partner_is_not_placed_in_the_room_of_one_that_is_being_placed() -> None:
    """It was for the sake of a third unit, and was sent away again by the first one, without end."""
    late, early, third, partner, other = (
        UnitName(f"{name}.service") for name in ("late", "early", "third", "partner", "other")
    )

    def uses(amount: int) -> tuple[Use, ...]:
        return (Use(attribute="memory", amount=amount),)

    state = make(
        UnitSpec(unit=early, priority=1, colocate_with=(other,), uses=uses(6)),
        UnitSpec(unit=late, priority=1, colocate_with=(partner,), uses=uses(6)),
        UnitSpec(unit=third, priority=1, uses=uses(2)),
        UnitSpec(unit=partner, uses=uses(5)),
        UnitSpec(unit=other, uses=uses(3)),
        nodes=(A,),
    )
    state.nodes[A].attributes = {"memory": "11"}
    for unit in (third, partner, other):
        hold(state, unit, A)
    state = decode_state(encode_state(state))
    assert settle(state)
    assert [unit for unit, row in state.rows.items() if row.grants] == [early, third, other]


def test_instances_of_a_template_share_nodes_as_spread_says() -> None:
    spread = (Spread(attribute="name", most=2),)
    units = [UnitName(f"worker@{number}.service") for number in range(1, 6)]
    state = make(*(UnitSpec(unit=unit, spread=spread) for unit in units), nodes=(A, B))
    found = plan(state, units)
    assert found is not None
    assert Counter(order.node for order in found.grants) == {A: 2, B: 2}


@pytest.mark.parametrize("alone", [V, W])
def test_who_is_left_alone_makes_no_room(alone: UnitName) -> None:
    """U fits on B when one of the others goes to A."""
    sizes = {U: 8, V: 2, W: 2}
    state = make(
        *(
            UnitSpec(unit=unit, uses=(Use(attribute="memory", amount=size),), is_managed=unit != alone)
            for unit, size in sizes.items()
        ),
        nodes=(A, B),
    )
    state.nodes[A].attributes, state.nodes[B].attributes = {"memory": "2"}, {"memory": "10"}
    hold(state, V, B)
    hold(state, W, B)
    found = plan(state, [U])
    assert found is not None
    assert [order.unit for order in found.revokes] == [W if alone == V else V]


def sized(**sizes: int) -> dict[str, tuple[Use, ...]]:
    return {name: (Use(attribute="memory", amount=size),) for name, size in sizes.items()}


@pytest.mark.parametrize(("priority", "separated_units"), [(0, ()), (1, (W,))])
def test_nobody_leaves_a_node_that_is_none_without_him(
    priority: int, separated_units: tuple[UnitName, ...]
) -> None:
    """U goes where V is up, and V runs everywhere, but not without W: sent away, W would come back."""
    uses = sized(u=2, w=1)
    state = make(
        UnitSpec(
            unit=U, colocate_with=(V,), uses=uses["u"], priority=priority, separate_from=separated_units
        ),
        UnitSpec(unit=V, instances=None, requires=(W,)),
        UnitSpec(unit=W, uses=uses["w"]),
        nodes=(A, B),
    )
    state.nodes[A].attributes, state.nodes[B].attributes = {"memory": "2"}, {"memory": "1"}
    hold(state, W, A)
    state.rows[V].observed = NodeMap({A: "active", B: "inactive"})
    assert plan(state, [U]) is None


def test_who_has_lost_his_instance_gets_room_beside_another_one() -> None:
    """V needs one of U beside it. That on A has failed; B is full, but W can leave it."""
    uses = sized(v=1, w=2)
    state = make(
        UnitSpec(unit=U, instances=2),
        UnitSpec(unit=V, requires=(U,), colocate_with=(U,), uses=uses["v"]),
        UnitSpec(unit=W, uses=uses["w"]),
        nodes=(A, B),
    )
    state.nodes[A].attributes, state.nodes[B].attributes = {"memory": "2"}, {"memory": "2"}
    for unit, node in (U, B), (V, A), (W, B):
        hold(state, unit, node)
    state.rows[U].failure = Failure(node=A, ending=StopReason.FAILED, reason="result 'exit-code'")
    assert settle(state)
    assert [next(iter(state.rows[unit].grants.values())).node for unit in (U, V, W)] == [B, B, A]
