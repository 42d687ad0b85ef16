# SPDX-License-Identifier: LGPL-2.1-or-later
"""The plans for random clusters: their invariants, and agreement with a reference implementation."""

import random
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.attributes import INFINITY, Preference
from synod.model.commands import Command, Desired, NodeState, RequestedRole
from synod.model.rows import NodeRow
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec, digest
from synod.model.state import ClusterState
from synod.planner.units.plan import Placement as Placing
from synod.planner.units.plan import Withdrawal, decide, plan
from synod.planner.whatif.dry_run import proofs, say, settle
from tests.planner.clusters import A, B, U, clusters, hold, make, spec_of
from tests.planner.units.helpers import nodes_of, orders

T = TypeVar("T")
Placement = dict[UnitName, tuple[NodeName, ...]]


# A twin: the rules of synod-unit(5), said as plainly as possible, for up to 4 nodes and 4 units.

FIRM = UnitName("")


def attribute(node: NodeRow, name: str) -> str | None:
    return {"name": str(node.name), "role": str(node.role)}.get(name) or node.attributes.get(name)


def liked(node: NodeRow, spec: UnitSpec) -> list[Preference]:
    return [
        request for request in spec.prefer if request.condition.holds(attribute(node, request.attribute))
    ]


def measured(node: NodeRow, spec: UnitSpec) -> list[int]:
    """Points for numbers: so many for each that the node has."""
    numbers = [request for request in spec.prefer if request.value == "@"]
    return [request.score * int(node.attributes.get(request.attribute, 0)) for request in numbers]


Kept = tuple[tuple[UnitName, NodeName], ...]
"""Units for which others leave a node."""


def in_the_way(
    state: ClusterState, unit: UnitName, node: NodeName, placed: Placement, kept: Kept = ()
) -> list[UnitName]:
    """What rules a node out: names of units of lower priority, and FIRM for all that does not yield."""
    spec = spec_of(state, unit)
    rules = [
        *standing(state, unit, node),
        node not in placed.get(unit, ()),
        all(node in placed.get(other, ()) for other in spec.colocate_with),
        all(state.rows[other].desired is not Desired.STOPPED for other in spec.colocate_with),
    ]
    found = [FIRM] * rules.count(False)
    for other in state.rows:
        is_apart = other in spec.separate_from or unit in spec_of(state, other).separate_from
        if is_apart and node in placed.get(other, ()):
            theirs = spec_of(state, other)
            may_go = theirs.priority < spec.priority and theirs.is_managed
            may_go = may_go and other not in company(state, unit) and not stays_without_ticket(state, other)
            found.append(other if may_go else FIRM)
        if is_apart and (other, node) in kept:
            found.append(FIRM)
    return found


def is_coming(state: ClusterState, unit: UnitName) -> bool:
    """Whether a unit is to run and has all its tickets."""
    return state.rows[unit].is_wanted and not state.rows[unit].lacks


def stays_without_ticket(state: ClusterState, unit: UnitName) -> bool:
    """Whether a unit could not come back from where it is, and may stay there."""
    return list(state.rows[unit].lacks.values()) == [False]


def standing(state: ClusterState, unit: UnitName, node: NodeName) -> list[bool]:
    """What a node has to fulfil wherever other units are."""
    row, machine, spec = state.rows[unit], state.nodes[node], spec_of(state, unit)
    return [
        machine.state is NodeState.ONLINE,
        not machine.is_drained,
        machine.role is not RequestedRole.WITNESS,
        not spec.nodes or node in spec.nodes,
        node not in spec.avoid_nodes,
        all(condition.holds(attribute(machine, condition.attribute)) for condition in spec.where),
        row.reports.get(node) == digest(spec),
        row.pin in (None, node),
        node not in row.fail_counts or not 0 < spec.failure_limit <= row.fail_counts[node].count,
        all(request.score > -INFINITY for request in liked(machine, spec)),
    ]


def without_move(state: ClusterState, unit: UnitName) -> ClusterState:
    return replace(state, rows=state.rows | {unit: replace(state.rows[unit], pin=None)})


