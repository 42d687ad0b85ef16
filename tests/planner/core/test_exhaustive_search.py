# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the planner's extensions to Pacemaker with an exhaustive search: repairs, apart sets, zones."""

from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import product

from hypothesis import given
from hypothesis import strategies as some

from synod.importers.cib.scheduler.schedule import plan
from synod.model.attributes import INFINITY
from synod.planner.core.facts import (
    Cluster,
    Location,
    Node,
    Pair,
    Resource,
    Role,
    Spread,
    Strategy,
    Tunables,
)

ZONES = ("north", "south")


def cluster(
    sizes: Sequence[int],
    capacities: Sequence[int],
    *,
    bans: Sequence[tuple[int, int]] = (),
    spreads: Sequence[Spread] = (),
    pairs: Sequence[Pair] = (),
    repairs: int = 9,
) -> Cluster:
    """Return a cluster of units that all want to start; names are the order."""
    nodes = [
        Node(
            name=f"n{number}",
            is_online=True,
            is_seen=True,
            capacity={"cpu": capacity},
            attributes={"zone": ZONES[number % 2]},
        )
        for number, capacity in enumerate(capacities)
    ]
    base = dict.fromkeys((node.name for node in nodes), 0)
    return Cluster(
        nodes=nodes,
        spreads=spreads,
        pairs=pairs,
        resources=[
            Resource(id=f"u{number}", name=f"u{number}", utilization={"cpu": size}, table=base, stickiness=1)
            for number, size in enumerate(sizes)
        ],
        locations=[
            Location(resource=f"u{unit % len(sizes)}", scores={f"n{node % len(nodes)}": -INFINITY})
            for unit, node in bans
        ],
        tunables=Tunables(fences=False, strategy=Strategy.UTILIZATION, repairs=repairs),
    )


def running(facts: Cluster) -> dict[str, str]:
    return {place.resource: place.nodes[0][0] for place in plan(facts).places if place.nodes}


def is_valid(facts: Cluster, where: Mapping[str, str]) -> bool:
    """Judge a whole assignment by the words of the constraints."""
    nodes = {node.name: node for node in facts.nodes}
    used = Counter[str]()
    for unit in facts.resources:
        if unit.id in where:
            used[where[unit.id]] += unit.utilization["cpu"]
    if any(amount > nodes[name].capacity["cpu"] for name, amount in used.items()):
        return False
    if any(where.get(ban.resource) in ban.scores for ban in facts.locations):
        return False
    for pair in facts.pairs:
        one, other = where.get(pair.dependent), where.get(pair.primary)
        if one is not None and (one == other) is not (pair.score > 0):
            return False
    for spread in facts.spreads:
        places = Counter(
            nodes[where[name]].attributes["zone"] if spread.attribute else where[name]
            for name in spread.members
            if name in where
        )
        if any(count > spread.most for count in places.values()):
            return False
    return True


def could_run(facts: Cluster, names: Sequence[str]) -> bool:
    """Try everything."""
    nodes = [node.name for node in facts.nodes]
    return any(
        is_valid(facts, dict(zip(names, places, strict=True)))
        for places in product(nodes, repeat=len(names))
    )


numbers = some.lists(some.integers(1, 4), min_size=1, max_size=5)
rooms = some.lists(some.integers(1, 8), min_size=2, max_size=3)
bans = some.lists(some.tuples(some.integers(0, 4), some.integers(0, 2)), max_size=4)


def check(facts: Cluster) -> None:
    """Nothing is stopped that would fit beside what runs."""
    where = running(facts)
    assert is_valid(facts, where)
    for unit in facts.resources:
        if unit.id not in where:
            assert not could_run(facts, [*where, unit.id]), (where, unit.id)


@given(numbers, some.lists(some.integers(1, 8), min_size=1, max_size=3), bans)
def test_no_unit_is_stopped_that_would_fit(sizes, capacities, banned):
    check(cluster(sizes, capacities, bans=banned))


@given(numbers, rooms, bans, some.integers(2, 5), some.booleans(), some.integers(1, 2))
def test_sets_keep_apart(sizes, capacities, banned, count, by_zone, most):
    members = [f"u{number}" for number in range(min(count, len(sizes)))]
    spread = Spread(members=members, attribute="zone" if by_zone else "", most=most)
    check(cluster(sizes, capacities, bans=banned, spreads=[spread]))


@given(numbers, rooms, some.integers(0, 4), some.integers(0, 4), some.booleans())
def test_pairs_hold_when_others_move(sizes, capacities, one, other, is_apart):
    one, other = one % len(sizes), other % len(sizes)
    pairs = (
        []
        if one == other
        else [Pair(dependent=f"u{one}", primary=f"u{other}", score=-INFINITY if is_apart else INFINITY)]
    )
    facts = cluster(sizes, capacities, pairs=pairs)
    assert is_valid(facts, running(facts))


def test_without_repairs_it_stays_stopped_as_with_pacemaker():
    sizes, capacities = (1, 1, 4), (4, 2)
    assert set(running(cluster(sizes, capacities, repairs=0, bans=[(2, 1)]))) == {"u0", "u1"}
    assert set(running(cluster(sizes, capacities, bans=[(2, 1)]))) == {"u0", "u1", "u2"}


@given(some.integers(1, 7), some.integers(2, 4))
def test_zones_get_as_many(count, nodes):
    facts = cluster(
        [1] * count,
        [9] * nodes,
        spreads=[Spread(members=[f"u{number}" for number in range(count)], attribute="zone", most=0)],
    )
    zone = {node.name: node.attributes["zone"] for node in facts.nodes}
    found = Counter({"north": 0, "south": 0})
    found.update(zone[node] for node in running(facts).values())
    assert found.total() == count
    assert max(found.values()) - min(found.values()) <= 1


def test_each_part_of_a_plan_says_why():
    facts = cluster((1, 1, 9), (2, 2))
    facts.resources[1].active, facts.resources[1].role = ["n1"], Role.STARTED
    facts.nodes[1].is_leaving = True
    found = plan(facts)
    assert {(planned.task, planned.resource, planned.node, planned.reason) for planned in found.actions} == {
        ("start", "u0", "n0", "wanted"),
        ("stop", "u1", "n1", "moves"),
        ("start", "u1", "n0", "moves"),
        ("do_shutdown", "", "n1", "leaves"),
    }
    assert [place.reason for place in found.places] == ["", "", "no-node"]


def test_what_runs_stays_and_the_facts_are_left_alone():
    facts = cluster((2, 2), (4, 4))
    for unit in facts.resources:
        unit.active, unit.role = ["n1"], Role.STARTED
    first = plan(facts)
    assert not first.actions
    assert plan(facts) == first