def company(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """All that a unit has to be with."""
    found = list(spec_of(state, unit).colocate_with)
    for other in found:
        found += [name for name in spec_of(state, other).colocate_with if name not in found]
    return found


def has_a_say(state: ClusterState, unit: UnitName, other: UnitName) -> bool:
    """Whether a unit has a say in where another one goes that it would be with."""
    return spec_of(state, unit).has_influence or not state.rows[other].has_been_up


def preference_score(state: ClusterState, unit: UnitName, node: NodeName, placed: Placement) -> list[int]:
    """What two units have to say of being together, whoever of them says it."""
    spec = spec_of(state, unit)
    found = [request.score for request in spec.prefer_with if node in placed.get(request.unit, ())]
    found += [-request.score for request in spec.prefer_apart if node in placed.get(request.unit, ())]
    for other in state.rows:
        theirs, places = spec_of(state, other), placed.get(other, ())
        if not has_a_say(state, other, unit):
            continue
        spots = [name for name in state.nodes if all(standing(state, other, name))]
        is_next = is_coming(state, other) and not places
        for request in theirs.prefer_with:
            if request.unit == unit and node in places:
                found.append(request.score)
            if request.unit == unit and is_next and spots and node not in spots:
                found.append(-request.score)
        for request in theirs.prefer_apart:
            if request.unit == unit and (node in places or (is_next and spots == [node])):
                found.append(-request.score)
    return found


def pleasure(state: ClusterState, unit: UnitName, node: NodeName, placed: Placement) -> list[int]:
    row, spec = state.rows[unit], spec_of(state, unit)
    machine = state.nodes[node]
    found = [request.score for request in liked(machine, spec) if request.score > -INFINITY]
    found += measured(machine, spec)
    found += [spec.stickiness] if node in row.homes.values() else []
    return found + preference_score(state, unit, node, placed)


Line = tuple[list[UnitName], list[int]]


def lines(state: ClusterState, unit: UnitName, placed: Placement, kept: Kept = ()) -> dict[NodeName, Line]:
    """For each node what is in the way and what is liked, followers included."""
    found = {
        node: (in_the_way(state, unit, node, placed, kept), pleasure(state, unit, node, placed))
        for node in state.nodes
    }
    return listen(state, unit, placed, found, [unit], kept)


def listen(
    state: ClusterState,
    leader: UnitName,
    placed: Placement,
    found: dict[NodeName, Line],
    heard: list[UnitName],
    kept: Kept,
) -> dict[NodeName, Line]:
    for unit in by_importance(state):
        spec = spec_of(state, unit)
        row = state.rows[unit]
        is_staying = row.is_wanted and stays_without_ticket(state, unit) and bool(row.grants)
        is_follower = leader in spec.colocate_with and (is_coming(state, unit) or is_staying)
        if not is_follower or unit in heard or not has_a_say(state, unit, leader):
            continue
        heard.append(unit)
        more: dict[NodeName, Line] = {}
        for node, (way, likes) in found.items():
            supposed = {**placed, unit: (), leader: (node,)}
            for partner in spec.colocate_with:
                goes_along = leader in spec_of(state, partner).colocate_with
                if partner != leader and (goes_along or not placed.get(partner)):
                    supposed[partner] = (node,)
            firm = [FIRM for _ in in_the_way(state, unit, node, supposed, kept)]
            more[node] = ([*way, *firm], [*likes, *pleasure(state, unit, node, supposed)])
        had_open = any(not way for way, _ in found.values())
        has_choice = any(not way if had_open else FIRM not in way for way, _ in more.values())
        if has_choice:
            found = listen(state, unit, placed, more, heard, kept)
    return found


def by_importance(state: ClusterState) -> list[UnitName]:
    return sorted(state.rows, key=lambda unit: (-spec_of(state, unit).priority, unit))


def in_turn(state: ClusterState) -> list[UnitName]:
    """By importance, but after those of the same priority that a unit would like to be with, or apart."""
    found: list[UnitName] = []
    begun: list[UnitName] = []

    def visit(unit: UnitName) -> None:
        if unit in begun:
            return
        begun.append(unit)
        spec = spec_of(state, unit)
        for other in sorted(request.unit for request in (*spec.prefer_with, *spec.prefer_apart)):
            if spec_of(state, other).priority == spec.priority:
                visit(other)
        found.append(unit)

    for unit in by_importance(state):
        visit(unit)
    return found


def total(likes: list[int]) -> int:
    """Add up, always winning over everything but never, which is not among them."""
    found = 0
    for points in likes:
        found = max(-INFINITY, min(INFINITY, found + points))
        if INFINITY in (points, found):
            return INFINITY
        if found == -INFINITY:
            return -INFINITY
    return found


class Twin:
    """Grants in order, and what is taken back, except for the moves that an unplaced follower causes."""

    def __init__(self, state: ClusterState) -> None:
        self.state = state
        self.placed: Placement = {u: nodes_of(row) for u, row in state.rows.items()}
        self.grants: list[tuple[UnitName, int, NodeName]] = []
        self.gone: set[tuple[UnitName, int]] = set()
        self.done: list[UnitName] = []
        self.kept: Kept = ()
        for unit in in_turn(state):
            self.consider(unit)

    def back(self, unit: UnitName, node: NodeName) -> None:
        row = self.state.rows[unit]
        if stays_without_ticket(self.state, unit):
            return
        if spec_of(self.state, unit).is_managed or row.pin not in (None, node):
            self.revoke(unit, node)

    def revoke(self, unit: UnitName, node: NodeName) -> None:
        if node in nodes_of(self.state.rows[unit]) and not self.is_leaving(unit, node):
            grants = self.state.rows[unit].grants.values()
            self.gone.update((unit, grant.instance) for grant in grants if grant.node == node)
            self.take_along(unit)

    def is_leaving(self, unit: UnitName, node: NodeName) -> bool:
        grant = self.state.rows[unit].grant_on(node)
        return grant is not None and (unit, grant.instance) in self.gone

    def consider(self, unit: UnitName) -> None:
        if unit in self.done or unit not in self.state.rows:
            return
        self.done.append(unit)
        row, spec = self.state.rows[unit], spec_of(self.state, unit)
        for other in by_importance(self.state):
            theirs = spec_of(self.state, other)
            is_apart = other in spec.separate_from or unit in theirs.separate_from
            is_weaker = theirs.priority > spec.priority and spec.is_managed
            is_weaker = is_weaker and not stays_without_ticket(self.state, unit)
            if is_apart and is_weaker and unit not in company(self.state, other):
                self.consider(other)
        for partner in sorted(spec.colocate_with):
            self.consider(partner)
        is_due = is_coming(self.state, unit)
        for grant in row.grants.values():
            is_moved = is_due and row.pin not in (None, grant.node)
            if self.state.nodes[grant.node].is_drained or is_moved or True in row.lacks.values():
                self.back(unit, grant.node)
        missing = [number for number in range(spec.instances or 0) if number not in row.grants]
        if row.may_fail_back and is_due and not missing and spec.instances == 1:
            self.fail_back(unit)
        for instance in missing if is_due else ():
            if not self.place(unit, instance):
                break
        self.take_along(unit)

    def fail_back(self, unit: UnitName) -> None:
        """A unit on an online node leaves for a free node with a higher score.

        Groups and several instances have further rules; see tests/scenarios/cluster/test_failback.py.
        """
        for other in self.state.rows:
            theirs = spec_of(self.state, other)
            named = [
                *theirs.colocate_with,
                *(one.unit for one in (*theirs.prefer_with, *theirs.prefer_apart)),
            ]
            if named and unit in (other, *named):
                return
        for home in nodes_of(self.state.rows[unit]):
            others = self.placed | {unit: tuple(node for node in self.placed[unit] if node != home)}
            found = lines(self.state, unit, others, self.kept)
            # A running unit may stay on a node that a rule excludes, so its score there counts too.
            better = [way for way, likes in found.values() if total(likes) > total(found[home][1])]
            if self.state.nodes[home].state is NodeState.ONLINE and [] in better:
                self.back(unit, home)

    def place(self, unit: UnitName, instance: int) -> bool:
        found, row = lines(self.state, unit, self.placed, self.kept), self.state.rows[unit]
        clearable = [node for node, (way, _) in found.items() if FIRM not in way]
        has_lost_target = row.pin is not None and not row.grants and not clearable
        if has_lost_target and not any(self.is_leaving(other, row.pin) for other in self.state.rows):
            found = lines(without_move(self.state, unit), unit, self.placed, self.kept)
        rank = {node: (-total(likes), self.load(node), node) for node, (_, likes) in found.items()}
        free = [node for node, (way, _) in found.items() if not way]
        if free:
            node = min(free, key=lambda node: rank[node])
            self.grants.append((unit, instance, node))
            self.placed[unit] = (*self.placed[unit], node)
        elif clearable:
            node = min(clearable, key=lambda node: (len(found[node][0]), *rank[node]))
            for other in found[node][0]:
                self.back(other, node)
            self.kept = (*self.kept, (unit, node))
        return bool(free)

    def take_along(self, unit: UnitName) -> None:
        """Those go that are where the unit is not any more; of several instances it may have been any."""
        row, spec = self.state.rows[unit], spec_of(self.state, unit)
        is_single = spec.instances == 1
        for other in by_importance(self.state):
            theirs = self.state.rows[other]
            for home in nodes_of(theirs) if unit in spec_of(self.state, other).colocate_with else ():
                was_there = not is_single or home in row.homes.values() or theirs.has_ended_on(home)
                has_left = was_there and home not in (*self.placed[unit], *row.found)
                is_leaving = self.is_leaving(unit, home)
                is_stopped = row.desired is Desired.STOPPED and home in nodes_of(row)
                if is_single and is_leaving and row.is_wanted:
                    if theirs.is_wanted:
                        self.revoke(other, home)
                elif is_single and has_left and self.placed[unit]:
                    self.revoke(other, home)
                elif is_coming(self.state, other) and (has_left or is_leaving or is_stopped):
                    self.back(other, home)

    def load(self, node: NodeName) -> int:
        is_minimal = self.state.properties["Strategy"] == "minimal"
        return 0 if is_minimal else sum(nodes.count(node) for nodes in self.placed.values())


@settings(max_examples=400)
@given(clusters())
def test_the_twin_decides_the_same(state: ClusterState) -> None:
    twin = Twin(state)
    decisions = decide(state, list(state.rows))
    found = [
        (one.unit, one.instance, one.node)
        for one in decisions
        if isinstance(one, Placing) and one.node is not None
    ]
    taken = [one for one in decisions if isinstance(one, Withdrawal)]
    back = {(one.unit, one.grant.instance) for one in taken}
    is_called = any(one.to is not None or one.reason.endswith("failed there too often") for one in taken)
    assert found == twin.grants
    assert back >= twin.gone if is_called else back == twin.gone


@settings(max_examples=200)
@given(clusters())
def test_nothing_is_placed_where_it_may_not_run(state: ClusterState) -> None:
    found = plan(state, list(state.rows))
    placement: Placement = {unit: nodes_of(row) for unit, row in state.rows.items()}
    for unit, instance, node in orders(found):
        row = state.rows[unit]
        assert is_coming(state, unit)
        assert 0 <= instance < (spec_of(state, unit).instances or 0)
        assert instance not in row.grants
        assert in_the_way(without_move(state, unit), unit, node, placement) == []
        if row.pin not in (None, node):  # the target of a move gives way only if it cannot take the unit
            assert not row.grants
            assert in_the_way(state, unit, row.pin, placement) or found.revokes
        placement[unit] = (*placement[unit], node)


@settings(max_examples=200)
@given(clusters())
def test_nothing_moves_that_need_not(state: ClusterState) -> None:
    """Without drains, returns, moves, failures and units that wait for a place, all stays where it is."""
    for machine in state.nodes.values():
        machine.is_drained = False
    for row in state.rows.values():
        row.pin, row.may_fail_back, row.lacks = None, False, {}
    free = [
        unit
        for unit, row in state.rows.items()
        if row.is_wanted and len(row.grants) < (spec_of(state, unit).instances or 0)
    ]
    found = plan(state, list(state.rows))
    if not free:
        assert orders(found) == []
    for order in found.revokes if found is not None else ():
        spec, node = spec_of(state, order.unit), state.rows[order.unit].grants[order.instance].node
        weaker = [u for u in free if spec_of(state, u).priority > spec.priority]
        leaving = [one.unit for one in found.revokes] if found is not None else []
        partners = [state.rows[u] for u in spec.colocate_with]
        followed = [p for p in partners if p.unit in leaving or not p.is_wanted or node not in nodes_of(p)]
        is_gathered = order.to is not None and any(len(spec_of(state, u).colocate_with) > 1 for u in free)
        assert weaker or followed or is_gathered or any(state.rows[u].fail_counts for u in free)


@settings(max_examples=200)
@given(clusters())
def test_planning_what_is_true_yields_nothing(state: ClusterState) -> None:
    """A plan that was carried out leaves nothing to do but what waits for the proofs of what it took."""
    found = plan(state, list(state.rows))
    if found is None:
        return
    state.apply(found, 8)
    again = plan(state, list(state.rows))
    assert orders(again) == []
    assert again is None or found.grants  # a unit was placed, and another one follows it


STEPS_MAX = 200
"""Plans and proofs after which four units have found their places."""


def shuffled(rng: random.Random, items: Iterable[T]) -> list[T]:
    found = list(items)
    rng.shuffle(found)
    return found


@settings(max_examples=200)
@given(clusters(), st.randoms(use_true_random=False))
def test_no_order_changes_a_plan(state: ClusterState, rng: random.Random) -> None:
    first = plan(state, list(state.rows))

    other = make(nodes=tuple(shuffled(rng, state.nodes)))
    other.properties = state.properties
    for name in other.nodes:
        other.nodes[name] = replace(
            state.nodes[name], attributes=dict(shuffled(rng, state.nodes[name].attributes.items()))
        )
    for unit in shuffled(rng, state.rows):
        row, spec = state.rows[unit], spec_of(state, unit)
        lists = (
            "nodes",
            "avoid_nodes",
            "where",
            "prefer",
            "colocate_with",
            "separate_from",
            "prefer_with",
            "prefer_apart",
        )
        keys = {key: tuple(shuffled(rng, getattr(spec, key))) for key in lists}
        mixed = replace(spec, **keys)  # type: ignore[arg-type]
        text = other.specs.add(mixed)
        reports = NodeMap(dict.fromkeys(shuffled(rng, row.reports), text))
        fail_counts = dict(shuffled(rng, row.fail_counts.items()))
        other.rows[unit] = replace(row, spec=mixed, reports=reports, fail_counts=fail_counts)
        other.edges.replace(None, mixed)
    assert plan(other, shuffled(rng, other.rows)) == first


@settings(max_examples=300)
@given(clusters(), st.randoms(use_true_random=False))
def test_interrupted_plans_come_to_rest(state: ClusterState, rng: random.Random) -> None:
    """Proofs come one at a time, in any order, each followed by a new plan of what it touched or of all."""
    state = decode_state(encode_state(state))  # nodes that are lost stay so: none of their proofs comes
    for row in state.rows.values():
        row.observed = NodeMap({grant.node: "active" for grant in row.grants.values()})
    for _ in range(STEPS_MAX):
        found = plan(state, shuffled(rng, state.rows))
        possible: list[Command] = list(proofs(state))
        if found is not None and (not possible or rng.random() < 0.5):
            possible = [found]
        if not possible:
            break
        assert not say(state, rng.choice(possible)).refusal
        for unit, row in state.rows.items():
            places = nodes_of(row)
            assert len(row.counted) <= (spec_of(state, unit).instances or 0)
            assert len(dict.fromkeys(places)) == len(places)
    else:
        raise AssertionError("planning does not come to rest")
    assert plan(state, list(state.rows)) is None


def test_a_rehearsed_move_that_starts_first_comes_to_its_end() -> None:
    state = make(UnitSpec(unit=U, starts_first=True))
    hold(state, U, A)
    state.rows[U].observed = NodeMap({A: "active"})
    state.nodes[A].is_drained = True
    assert settle(state)
    assert [grant.node for grant in state.rows[U].grants.values()] == [B]
